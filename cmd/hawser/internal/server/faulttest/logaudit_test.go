package faulttest

import (
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A logAudit sees every command that any node applies. It finds a broken promise of the logs even
// if no client happens to read the damage, or if a snapshot later replaces it:
//
//   - All replicas apply the same command at an index, with the same result, also after a restart.
//   - No command fails with an internal error.
//   - A writer's command has one result however often it is proposed, and none once the writer is fenced.
//   - A takeover, a deferred fence or a move of the volume ends only when the writers that it replaces are fenced.
//
// The zero value is ready to use.
type logAudit struct {
	mu        sync.Mutex
	violation error // the first
	groups    map[cluster.GroupID]*auditedGroup
	reached   map[cluster.NodeID]uint64 // the last index of group 0 that each node's latest process has applied
	// These concern the main volume.
	joined    map[uint64]int                          // for each inode, the commits of data whose envelope has no origin
	takeovers map[cluster.IdentityID][]*auditedWriter // the writers that must be fenced before an identity is served
	moving    []*auditedWriter                        // and before the new pool serves
	deferred  []*auditedWriter                        // and before a deferred fence is complete
	stopped   bool                                    // a recovery has ended its group, and no node serves it until the recovery fences all writers
	movedTo   *string                                 // its pool, if it has ever begun to move
}

// An auditedGroup is the log of a group, as the first replica to reach each index has applied it.
type auditedGroup struct {
	entries map[uint64]auditedEntry
	last    uint64
	first   uint64 // lower indexes belong to a group that a recovery has replaced
	writers map[cluster.WriterID]*auditedWriter
}

type auditedEntry struct {
	term            uint64
	kind            fsm.Kind
	command, result uint32 // checksums
}

type auditedWriter struct {
	id     cluster.WriterID
	node   cluster.NodeID
	fenced bool
	lanes  map[uint16]laneState
}

// A laneState is the last command that has executed in a writer's lane.
type laneState struct {
	seq    uint64
	result uint32 // checksum
}

// observer returns the hook for one process. What that applies after its crash never happened.
func (a *logAudit) observer(node cluster.NodeID, crashed *atomic.Bool) func(cluster.GroupID, cluster.Entry, []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.reached, node)
	return func(id cluster.GroupID, e cluster.Entry, result []byte) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.violation != nil || crashed.Load() || result == nil { // without a result, it was skipped
			return
		}
		err := a.apply(id, e, result)
		if id == cluster.ClusterGroup {
			a.reached[node] = e.Index
		}
		if err != nil {
			a.violation = fmt.Errorf("%w (%s, group %d, index %d, term %d)", err, node, id, e.Index, e.Term)
		}
	}
}

func (a *logAudit) violated() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.violation
}

// report records a violation that a probe has found.
func (a *logAudit) report(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.violation == nil {
		a.violation = err
	}
}

// lastApplied returns the index of the last command that any replica of a group has applied.
func (a *logAudit) lastApplied(id cluster.GroupID) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.group(id).last
}

func (a *logAudit) appliedBy(node cluster.NodeID) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.reached[node]
}

// joinedCommits returns how many commands have committed several WRITEs to a file of the main volume that no
// job has written. The command of a single WRITE has the origin in its envelope, and these list theirs instead.
func (a *logAudit) joinedCommits(fileid uint64) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.joined[fileid]
}

// forget begins new logs, as `cluster recover` does. No node may be running.
func (a *logAudit) forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.groups, a.moving, a.deferred, a.stopped = nil, nil, nil, false
}

func (a *logAudit) group(id cluster.GroupID) *auditedGroup {
	if a.groups == nil {
		a.groups, a.takeovers = map[cluster.GroupID]*auditedGroup{}, map[cluster.IdentityID][]*auditedWriter{}
		a.reached, a.joined = map[cluster.NodeID]uint64{}, map[uint64]int{}
	}
	if a.groups[id] == nil {
		a.groups[id] = &auditedGroup{entries: map[uint64]auditedEntry{}, writers: map[cluster.WriterID]*auditedWriter{}}
	}
	return a.groups[id]
}

func (a *logAudit) apply(id cluster.GroupID, e cluster.Entry, result []byte) error {
	g := a.group(id)
	if e.Index < g.first {
		return nil
	}
	env, command, err := fsm.ParseCommand(e.Command)
	if err != nil {
		return fmt.Errorf("a command is malformed: %w", err)
	}
	got := auditedEntry{e.Term, env.Kind, crc32.ChecksumIEEE(e.Command), crc32.ChecksumIEEE(result)}
	body, outcome := fsm.SplitResult(result)
	switch want, seen := g.entries[e.Index]; {
	case seen && got == want:
		return nil
	case seen:
		return fmt.Errorf("the replicas disagree: an entry is %+v with the outcome %v, but was %+v", got, outcome, want)
	case e.Index < g.last:
		return fmt.Errorf("the replicas disagree: an entry is %+v, but others have passed it without a command", got)
	}
	g.entries[e.Index], g.last = got, e.Index
	if id == mainVolume && env.Kind == volume.KindCommitExtents && env.Origin.IsZero() && outcome == nil {
		d := codec.NewDec(command)
		a.joined[d.Uvarint()]++
	}
	switch {
	case outcome == cluster.EINTERNAL:
		return fmt.Errorf("a command of kind %d finds the metadata inconsistent", env.Kind)
	case env.Kind >= fsm.FirstCoreKind && env.Writer != 0:
		return g.checkWriter(&env, outcome, got.result)
	case outcome != nil: // it has had no effect
	case env.Kind < fsm.FirstCoreKind:
		return g.followWriters(env.Kind, command, body)
	case id == cluster.ClusterGroup:
		return a.checkFences(env.Kind, command, body)
	}
	return nil
}

