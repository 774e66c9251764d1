package member

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/slow"
)

// A speedReport is what a node's heartbeat says about the speed of its parts; see package slow.
type speedReport struct {
	Times slow.Times     `json:"times,omitempty"`
	Slow  []slow.Finding `json:"slow,omitempty"`
	// TestLinks says that the node tests its link, and needs the times of others.
	TestLinks bool `json:"test_links,omitempty"`
}

// speeds is the leader's summary of the speedReports. It is empty while no part is near its floor.
type speeds struct {
	Usual     slow.Usual                        `json:"usual,omitempty"`
	Slow      map[cluster.NodeID][]slow.Finding `json:"slow,omitempty"`
	TestLinks bool                              `json:"test_links,omitempty"`
}

// IsZero keeps an empty summary out of the replies to heartbeats.
func (s speeds) IsZero() bool { return len(s.Usual) == 0 && len(s.Slow) == 0 && !s.TestLinks }

// compareSpeeds summarizes the heartbeats. A node keeps its findings until it counts as down, because
// its heartbeats may well be late. The caller holds mu.
func (ld *leadership) compareSpeeds(nodes []registry.Node, up map[cluster.NodeID]bool) speeds {
	s := speeds{Slow: map[cluster.NodeID][]slow.Finding{}}
	var times []slow.Times
	for _, node := range nodes {
		w := ld.watcher.nodes[node.ID]
		if w == nil || !w.seen {
			continue
		}
		report := w.beat.Speed
		if len(report.Slow) > 0 && node.State == registry.NodeUp {
			s.Slow[node.ID] = report.Slow
		}
		if up[node.ID] {
			times = append(times, report.Times)
			s.TestLinks = s.TestLinks || report.TestLinks
		}
	}
	s.Usual = slow.Compare(times)
	return s
}

// slowsGroups reports whether a finding slows the groups that its node leads.
func slowsGroups(f slow.Finding) bool { return f.Store == "" }

// slowNode reports whether a node should not lead.
func (s speeds) slowNode(id cluster.NodeID) bool { return slices.ContainsFunc(s.Slow[id], slowsGroups) }

// slowDisk returns the finding about the disk of a store, if there is one.
func (s speeds) slowDisk(store registry.Store) (slow.Finding, bool) {
	for _, f := range s.Slow[store.Node] {
		if f.Store == hex.EncodeToString(store.UUID[:]) {
			return f, true
		}
	}
	return slow.Finding{}, false
}

// slowStore reports whether a store answers the node from slowly, because of its disk or its own node.
func (s speeds) slowStore(store registry.Store, from cluster.NodeID) bool {
	_, disk := s.slowDisk(store)
	onTheWay := func(f slow.Finding) bool { return f.Kind == slow.CPU || f.Kind == slow.Link }
	return disk || store.Node != from && slices.ContainsFunc(s.Slow[store.Node], onTheWay)
}

// A speedWatch measures and judges this node's parts. It runs in the monitor's loop, and reads only memory.
type speedWatch struct {
	*env
	machine slow.Machine
	view    func() table

	// These are for the monitor's loop only.
	judge     slow.Judge
	scheduler slow.Scheduler
	judged    time.Time
	cpuTime   time.Duration // at that time

	explained atomic.Int64 // the result of Scheduler.Explains
	doubtLink atomic.Bool  // small probes of all other nodes are late
	link      atomic.Pointer[linkTest]
	latest    atomic.Pointer[speedReport]
}

func newSpeedWatch(e *env) *speedWatch {
	w := &speedWatch{env: e, machine: cmp.Or[slow.Machine](e.cfg.Machine, slow.System{}), judged: time.Now()}
	w.latest.Store(&speedReport{})
	return w
}

// report returns what the next heartbeat says.
func (w *speedWatch) report() speedReport { return *w.latest.Load() }

// slow reports whether this node should not lead, and should not make a leader wait for it.
func (w *speedWatch) slow() bool { return slices.ContainsFunc(w.report().Slow, slowsGroups) }

// sleep is wait.Sleep until the node stops. It measures the wait for a CPU.
func (w *speedWatch) sleep(d time.Duration) bool {
	due := time.Now().Add(d)
	running := w.machine.Sleep(w.ctx, d)
	woken := time.Now()
	runtime.Gosched()
	w.scheduler.Woke(woken.Sub(due), time.Since(woken))
	return running
}

