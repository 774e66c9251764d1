package repair

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// The refusals of a move's target.
var (
	// ErrBusy reports that other moves occupy the target, or that a more urgent one has taken it over.
	ErrBusy = errors.New("the disk is busy with other moves")
	// ErrNoRoom reports that the set does not fit below the watermark that applies to the move.
	ErrNoRoom = errors.New("the disk has no room for the replica set")
)

// A Reserver keeps the reservations of a volume's moves at their targets; see blob.Reservation.
type Reserver interface {
	// Reserve obtains or renews a slot, and room for the bytes that m has yet to copy. ENOSPC means
	// that they do not fit.
	Reserve(ctx context.Context, m *Move, bytes uint64) (granted bool, err error)
	// Release ends the reservation of m.
	Release(ctx context.Context, m *Move) error
}

// copyHeader is about how many bytes a store needs for each copy, besides the data.
const copyHeader = 4 << 10

const (
	renewEvery     = 2 * time.Second  // a fifth of blob.ReservationLife
	slotWait       = 10 * time.Second // after this, the planner may find a target that is less busy
	reserveTimeout = 10 * time.Second
	releaseTimeout = time.Second
	betweenMoves   = 3 * time.Second // ample for the plan that starts the next move

	// An unfinished move keeps its copies for resumeWithin, which outlasts the longest backoff. On a
	// full store it keeps them only for resumeWithinIfFull, which outlasts the first.
	resumeWithin       = 10 * time.Minute
	resumeWithinIfFull = 15 * time.Second
)

// Rooms manages the room that the moves of one volume take on other stores: it reserves the room
// before a move, and reports the copies that are left over afterwards. With a nil *Rooms, moves do
// neither.
type Rooms struct {
	Targets Reserver
	// Leftovers is told of a store that may have needless copies of a set. replaced means that a
	// move has just replaced this member. Otherwise the store was the target of an unfinished move.
	Leftovers func(set cluster.ReplicaSetID, store cluster.StoreID, replaced bool)

	mu      sync.Mutex
	moving  map[cluster.ReplicaSetID]int       // a cancelled move can overlap its successor
	stopped map[cluster.ReplicaSetID]time.Time // when each recent unfinished move ended
	lastEnd time.Time                          // of any move
}

// Abandoned reports whether no move of a set runs here, or is likely to be resumed. full says
// whether the copies of that move lie on a full store.
func (r *Rooms) Abandoned(set cluster.ReplicaSetID, full bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	patience := resumeWithin
	if full {
		patience = resumeWithinIfFull
	}
	return r.moving[set] == 0 && time.Since(r.stopped[set]) >= patience
}

// Stalled reports whether no move of the volume runs or waits for a slot, and the set has no move that
// is likely to be resumed. If the set needs a repair, that repair is then blocked and not just queued.
func (r *Rooms) Stalled(set cluster.ReplicaSetID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	idle := len(r.moving) == 0 && time.Since(r.lastEnd) >= betweenMoves
	return idle && time.Since(r.stopped[set]) >= resumeWithin
}

// carry executes a move under a reservation. p must have the size of the set.
func (r *Rooms) carry(ctx context.Context, m *mover, x Move, p *Progress) error {
	if r == nil {
		return m.move(ctx, x, p)
	}
	defer r.track(x.Set.ID)()
	need := p.diskBytes()
	need -= min(need, m.alreadyCopied(ctx, &x))
	if err := r.await(ctx, &x, need); err != nil {
		return err
	}
	defer r.release(ctx, &x)
	reserved, end := context.WithCancelCause(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() { end(r.renew(reserved, &x, need, p)) })
	err := r.move(reserved, m, x, p)
	end(nil)
	renewer.Wait()
	if cause := context.Cause(reserved); err != nil && isRefusal(cause) {
		return cause
	}
	return err
}

func isRefusal(err error) bool { return errors.Is(err, ErrBusy) || errors.Is(err, ErrNoRoom) }

