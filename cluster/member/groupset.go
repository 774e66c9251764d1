package member

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/timekeeper"
	"github.com/hawserfs/hawser/cluster/meter"
)

// groupSet holds the Raft groups that are open on this node, and gives access to the
// registry in group 0.
type groupSet struct {
	*env

	wake       chan struct{} // wakes the reconcile loop
	rosterMemo registryMemo[*roster]

	mu       sync.RWMutex
	zero     *groupMember
	volumes  map[cluster.VolumeID]*Volume
	replaced []*Volume // no longer published, but still running; see retireReplaced
	onVolume []*volumeHook
	opened   chan struct{} // closed and replaced when a group opens
}

// A groupMember is a group that is open on this node.
type groupMember struct {
	group   *group.Group
	machine *fsm.Machine
	replica *Replica
}

func (g *groupMember) close() error { return errors.Join(g.group.Close(), g.machine.Close()) }

// announceLocked wakes the goroutines that wait for a group to open.
func (gs *groupSet) announceLocked() {
	close(gs.opened)
	gs.opened = make(chan struct{})
}

// wakeReconciler makes the reconcile loop run soon.
func (gs *groupSet) wakeReconciler() {
	select {
	case gs.wake <- struct{}{}:
	default:
	}
}

// group0 returns this node's member of group 0, or ErrNotMember.
func (gs *groupSet) group0() (*groupMember, error) {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	if gs.zero == nil {
		return nil, ErrNotMember
	}
	return gs.zero, nil
}

// Registry implements [Node.Registry].
func (gs *groupSet) Registry() (registry.View, error) {
	zero, err := gs.group0()
	if err != nil {
		return registry.View{}, err
	}
	return registry.View{Reader: zero.machine.Reader()}, nil
}

// RegistryAt implements [Node.RegistryAt].
func (gs *groupSet) RegistryAt(ctx context.Context) (registry.View, error) {
	zero, err := gs.group0()
	if err != nil {
		return registry.View{}, err
	}
	index, err := zero.group.ReadIndex(ctx)
	if err != nil {
		return registry.View{}, err
	}
	if err := zero.group.WaitApplied(ctx, index); err != nil {
		return registry.View{}, err
	}
	return registry.View{Reader: zero.machine.Reader()}, nil
}

// propose commits an idempotent command, waits until it is applied locally, and returns its
// result's body.
func propose(ctx context.Context, g *group.Group, body fsm.Body) ([]byte, error) {
	return proposeAt(ctx, g.Now(), g, body)
}

func proposeAt(ctx context.Context, now cluster.Time, g *group.Group, body fsm.Body) ([]byte, error) {
	return proposeWith(ctx, g.Propose, now, g, body)
}

// proposeAsLeader is propose for a decision of g's leader. If this node is deposed, the decision is
// dropped: its successor may know better, and must not have its own decisions overwritten.
func proposeAsLeader(ctx context.Context, g *group.Group, body fsm.Body) ([]byte, error) {
	return proposeWith(ctx, g.ProposeAsLeader, g.Now(), g, body)
}

// A commitFunc is group.Group.Propose or ProposeAsLeader.
type commitFunc = func(context.Context, []byte) (index uint64, result []byte, err error)

func proposeWith(ctx context.Context, commit commitFunc, now cluster.Time, g *group.Group, body fsm.Body) ([]byte, error) {
	cmd := fsm.AppendCommand(nil, fsm.Envelope{Kind: body.Kind(), Time: now}, body)
	index, result, err := commit(ctx, cmd)
	if err != nil {
		return nil, err
	}
	if err := g.WaitApplied(ctx, index); err != nil {
		return nil, err
	}
	return fsm.SplitResult(result)
}

// propose0 is propose for group 0.
func (gs *groupSet) propose0(ctx context.Context, body fsm.Body) ([]byte, error) {
	zero, err := gs.group0()
	if err != nil {
		return nil, err
	}
	return propose(ctx, zero.group, body)
}

// propose0AsLeader is proposeAsLeader for group 0.
func (gs *groupSet) propose0AsLeader(ctx context.Context, body fsm.Body) ([]byte, error) {
	zero, err := gs.group0()
	if err != nil {
		return nil, err
	}
	return proposeAsLeader(ctx, zero.group, body)
}

