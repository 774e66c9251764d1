package datapath

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// maxFreeDelay is the longest Config.FreeDelay for which clients are kept waiting.
	maxFreeDelay = 5 * time.Minute
	// surveyTimeout bounds the wait for a node's report.
	surveyTimeout = 2 * time.Second
	// surveyAge is how long a survey serves health and the writes that wait.
	surveyAge = 3 * time.Second
	// healthWait bounds the wait of health for a survey.
	healthWait = 500 * time.Millisecond
	// outlookPeriod is the least time for which space is expected after a survey has found it. That
	// bridges an election, and the time until the writers learn that a store has room again.
	outlookPeriod = 10 * time.Second
)

// Returning decides whether a write that finds the disks full would fit once the garbage is freed.
// It surveys all nodes, because the volumes of all pools share the disks. It does so only when a
// write lacks space. Bins count as garbage, because they are freed for a writer that waits.
type Returning struct {
	path      *Path
	local     *blob.Server
	freeDelay time.Duration
	collected func(cluster.VolumeID) uint64
	behind    func(cluster.VolumeID) []cluster.StoreID

	reports   rounds[spaceReport]
	estimates map[cluster.VolumeID]estimate // owned by the running round of reports
	surveys   rounds[bool]                  // the result says that no node was too slow
	waits     spaceWaits

	mu       sync.Mutex
	surveyed time.Time // when the last survey was requested
	bins     []binSize // of the last survey, oldest first
	segment  uint64    // the largest segment size of the last survey
	// demand is the latest of any node, and demanded when it arrived. unsent makes the next survey carry it to all nodes.
	demand   demand
	demanded time.Time
	unsent   bool
	// outlooks holds the greatest free space that the surveys of the last two periods have
	// predicted, for the stores that are gaining space. The current period is first.
	outlooks [2]outlook
}

type outlook struct {
	began  time.Time
	stores map[cluster.StoreID]segment.Usage
}

// A spaceReport is the reply of peer.ServiceGarbage.
type spaceReport struct {
	Garbage storeBytes                       `json:"garbage"`        // of the volumes that the node leads
	Stores  map[cluster.StoreID]segment.Room `json:"stores"`         // the node's own
	Held    bool                             `json:"held,omitempty"` // some garbage may wait for the end of volume.HoldTime
	Bins    []binSize                        `json:"bins,omitempty"` // that can yield; Garbage includes them
}

func newReturning(p *Path, cfg Config) *Returning {
	r := &Returning{path: p, local: cfg.Local, freeDelay: cfg.FreeDelay, collected: cfg.Collected, behind: cfg.Behind}
	r.reports.run, r.surveys.run = r.report, r.survey
	// A volume's new leader begins the delay again.
	r.waits.limit = 2*cfg.FreeDelay + time.Minute
	return r
}

// Handle serves peer.ServiceGarbage.
func (r *Returning) Handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	if d := (demand{}); json.Unmarshal(req.Head, &d) == nil {
		r.mu.Lock()
		r.adopt(d)
		r.mu.Unlock()
	}
	return req.ServeJSON(ctx, func(ctx context.Context, _ peer.NoBody) (spaceReport, error) {
		return r.reports.next(ctx)
	})
}

// Close waits until nothing reads the volumes and the stores any more.
func (r *Returning) Close() {
	r.surveys.close()
	r.reports.close()
}

func (r *Returning) report() spaceReport {
	garbage, held := r.estimateGarbage()
	report := spaceReport{Garbage: garbage, Held: held, Bins: r.usefulBins(), Stores: map[cluster.StoreID]segment.Room{}}
	for _, id := range r.local.Stores() {
		st, _ := r.local.Local(id)
		if measured, ok := st.(interface{ Room() segment.Room }); ok {
			report.Stores[id] = measured.Room()
		}
	}
	return report
}