// followWriters notes that a writer was opened or fenced.
func (g *auditedGroup) followWriters(kind fsm.Kind, command, result []byte) error {
	d := codec.NewDec(command)
	switch kind {
	case fsm.KindOpenWriter:
		id, err := fsm.DecodeOpenWriter(result)
		if err != nil || g.writers[id] != nil {
			return err
		}
		node := cluster.NodeID(d.String(len(command)))
		for _, w := range g.unfenced(func(w *auditedWriter) bool { return w.node == node }) {
			w.fenced = true
		}
		g.writers[id] = &auditedWriter{id: id, node: node, lanes: map[uint16]laneState{}}
	case fsm.KindFenceWriter:
		if w := g.writers[cluster.WriterID(d.Uint32())]; w != nil {
			w.fenced = true
		}
	}
	return d.Err()
}

func (g *auditedGroup) unfenced(match func(*auditedWriter) bool) (all []*auditedWriter) {
	for _, w := range g.writers {
		if !w.fenced && match(w) {
			all = append(all, w)
		}
	}
	return all
}

// checkWriter checks the outcome of a writer's command.
func (g *auditedGroup) checkWriter(env *fsm.Envelope, outcome error, result uint32) error {
	w := g.writers[env.Writer]
	if w == nil || w.fenced && outcome == cluster.EFENCED { // it may be older than a recovery
		return nil
	}
	switch last := w.lanes[env.Lane]; {
	case env.Seq == last.seq && result != last.result, env.Seq < last.seq && outcome != cluster.EINVAL:
		return fmt.Errorf("a repeated command of kind %d has executed again, with the outcome %v", env.Kind, outcome)
	case env.Seq > last.seq && w.fenced:
		return fmt.Errorf("a command of kind %d has executed although its writer %d of %s is fenced", env.Kind, w.id, w.node)
	case env.Seq > last.seq:
		w.lanes[env.Lane] = laneState{env.Seq, result}
	}
	return nil
}

// checkFences follows the takeovers and moves in group 0.
func (a *logAudit) checkFences(kind fsm.Kind, command, result []byte) error {
	switch kind {
	case registry.KindAssignIdentity:
		i, err := registry.DecodeIdentity(result)
		replaced := func(w *auditedWriter) bool { return w.node != i.Node && slices.Contains(i.Fence, w.node) }
		a.takeovers[i.ID] = a.group(mainVolume).unfenced(replaced)
		return err
	case registry.KindDeferFence: // the front-ends wait for it instead
		clear(a.takeovers)
		d := codec.NewDec(command)
		id := cluster.VolumeID(d.Uint32())
		node := cluster.NodeID(d.String(len(command)))
		if id == mainVolume {
			a.deferred = append(a.deferred, a.group(mainVolume).unfenced(func(w *auditedWriter) bool { return w.node == node })...)
		}
		return d.Err()
	case registry.KindCompleteFence:
		d := codec.NewDec(command)
		if cluster.VolumeID(d.Uint32()) == mainVolume {
			return requireFenced(a.deferred, "a deferred fence is complete")
		}
	case registry.KindServeIdentity:
		i, err := registry.DecodeIdentity(result)
		if err != nil || a.stopped || a.movedTo != nil && *a.movedTo != i.Pool {
			return err
		}
		return requireFenced(a.takeovers[i.ID], fmt.Sprintf("%s serves %s", i.Node, i.Addr))
	case registry.KindStopVolume:
		v, err := registry.DecodeVolume(result)
		a.stopped = a.stopped || v.ID == mainVolume
		return err
	case registry.KindContinueVolume: // it fences all writers, and skips at least 2^40 indexes
		v, err := registry.DecodeVolume(result)
		a.stopped = a.stopped && v.ID != mainVolume
		g := a.group(v.ID)
		for _, w := range g.writers {
			w.fenced = true
		}
		g.first = max(g.first, g.last) + 1<<39
		return err
	case registry.KindMoveVolume:
		v, err := registry.DecodeVolume(result)
		if err != nil || v.ID != mainVolume {
			return err
		}
		a.movedTo = &v.Pool
		if v.Move.Phase == registry.MoveFencing {
			a.moving = a.group(mainVolume).unfenced(func(*auditedWriter) bool { return true })
			return nil
		}
		return requireFenced(a.moving, "the new pool serves the volume")
	}
	return nil
}

func requireFenced(writers []*auditedWriter, event string) error {
	for _, w := range writers {
		if !w.fenced {
			return fmt.Errorf("%s before the replaced writer %d of %s is fenced", event, w.id, w.node)
		}
	}
	return nil
}