// watch returns group 0, or nil, and a channel that is closed when another group opens.
func (gs *groupSet) watch() (*groupMember, <-chan struct{}) {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	return gs.zero, gs.opened
}

// addZero publishes group 0.
func (gs *groupSet) addZero(m *groupMember) {
	gs.mu.Lock()
	gs.zero = m
	gs.announceLocked()
	gs.mu.Unlock()
	gs.wakeReconciler()
}

// closeAll closes the volumes' groups, then group 0.
func (gs *groupSet) closeAll() error {
	gs.mu.Lock()
	volumes, zero := slices.AppendSeq(gs.replaced, maps.Values(gs.volumes)), gs.zero
	gs.volumes, gs.replaced, gs.zero = map[cluster.VolumeID]*Volume{}, nil, nil
	gs.mu.Unlock()
	// Each leadership transfer takes a moment, so close the groups in parallel.
	var wg sync.WaitGroup
	faults := make([]error, len(volumes)+1)
	next := 1
	for _, v := range volumes {
		i := next
		next++
		wg.Go(func() { faults[i] = (&groupMember{group: v.Group, machine: v.Machine}).close() })
	}
	wg.Wait()
	if zero != nil {
		faults[0] = zero.close()
	}
	return errors.Join(faults...)
}

// until waits for cond to hold.
func (gs *groupSet) until(ctx context.Context, what string, cond func() bool) error {
	for !cond() {
		gs.mu.RLock()
		opened := gs.opened
		gs.mu.RUnlock()
		select {
		case <-opened:
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, ctx.Err())
		case <-gs.ctx.Done():
			return fmt.Errorf("waiting for %s: the node is stopping", what)
		}
	}
	return nil
}

// maxParallel limits how many volumes or nodes are processed concurrently.
const maxParallel = 16

// eachVolume calls do concurrently for every volume of a pool whose volumes this node replicates.
// It waits for those that are not yet open here, and skips those that leave the pool meanwhile.
func (gs *groupSet) eachVolume(ctx context.Context, r registry.View, pool string, do func(context.Context, *Volume) error) error {
	return gs.forVolumes(ctx, volumesOf(r, pool), maxParallel, do)
}

// forVolumes is eachVolume for the given volumes and concurrency.
func (gs *groupSet) forVolumes(ctx context.Context, infos []registry.Volume, parallel int, do func(context.Context, *Volume) error) error {
	return concurrently(infos, parallel, func(info registry.Volume) error {
		v, err := gs.awaitVolume(ctx, info)
		if err == nil {
			err = do(ctx, v)
		}
		if err != nil && gs.departed(info) {
			return nil
		}
		return err
	})
}

// awaitVolume waits until a volume is open. It fails if the volume departs first.
func (gs *groupSet) awaitVolume(ctx context.Context, info registry.Volume) (*Volume, error) {
	err := gs.until(ctx, fmt.Sprintf("volume %s to open on this node", info.Name), func() bool {
		_, err := gs.Volume(info.ID)
		return err == nil || gs.departed(info)
	})
	if err != nil {
		return nil, err
	}
	return gs.Volume(info.ID)
}

// departed reports whether a volume has been purged, orphaned or moved to another pool since info was read.
func (gs *groupSet) departed(info registry.Volume) bool {
	r, err := gs.Registry()
	if err != nil {
		return false
	}
	now, ok := r.Volume(info.ID)
	return ok && (now.State == registry.VolumePurged || now.Orphaned() || now.Pool != info.Pool)
}

