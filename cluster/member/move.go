package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/wait"
)

// mover takes the volumes that this node leads through the phases of their moves. The phase is in
// group 0, and every step can be repeated, so any later leader resumes the move.
//
//   - Copying: the reconcile loop adds the target pool's nodes to the group. Once they are current,
//     the old front-ends recall their delegations and end their asynchronous copies, and the move
//     waits until no client holds a lock, or has a mount that would become stale.
//   - Switching: the old front-ends delay new requests, finish the others and delete their queued
//     states. If that fails, or a client has taken a lock meanwhile, the move returns to copying.
//   - Fencing: the old front-ends unmount the volume. The leader fences all writers, so that a
//     front-end that did not answer can change nothing any more. It then releases the state that
//     clients have left. The new front-ends delay requests, so that none refers a client back.
//   - Finishing: the new pool serves. The reconcile loop moves the votes, and removes the old nodes.
type mover struct {
	*env
	groups   *groupSet
	locator  *locator
	front    *frontEnd
	health   *health
	metadata *Metadata
	failover *failover
	peers    *peerHealth
}

const (
	movePoll = 100 * time.Millisecond
	// switchTimeout bounds how long the front-ends may take to answer in each phase in which
	// clients wait.
	switchTimeout = 5 * time.Second
	// maxSwitchPause bounds the growing pause after switches that have failed.
	maxSwitchPause = time.Minute
)

// A ClientState counts what clients have in a moving volume that only its front-ends know of, and
// that a switch would break.
type ClientState struct {
	Delegations   int `json:"delegations,omitempty"`
	Copies        int `json:"copies,omitempty"`         // asynchronous, from or to the volume
	SnapshotLocks int `json:"snapshot_locks,omitempty"` // the volume does not record these
}

// Add adds the counts of other to s.
func (s *ClientState) Add(other ClientState) {
	s.Delegations += other.Delegations
	s.Copies += other.Copies
	s.SnapshotLocks += other.SnapshotLocks
}

// obstacle returns the reason why s delays a move, or "".
func (s ClientState) obstacle(m registry.Move) string {
	switch {
	case s.Delegations > 0 && mutation.MoveAwaitsDelegations.Holds():
		return fmt.Sprintf("clients have yet to return %d delegations", s.Delegations)
	case s.Copies > 0:
		return fmt.Sprintf("%d server-side copies have yet to end, or to be acknowledged by their clients", s.Copies)
	case s.SnapshotLocks > 0 && !m.Force:
		return fmt.Sprintf("clients hold %d locks on files in snapshots: wait until they release them, or repeat the command with --force, which breaks the locks", s.SnapshotLocks)
	}
	return ""
}

// A moveFunc brings a front-end up to date with the move of a volume, and does its part of the
// current phase. It returns what clients still have in the volume.
type moveFunc = func(context.Context, cluster.VolumeID) (ClientState, error)

// OnMove registers the front-end's part in the moves of volumes, until cancel is called.
func (n *Node) OnMove(fn moveFunc) (cancel func()) { return add(&n.front.mu, &n.front.move, fn) }

// start drives the move of a volume that this node leads, unless there is none or it already does.
func (mv *mover) start(v *Volume) {
	if v.Record().Move.Phase == registry.MoveNone || !v.moving.CompareAndSwap(false, true) {
		return
	}
	mv.wg.Go(func() {
		defer v.moving.Store(false)
		defer v.stalled.Store(nil)
		pause := wait.Backoff{First: time.Second, Max: maxSwitchPause}
		for v.Group.IsLeader() && v.open.Err() == nil {
			info := v.Record()
			if info.Move.Phase == registry.MoveNone {
				return
			}
			switch advanced, err := mv.step(v, info); {
			case errors.Is(err, cluster.ECONFLICT): // the record has changed, and the next step sees how
			case err != nil && v.open.Err() == nil:
				mv.log.Warn("a step of a volume's move failed; will retry", "volume", info.Name, "phase", info.Move.Phase.String(), "err", err)
				if v.stall(err.Error()); v.Record().Move.Paused() {
					wait.Sleep(v.open, movePoll)
				} else {
					pause.Sleep(v.open)
				}
			case !advanced:
				wait.Sleep(v.open, movePoll)
			}
		}
	})
}

// step does the work of the current phase, and enters the next one if that is done.
func (mv *mover) step(v *Volume, info registry.Volume) (advanced bool, err error) {
	ctx, cancel := context.WithTimeout(v.open, switchTimeout+proposeTimeout)
	defer cancel()
	next := info.Move.Phase + 1
	switch info.Move.Phase {
	case registry.MoveCopying:
		reason := mv.obstacle(v, info)
		locked := strings.HasPrefix(reason, obstacleLocks)
		if locked || strings.HasPrefix(reason, obstacleOpens) {
			mv.expireStranded(ctx, v)
		}
		// A write delegation counts as a lock until it has been recalled.
		if reason != "" && !locked {
			return false, nil
		}
		state, err := mv.prepare(ctx, info, info.Move.From, info.Move.To)
		if held := state.obstacle(info.Move); held != "" {
			v.stall(held)
			reason = held
		}
		if err != nil || reason != "" {
			return false, err
		}
	case registry.MoveSwitching:
		if err := mv.quiesce(ctx, v, info); err != nil {
			return false, errors.Join(err, mv.enter(ctx, info, registry.MoveCopying))
		}
	case registry.MoveFencing:
		if err := mv.evict(ctx, v, info); err != nil {
			return false, err
		}
	case registry.MoveFinishing:
		v.stalled.Store(nil)
		if next = registry.MoveNone; mv.obstacle(v, info) != "" {
			return false, nil
		}
	}
	return true, mv.enter(ctx, info, next)
}