// observe judges the parts if that is due. probe is the time of the last test write in node.data. The
// disks of a sick node are not judged, because health names a worse fault.
func (w *speedWatch) observe(latest *heartbeatCopy, probe time.Duration, sick bool) {
	now := time.Now()
	elapsed := now.Sub(w.judged)
	if elapsed < slow.Interval || latest == nil {
		return
	}
	samples := map[slow.Part]slow.Sample{}
	if !sick {
		w.sampleDisks(samples, latest.beat.Stores, probe)
	}
	cpuTime, explained := w.machine.CPUTime(), w.scheduler.Explains()
	cpu := w.scheduler.Sample(cpuTime-w.cpuTime, elapsed*time.Duration(runtime.GOMAXPROCS(0)))
	if test := w.link.Load(); test != nil && now.Sub(test.at) < linkTestLifetime {
		samples[slow.Part{Kind: slow.Link}] = test.Sample
	}
	for part, s := range samples {
		s.Busy = s.Busy || s.Time <= explained
		samples[part] = s
	}
	samples[slow.Part{Kind: slow.CPU}] = cpu
	w.judged, w.cpuTime = now, cpuTime
	w.explained.Store(int64(explained))

	var r speedReport
	r.Times, r.Slow = w.judge.Observe(samples, w.view().Speeds.Usual)
	r.TestLinks = w.doubtLink.Load() || slices.ContainsFunc(r.Slow, func(f slow.Finding) bool { return f.Kind == slow.Link })
	w.logChanges(w.latest.Swap(&r).Slow, r.Slow, latest.beat.Stores)
}

// sampleDisks adds the samples of node.data and the stores. One busy store makes all that may share its disk busy.
func (w *speedWatch) sampleDisks(samples map[slow.Part]slow.Sample, stores []StoreReport, probe time.Duration) {
	hardware := func(d StoreDevice) string { return cmp.Or(d.Serial, d.Device) }
	usual, busy := w.view().Speeds.Usual, map[string]bool{}
	for _, s := range stores {
		if s.Speed.Busy || usual.QueueExplains(s.speedKind(), s.Speed) {
			busy[hardware(s.StoreDevice)] = true
		}
	}
	for _, s := range stores {
		if !s.Failed && !s.down() {
			sample := s.Speed
			sample.Busy = busy[hardware(s.StoreDevice)]
			samples[slow.Part{Kind: s.speedKind(), Store: s.UUID}] = sample
		}
	}
	metadata := slow.Part{Kind: slow.Metadata}
	if w.cfg.DirDisk == cluster.HDD {
		metadata.Kind = slow.MetadataHDD
	}
	samples[metadata] = slow.Sample{Time: probe, Busy: busy[hardware(w.cfg.DirDevice)]}
}

// speedKind returns the kind of parts with which a store is compared.
func (s StoreReport) speedKind() slow.Kind {
	if s.Disk == cluster.HDD {
		return slow.StoreHDD
	}
	return slow.Store
}

func (w *speedWatch) logChanges(before, after []slow.Finding, stores []StoreReport) {
	lacks := func(list []slow.Finding, part slow.Part) bool {
		return !slices.ContainsFunc(list, func(f slow.Finding) bool { return f.Part == part })
	}
	attrs := func(f slow.Finding) []any {
		if i := slices.IndexFunc(stores, func(s StoreReport) bool { return s.UUID == f.Store }); i >= 0 {
			return []any{event.Disk.Attr(), "disk", stores[i].Path}
		}
		return []any{event.Node.Attr(), "part", string(f.Kind)}
	}
	for _, f := range after {
		if lacks(before, f.Part) {
			w.log.Warn("a part of this node is far slower than its peers, and is avoided", append(attrs(f), "reason", describeSlow(f))...)
		}
	}
	for _, f := range before {
		if lacks(after, f.Part) {
			w.log.Info("a part of this node no longer counts as slow", attrs(f)...)
		}
	}
}

// describeSlow returns the evidence for a finding.
func describeSlow(f slow.Finding) string {
	what := "a read or write takes"
	switch f.Kind {
	case slow.Metadata, slow.MetadataHDD:
		what = "a write to its node.data disk takes"
	case slow.CPU:
		what = "its wait for a CPU takes"
	case slow.Link:
		what = "a test of its network link takes"
	}
	return fmt.Sprintf("%s %v, against %v for its peers", what, f.Time.Duration(), max(f.Usual, 1).Duration())
}

// slowParts reports the parts that are far slower than their peers.
func (d *diagnosis) slowParts() {
	if len(d.t.Speeds.Slow) == 0 {
		return
	}
	for _, node := range d.s.Nodes {
		for _, f := range d.t.Speeds.Slow[node.ID] {
			if slowsGroups(f) {
				d.Add(problem.NodeSlow, string(node.ID), "node %s is slow: %s", node.ID, describeSlow(f))
			}
		}
	}
	for _, s := range d.s.Stores {
		record, _ := d.r.Store(s.ID)
		if f, found := d.t.Speeds.slowDisk(record); found {
			d.Add(problem.StoreSlow, fmt.Sprint(s.ID), "disk %d on node %s is slow at %s: %s", s.ID, s.Node, s.Path, describeSlow(f))
		}
	}
}
