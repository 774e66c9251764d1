package member

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/diskwatch"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/stall"
	"github.com/hawserfs/hawser/internal/wait"
)

// As the disk under Config.Dir fills, a node takes these steps:
//
//  1. The budget of its Raft logs shrinks with the free space.
//  2. When space is short, it tells all nodes, whose health then reports it, and it
//     compacts its state machines.
//  3. When the disk is full, it finds the groups that have no quorum without it. All
//     nodes refuse to add to those volumes, and the node spends its reserve, so that
//     deletions commit. Other groups continue, and may make the node sick.
//  4. At each start it takes from the reserve what it needs to open its groups (FreeSpaceToStart).

const (
	defaultLogLimit = 8 << 30
	minLogLimit     = 4 << 20

	// A start needs startBytes, and startGroupBytes for each group, for new manifests.
	startBytes      = 2 << 20
	startGroupBytes = 128 << 10

	// shortReportEvery is how often a node says that it is short of space.
	shortReportEvery = reportLifetime / 3
	// fullGrace is how long a full node waits for other nodes to say that they are not.
	fullGrace = time.Second
	// compactEvery is the minimum pause between compactions of a node that lacks space. Unless
	// it is full, it also pauses compactRest times as long as the last one took.
	compactEvery = 2 * time.Second
	compactRest  = 9
)

// A spaceReport is the part of a node's health that says that it lacks space.
type spaceReport struct {
	Free uint64 `json:"free"` // bytes
	Full bool   `json:"full,omitempty"`
	// Blocked lists the groups that have no quorum without this full node.
	Blocked []cluster.GroupID `json:"blocked,omitempty"`
}

// A spaceWatch follows the free space under Config.Dir.
type spaceWatch struct {
	measured atomic.Pointer[diskwatch.Space]   // nil if unknown
	report   atomic.Pointer[spaceReport]       // nil unless space is short
	blocked  atomic.Pointer[[]cluster.GroupID] // the groups that any node blocks

	fullFor, unreported time.Duration // for the monitor's loop only
}

// FreeSpaceToStart frees what a node needs to start, if the disk of its data directory is full.
// It removes temporary files first, and then shrinks the reserve. If that is not enough, the
// error wraps cluster.ENOSPC and names the remedy, although a start may still succeed. Call it
// with the directory locked, before anything writes to it.
func FreeSpaceToStart(dir string) error { return freeSpaceToStart(dir, diskwatch.Usage) }

func freeSpaceToStart(dir string, usage func(string) (size, free uint64, err error)) error {
	groups, _ := os.ReadDir(filepath.Join(dir, "groups")) // a new node has none
	need := startBytes + startGroupBytes*uint64(len(groups))
	if _, free, err := usage(dir); err != nil || free >= need {
		return err
	}
	// Each group empties its directory of snapshots in transfer, but only after it has written.
	err := os.RemoveAll(trashDir(dir))
	for _, g := range groups {
		if g.IsDir() {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, "groups", g.Name(), group.TransferDir)))
		}
	}
	err = errors.Join(err, diskwatch.Reserve{Dir: dir, Usage: usage}.Release(need))
	if _, free, _ := usage(dir); free < need {
		err = errors.Join(err, cluster.ENOSPC.Errorf("the disk of %s is full and has no reserve left: free %s on it, "+
			"or copy the directory to a larger disk and change node.data; delete nothing under groups/", dir, humanize.IBytes(need-free)))
	}
	return err
}

// DirSpace returns the last measured size and free bytes of the disk under Config.Dir. Both are zero
// while they are unknown, and without Config.ReserveBytes. It does not block.
func (n *Node) DirSpace() (size, free uint64) {
	if s := n.monitor.space.measured.Load(); s != nil {
		return s.Size, s.Free
	}
	return 0, 0
}

// MetadataFull reports whether a volume must not grow, because a node that its quorum needs
// has a full disk under Config.Dir. It does not block.
func (n *Node) MetadataFull(id cluster.VolumeID) bool { return n.monitor.space.blocks(id) }

// ErrMetadataFull is the result of a command that would make a volume grow while
// [Node.MetadataFull] is true. It wraps cluster.ENOSPC.
var ErrMetadataFull = cluster.ENOSPC.Errorf("node.data is full on a node that the volume needs: delete files or enlarge that disk")

func (w *spaceWatch) blocks(id cluster.GroupID) bool {
	blocked := w.blocked.Load()
	return blocked != nil && slices.Contains(*blocked, id)
}

func (c *Config) reserve() diskwatch.Reserve {
	r := diskwatch.Reserve{Dir: c.Dir, Bytes: c.ReserveBytes, Usage: c.DiskUsage}
	if r.Usage == nil {
		r.Usage = diskwatch.Usage
	}
	return r
}

// logLimit returns the budget for Raft logs that now have used bytes. It leaves most of
// the free space to the state machines, into which a compaction flushes the entries.
func (c *Config) logLimit(s diskwatch.Space, used int64) int64 {
	limit := cmp.Or(c.LogLimit, defaultLogLimit)
	if s.Size == 0 {
		return limit
	}
	return max(min(limit, int64(s.Size/10), (int64(s.Free)+used)/4), minLogLimit)
}