// await reserves the target, and waits for up to slotWait while that is busy.
func (r *Rooms) await(ctx context.Context, x *Move, need uint64) error {
	backoff := wait.Backoff{First: 20 * time.Millisecond, Max: time.Second}
	deadline := time.Now().Add(slotWait)
	for {
		err := r.reserve(ctx, x, need)
		if !errors.Is(err, ErrBusy) || time.Now().After(deadline) {
			return err
		}
		if !backoff.Sleep(ctx) {
			return ctx.Err()
		}
	}
}

// renew keeps a reservation until ctx ends, or returns the target's refusal. It ignores other
// errors, because the pulls notice a target that has failed.
func (r *Rooms) renew(ctx context.Context, x *Move, need uint64, p *Progress) error {
	for wait.Sleep(ctx, renewEvery) {
		left := need - min(need, p.CopiedByt.Load()+p.CopiedBlobs.Load()*copyHeader)
		if err := r.reserve(ctx, x, left); isRefusal(err) {
			return err
		}
	}
	return nil
}

func (r *Rooms) reserve(ctx context.Context, x *Move, bytes uint64) error {
	ctx, cancel := context.WithTimeout(ctx, reserveTimeout)
	defer cancel()
	granted, err := r.Targets.Reserve(ctx, x, bytes)
	switch {
	case granted:
		return nil
	case err == nil:
		err = ErrBusy
	case errors.Is(err, cluster.ENOSPC):
		err = ErrNoRoom
	}
	return fmt.Errorf("reserving %d bytes on disk %d: %w", bytes, x.To, err)
}

func (r *Rooms) release(ctx context.Context, x *Move) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	_ = r.Targets.Release(ctx, x) // otherwise the reservation expires
}

// move executes a move, and reports the copies that it makes needless.
func (r *Rooms) move(ctx context.Context, m *mover, x Move, p *Progress) (err error) {
	id := x.Set.ID
	if former := x.Set.Begun; x.Set.State == ReadOnly && former != 0 && former != x.To {
		// A new epoch keeps the earlier move from committing, so that its copies need not wait for this one.
		if x.Set, err = m.volume.PutSet(ctx, x.Set); err != nil {
			return fmt.Errorf("giving up the move of set %d to disk %d: %w", id, former, err)
		}
		r.Leftovers(id, former, false)
	}
	err = m.move(ctx, x, p)
	switch {
	case err != nil:
		r.noteStopped(id)
		r.Leftovers(id, x.To, false)
	case x.From != 0:
		r.Leftovers(id, x.From, true)
	}
	return err
}

// track counts a set as moving until end is called.
func (r *Rooms) track(set cluster.ReplicaSetID) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.moving == nil {
		r.moving = map[cluster.ReplicaSetID]int{}
		r.stopped = map[cluster.ReplicaSetID]time.Time{}
	}
	r.moving[set]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.lastEnd = time.Now()
		r.moving[set]--
		if r.moving[set] == 0 {
			delete(r.moving, set)
		}
	}
}

func (r *Rooms) noteStopped(set cluster.ReplicaSetID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.stopped, func(_ cluster.ReplicaSetID, at time.Time) bool { return time.Since(at) >= resumeWithin })
	r.stopped[set] = time.Now()
}

// alreadyCopied returns how many bytes the target of a resumed move is known to have.
func (m *mover) alreadyCopied(ctx context.Context, x *Move) (bytes uint64) {
	if x.Set.State != ReadOnly || x.Set.Begun != x.To {
		return 0
	}
	stored := &walker{shard: x.Set.shard(x.From), list: func(after cluster.BlobKey) ([]Copy, error) { return m.stores.List(ctx, x.To, after, page) }}
	for after := cluster.BlobID(0); ; {
		before := bytes
		for _, b := range m.volume.Blobs(x.Set.ID, after, page) {
			c, there, err := stored.find(b.ID)
			if err != nil {
				return bytes
			}
			if there && c.Epoch == x.Set.Epoch {
				bytes += uint64(c.Len) + copyHeader
			}
			after = b.ID
		}
		if bytes == before { // a move copies the pages in order
			return bytes
		}
	}
}