// concurrently calls do for each volume, at most parallel at a time, and joins the errors.
func concurrently(infos []registry.Volume, parallel int, do func(registry.Volume) error) error {
	var wg sync.WaitGroup
	slots := make(chan struct{}, parallel)
	faults := make([]error, len(infos))
	for k, info := range infos {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := do(info); err != nil {
				faults[k] = fmt.Errorf("volume %s: %w", info.Name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(faults...)
}

// all returns the groups that run on this node.
func (gs *groupSet) all() (all []*groupMember) {
	if zero, err := gs.group0(); err == nil {
		all = append(all, zero)
	}
	for _, v := range gs.Volumes() {
		all = append(all, &groupMember{group: v.Group, machine: v.Machine})
	}
	return all
}

// Purged implements [Node.Purged].
func (gs *groupSet) Purged(id cluster.VolumeID) bool {
	r, err := gs.Registry()
	if err != nil {
		return false
	}
	v, ok := r.Volume(id)
	return ok && v.State == registry.VolumePurged
}

// Replica implements [Node.Replica].
func (gs *groupSet) Replica(id cluster.GroupID) (*Replica, error) {
	if id == cluster.ClusterGroup {
		zero, err := gs.group0()
		if err != nil {
			return nil, err
		}
		return zero.replica, nil
	}
	v, err := gs.Volume(id)
	if err != nil {
		return nil, err
	}
	return v.replica, nil
}

// A Volume is this node's replica of a volume.
type Volume struct {
	// Info is the volume's record at the time it was opened. Record returns the current one.
	Info    registry.Volume
	Group   *group.Group
	Machine *fsm.Machine

	replica *Replica
	gate    *fenceGate
	clock   *timekeeper.Clock
	cluster registry.View   // holds the current record
	open    context.Context // ends when the replica is deleted, before its group closes
	end     context.CancelFunc
	backoff reconcileBackoff // owned by reconcileLoop
	foreign atomic.Bool      // another pool serves the volume
	moving  atomic.Bool      // the mover is at work
	stalled atomic.Pointer[moveStall]

	lease      *servingLease
	generation uint64      // registry.Recovery.Generation at the time it was opened
	replaced   atomic.Bool // a recovery has ended that generation

	releasing func(registry.View, *Volume, uint64) // Config.Releasing

	lostJunctions atomic.Pointer[[]uint64] // see findings; set by Junctions.Settle
}

// Volume implements [Node.Volume].
func (gs *groupSet) Volume(id cluster.VolumeID) (*Volume, error) {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	if v := gs.volumes[id]; v != nil {
		return v, nil
	}
	return nil, cluster.ENOENT.Errorf("volume %d is not open on this node", id)
}

// EachCommits implements [Node.EachCommits].
func (gs *groupSet) EachCommits(fn func(cluster.GroupID, meter.Snapshot)) {
	if zero, err := gs.group0(); err == nil {
		fn(cluster.ClusterGroup, zero.group.Commits())
	}
	for _, v := range gs.Volumes() {
		fn(v.Info.ID, v.Group.Commits())
	}
}

// Volumes implements [Node.Volumes].
func (gs *groupSet) Volumes() []*Volume {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	out := slices.Collect(maps.Values(gs.volumes))
	sort.Slice(out, func(i, j int) bool { return out[i].Info.ID < out[j].Info.ID })
	return out
}

// OnVolume implements [Node.OnVolume].
func (gs *groupSet) OnVolume(fn func(*Volume)) (cancel func()) {
	hook := &volumeHook{fn}
	gs.mu.Lock()
	gs.onVolume = append(slices.Clone(gs.onVolume), hook)
	open := slices.Collect(maps.Values(gs.volumes))
	gs.mu.Unlock()
	for _, v := range open {
		fn(v)
	}
	return func() {
		gs.mu.Lock()
		defer gs.mu.Unlock()
		gs.onVolume = slices.DeleteFunc(slices.Clone(gs.onVolume), func(h *volumeHook) bool { return h == hook })
	}
}

// A volumeHook is a callback that was registered with OnVolume.
type volumeHook struct{ fn func(*Volume) }

// addVolume publishes an open volume and calls the OnVolume hooks.
func (gs *groupSet) addVolume(v *Volume) {
	gs.mu.Lock()
	gs.volumes[v.Info.ID] = v
	hooks := gs.onVolume
	gs.announceLocked()
	gs.mu.Unlock()
	for _, h := range hooks {
		h.fn(v)
	}
}

// dropVolume unpublishes a volume and returns it, or nil if it is not open.
func (gs *groupSet) dropVolume(id cluster.VolumeID) *Volume {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	v := gs.volumes[id]
	delete(gs.volumes, id)
	if i := slices.IndexFunc(gs.replaced, func(v *Volume) bool { return v.Info.ID == id }); i >= 0 {
		v = gs.replaced[i]
		gs.replaced = slices.Delete(gs.replaced, i, i+1)
	}
	return v
}