// askNodes returns the reports of the nodes. That of a node which does not answer is empty. inTime is
// false if the wait for one has timed out.
func (r *Returning) askNodes() (reports []spaceReport, inTime bool) {
	m := r.path.member
	records, err := m.Registry()
	if err != nil {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(context.Background(), surveyTimeout)
	defer cancel()
	var head []byte
	r.mu.Lock()
	if r.unsent {
		head, _ = json.Marshal(r.demand) // it has only numbers
		r.unsent = false
	}
	r.mu.Unlock()
	nodes := records.Nodes()
	reports = make([]spaceReport, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		switch {
		case node.ID == m.Self():
			wg.Go(func() { reports[i], _ = r.reports.next(ctx) })
		case node.State != registry.NodeDown && node.State != registry.NodeRemoved && !m.LinkBroken(node.ID):
			to := peer.Target{Addr: node.PeerAddr, Service: peer.ServiceGarbage, Node: node.ID, Head: head}
			wg.Go(func() { reports[i], _ = r.path.peer.CallJSON[spaceReport](ctx, to, peer.NoBody{}) })
		}
	}
	wg.Wait()
	return reports, ctx.Err() == nil
}

// survey adds the nodes' reports to the outlook.
func (r *Returning) survey() (inTime bool) {
	facts := r.path.Space.summary().stores
	reports, inTime := r.askNodes()
	garbage := storeBytes{}
	for _, report := range reports {
		for id, n := range report.Garbage {
			garbage.add(id, n)
		}
		if report.Held {
			r.waits.restart()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.outlooks[0].began) >= outlookPeriod {
		r.outlooks = [2]outlook{{began: time.Now(), stores: map[cluster.StoreID]segment.Usage{}}, r.outlooks[0]}
	}
	expected := r.outlooks[0].stores
	r.bins, r.segment = nil, 0
	for _, report := range reports {
		r.bins = append(r.bins, report.Bins...)
		for id, room := range report.Stores {
			r.segment = max(r.segment, room.Segment)
			// A store that counts as full may have gained space since its last heartbeat.
			mayGain := garbage[id] > 0 || room.Dead > 0 || facts[id].Full
			if free := room.FreeAfter(garbage[id]); mayGain && free > expected[id].Free {
				expected[id] = segment.Usage{Capacity: room.Capacity, Free: free}
			}
		}
	}
	sortBins(r.bins)
	return inTime
}

// expected returns the capacity and the predicted free space of a store, or zeros if it gains no space.
func (r *Returning) expected(id cluster.StoreID) (u segment.Usage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.outlooks {
		if time.Since(o.began) < 2*outlookPeriod && o.stores[id].Free > u.Free {
			u = o.stores[id]
		}
	}
	return u
}

// takeSurveyTurn reports whether the last survey is too old. The caller then requests the next.
func (r *Returning) takeSurveyTurn() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := time.Since(r.surveyed) >= surveyAge
	if due {
		r.surveyed = time.Now()
	}
	return due
}

func (r *Returning) enabled() bool { return r.freeDelay <= maxFreeDelay }

// willFit reports whether a put would find a replica set by the outlook.
func (r *Returning) willFit(g cluster.GroupID, o placement.Options) bool {
	marks := r.path.Space.marks()
	return r.path.Placement.FitsAfter(g, o, func(id cluster.StoreID) bool {
		u := r.expected(id)
		return u.Free > 0 && !marks.Full(u, o.Upkeep)
	})
}

// willBeAvailable is the available space of Space.Fit by the outlook.
func (r *Returning) willBeAvailable(id cluster.VolumeID, class cluster.Class) uint64 {
	views, _ := r.path.Space.views()
	views = slices.Clone(views)
	for i := range views {
		views[i].Free = max(views[i].Free, r.expected(views[i].ID).Free)
	}
	future := Space{marks: r.path.Space.marks, views: func() ([]member.StoreView, bool) { return views, true }}
	_, _, avail := future.Fit(id, class)
	return avail
}

// Expected reports for health whether the writes with a policy, which lack space now, will fit.
func (r *Returning) Expected(id cluster.VolumeID, policy cluster.Replication) bool {
	if !r.enabled() {
		return false
	}
	if r.takeSurveyTurn() {
		ctx, cancel := context.WithTimeout(context.Background(), healthWait)
		defer cancel()
		_, _ = r.surveys.next(ctx) // without it, the earlier surveys decide
	}
	return r.willFit(id, placement.Replicas(policy))
}

// ShouldWait reports whether a change that lacks space should wait, as vfs.Space.SpaceReturns describes.
func (r *Returning) ShouldWait(ctx context.Context, id cluster.VolumeID, file cluster.Attr, need uint64) bool {
	o := placement.Replicas(file.Class.Replication())
	o.Copies = max(1, o.Copies)
	return r.shouldWait(ctx, waiter{volume: id, file: file.Ino}, file.Change, file.Class, need, func() bool {
		return r.willFit(id, o) && (need == 0 || need <= r.willBeAvailable(id, file.Class))
	})
}

// reviewPut implements placement.Config.Review. A write that was admitted can still find the disks
// full.
func (r *Returning) reviewPut(ctx context.Context, g cluster.GroupID, o placement.Options, err error) error {
	w := waiter{volume: g, puts: cluster.Replication{Copies: o.Copies, MinCopies: o.MinCopies, Disk: o.Disk}}
	if err == nil {
		r.waits.end(w)
		return nil
	}
	// A blob whose shards do not fit is put again as replicas.
	refused := errors.Is(err, cluster.ENOSPC) && o.Code.IsZero()
	if refused && r.shouldWait(ctx, w, 0, cluster.Class{Copies: o.Copies, Disk: o.Disk}, 0, func() bool { return r.willFit(g, o) }) {
		return fmt.Errorf("%v: %w", err, vfs.ErrSpaceReturning)
	}
	return err
}

// shouldWait refuses only after a survey that began after the call, because the writer may just
// have removed a file. A node that was too slow for that survey may have garbage, so the writer waits for another.
func (r *Returning) shouldWait(ctx context.Context, w waiter, progress uint64, class cluster.Class, need uint64, willFit func() bool) bool {
	if !r.enabled() {
		return false
	}
	fits := !r.takeSurveyTurn() && willFit()
	if !fits {
		inTime, err := r.surveys.next(ctx)
		fits = willFit()
		if err == nil && inTime && !fits {
			r.waits.end(w)
			return false
		}
	}
	if fits { // bins do not yield to a writer that only waits for a slow node's report
		total, _, avail := r.path.Space.Fit(w.volume, class)
		if r.demandBins(need-min(need, avail), total/scarceShare) {
			_, _ = r.surveys.next(ctx) // it runs even if ctx ends
		}
	}
	return r.waits.extend(w, progress)
}