// enter commits the next phase. It fails with ECONFLICT if the move has changed since info was read.
func (mv *mover) enter(ctx context.Context, info registry.Volume, phase registry.MovePhase) error {
	_, err := mv.groups.propose0(ctx, &registry.MoveVolume{ID: info.ID, Step: info.Move.Step, Phase: phase, Force: info.Move.Force})
	if err == nil {
		mv.log.Info("the move of a volume has entered a new phase", event.Admin.Attr(), "volume", info.Name, "pool", registry.PoolTitle(info.Move.To), "phase", phase.String())
	}
	return err
}

// quiesce returns nil if no client is using the volume, and none would lose anything by the switch.
func (mv *mover) quiesce(ctx context.Context, v *Volume, info registry.Volume) error {
	ctx, cancel := context.WithTimeout(ctx, switchTimeout)
	defer cancel()
	state, err := mv.prepare(ctx, info, info.Move.From, info.Move.To)
	if err != nil {
		return err
	}
	if reason := state.obstacle(info.Move); reason != "" {
		return cluster.EAGAIN.Errorf("%s", reason)
	}
	if err := v.Sync(ctx); err != nil {
		return err
	}
	// The last requests may have changed their clients' records.
	if _, err := mv.groups.RegistryAt(ctx); err != nil {
		return err
	}
	if reason := mv.obstacle(v, info); reason != "" {
		return cluster.EAGAIN.Errorf("%s", reason)
	}
	return nil
}

// evict ends everything that the old pool has in the volume.
func (mv *mover) evict(ctx context.Context, v *Volume, info registry.Volume) error {
	if _, err := mv.prepare(ctx, info, info.Move.From, info.Move.To); err != nil {
		mv.log.Warn("some front-ends did not confirm the switch of a volume; fencing them", "volume", info.Name, "err", err)
	}
	for {
		if err := v.Sync(ctx); err != nil {
			return err
		}
		writers := slices.DeleteFunc(slices.Clone(v.Machine.Writers()), func(w fsm.Writer) bool { return w.Fenced })
		if mutation.MoveFences.Broken() {
			writers = nil
		}
		clients := clientsWithState(v)
		// If another leader has completed this phase, these may belong to the new pool.
		r, err := mv.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		if now, _ := r.Volume(info.ID); now.Move.Step != info.Move.Step {
			return cluster.ECONFLICT
		}
		if len(writers) > 0 {
			if err := mv.failover.fenceWriters(ctx, v, writers); err != nil {
				return err
			}
			continue // they may have added state until now
		}
		return v.releaseClients(ctx, clients)
	}
}

// A prepareRequest asks a front-end to do its part of the current phase of a move.
type prepareRequest struct {
	Volume cluster.VolumeID `json:"volume"`
}

// prepare sends a prepareRequest to the front-ends of some pools, and adds up their answers.
// It skips nodes that are down: they catch up with group 0 before they serve again.
func (mv *mover) prepare(ctx context.Context, info registry.Volume, pools ...string) (sum ClientState, _ error) {
	r, err := mv.groups.Registry()
	if err != nil {
		return sum, err
	}
	ctx, cancel := context.WithTimeout(ctx, switchTimeout)
	defer cancel()
	nodes, t := currentNodes(r), mv.health.view()
	faults, states := make([]error, len(nodes)), make([]ClientState, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		if !slices.Contains(pools, node.Pool) || !node.Roles.Has(registry.RoleNFS) || node.State == registry.NodeDown && !t.Up[node.ID] {
			continue
		}
		wg.Go(func() {
			addr, _ := mv.locator.resolve(node.ID)
			a, err := mv.ask(ctx, addr, request{Prepare: &prepareRequest{Volume: info.ID}})
			if err != nil {
				faults[i] = fmt.Errorf("node %s: %w", node.ID, err)
			}
			states[i] = a.ClientState
		})
	}
	wg.Wait()
	for _, state := range states {
		sum.Add(state)
	}
	return sum, errors.Join(faults...)
}

func (mv *mover) servePrepare(ctx context.Context, q prepareRequest) (ClientState, error) {
	r, err := mv.groups.RegistryAt(ctx)
	if err != nil {
		return ClientState{}, err
	}
	// The volume's leader may run release 0.8, which does not know this obstacle.
	if info, _ := r.Volume(q.Volume); info.Move.Undecided() && !canSwitch(r) {
		return ClientState{}, cluster.EAGAIN.Errorf("%s", obstacleUpgrade)
	}
	// A front-end that starts later reads the phase before it serves.
	if fn := latest(&mv.front.mu, &mv.front.move); fn != nil {
		return (*fn)(ctx, q.Volume)
	}
	return ClientState{}, nil
}