// newLogBudget returns a budget that fits the disk, because it also sizes log segments.
func newLogBudget(c *Config) *group.LogBudget {
	size, _, _ := c.reserve().Usage(c.Dir) // measureSpace reports errors
	return group.NewLogBudget(c.logLimit(diskwatch.Space{Size: size, Free: size}, 0))
}

// measureSpace brings the reserve and the log budget up to date. It is apart from the monitor's
// loop, because it blocks when the disk hangs.
func (m *monitor) measureSpace(context.Context) error {
	reserve, report := m.cfg.reserve(), m.space.report.Load()
	s, err := reserve.Adjust(report != nil && len(report.Blocked) > 0)
	m.logBudget.SetLimit(m.cfg.logLimit(s, m.logBudget.Used()))
	if s.Size > 0 && reserve.Bytes > 0 {
		m.space.measured.Store(&s)
	}
	return err
}

// compactWhileShort compacts the state machines that have changed while space is short,
// until the node stops. Deletions alone are too small to make Pebble free anything.
func (m *monitor) compactWhileShort() {
	compacted := map[cluster.GroupID]uint64{} // applied indexes
	var restUntil time.Time
	for wait.NextTick(m.ctx, compactEvery) {
		report, begun := m.space.report.Load(), time.Now()
		if report == nil || !report.Full && begun.Before(restUntil) {
			continue
		}
		for _, g := range m.groups.all() {
			// checkDisk reports write errors, and the next round tries again.
			if id, applied := g.group.ID(), g.group.Applied(); compacted[id] != applied && g.machine.Compact(m.ctx) == nil {
				compacted[id] = applied
			}
		}
		restUntil = time.Now().Add(compactRest * time.Since(begun))
	}
}

// checkSpace updates this node's report, and the groups that any node blocks. It returns whether
// the report should be sent to the other nodes now.
func (m *monitor) checkSpace(groups []*groupMember) (announce bool) {
	w, now := m.space, time.Now()
	var report *spaceReport
	if s := w.measured.Load(); s != nil && s.Short() {
		report = &spaceReport{Free: s.Free, Full: s.Full()}
	}
	blocked := m.peers.blocked(now)
	if report != nil && report.Full {
		for _, g := range groups {
			if m.neededBy(g.group, now) {
				report.Blocked = append(report.Blocked, g.group.ID())
			}
		}
		blocked = append(blocked, report.Blocked...)
		w.fullFor += stall.Interval
	} else {
		w.fullFor = 0
	}
	w.blocked.Store(&blocked)
	old := w.report.Swap(report)
	w.unreported += stall.Interval
	announce = (old == nil) != (report == nil) || report != nil && (report.Full || old.Full || w.unreported >= shortReportEvery)
	if announce {
		w.unreported = 0
	}
	return announce
}

// neededBy reports whether this node votes in a group whose other voters with free space do not
// form a quorum.
func (m *monitor) neededBy(g *group.Group, now time.Time) bool {
	members, err := g.Members()
	if err != nil || !slices.Contains(members, group.Member{ID: m.cfg.Self, Voter: true}) {
		return false
	}
	return healthyQuorum(members, func(id cluster.NodeID) bool {
		if id == m.cfg.Self {
			return false
		}
		h, known := m.peers.get(now, id)
		if !known {
			return m.space.fullFor < fullGrace
		}
		return h.Sick == "" && (h.Space == nil || !h.Space.Full)
	}) == nil
}

// blocked returns the groups that other nodes currently block.
func (p *peerHealth) blocked(now time.Time) (groups []cluster.GroupID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.reports {
		if r.Space != nil && now.Sub(r.at) <= reportLifetime {
			groups = append(groups, r.Space.Blocked...)
		}
	}
	return groups
}

// spaceOf returns a node's report, or nil if it is not known to be short of space.
func (m *monitor) spaceOf(id cluster.NodeID) *spaceReport {
	if id == m.cfg.Self {
		return m.space.report.Load()
	}
	h, _ := m.peers.get(time.Now(), id)
	return h.Space
}

// space reports the nodes that lack space, the volumes that cannot grow because of it, and those
// in which removing files would not help yet.
func (d *diagnosis) space() {
	for _, node := range d.r.Nodes() {
		report := d.n.monitor.spaceOf(node.ID)
		if report == nil || node.State == registry.NodeRemoved {
			continue
		}
		state := "short of space"
		if report.Full {
			state = "full"
		}
		d.Add(problem.NodeDataShort, string(node.ID), "node.data of node %s is %s: %s free", node.ID, state, humanize.IBytes(report.Free))
	}
	short := d.Has(problem.NodeDataShort) || slices.ContainsFunc(d.s.Stores, func(s StoreStatus) bool { return s.Full })
	for _, v := range d.s.Volumes {
		if own, err := d.n.Volume(v.ID); err == nil && short {
			if end := time.Unix(0, int64(own.View().HoldEnds())); time.Now().Before(end) {
				d.Add(problem.SpaceHeld, v.Name, "volume %s: removed files keep their space until %s, because the clients of a failed or removed node may have them open", v.Name, end.UTC().Format(time.RFC3339))
			}
		}
		if d.n.MetadataFull(v.ID) {
			d.Add(problem.MetadataFull, v.Name, "volume %s: writes, new files, imports and restores fail, because node.data is full on a node that its quorum needs", v.Name)
		}
	}
}
