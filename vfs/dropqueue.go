package vfs

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	dropEvery = 100 * time.Millisecond // how often states are dropped
	maxDrops  = 65536                  // states in the queue
	dropBatch = 1000                   // states in one command
)

// A dropQueue holds the states whose deletion is deferred.
type dropQueue struct {
	*env
	replica  *replica
	proposer *proposer
	opens    *openTable
	closes   *closeQueue

	wake wait.Signal // the queue has its first state, or a full batch

	mu   sync.Mutex
	refs map[volume.StateRef]struct{}
}

// add queues a state, and returns false if the queue is full.
func (q *dropQueue) add(ref volume.StateRef) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.refs) >= maxDrops {
		return false
	}
	q.refs[ref] = struct{}{}
	if len(q.refs) == 1 || len(q.refs) == dropBatch {
		q.wake.Notify()
	}
	return true
}

// has reports whether the deletion of a state is queued, here or as a close.
func (q *dropQueue) has(ino Ino, other StateID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, ok := q.refs[volume.StateRef{Ino: ino, Other: other}]
	return ok || q.closes.has(ino, other)
}

func (q *dropQueue) remove(ino Ino, other StateID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.refs, volume.StateRef{Ino: ino, Other: other})
}

func (q *dropQueue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.refs)
}

// run drops queued states in batches. It runs no timer while the queue is empty.
func (q *dropQueue) run() {
	var due <-chan time.Time
	for {
		if due == nil && q.size() > 0 {
			due = time.After(dropEvery)
		}
		select {
		case <-due:
			due = nil
		case <-q.wake:
			if q.size() < dropBatch {
				continue
			}
		case <-q.base.Done():
			return
		}
		q.flush(q.base)
	}
}

// flush drops the states that are queued, until ctx ends.
func (q *dropQueue) flush(ctx context.Context) {
	for {
		q.mu.Lock()
		refs := someKeys(q.refs, dropBatch)
		q.mu.Unlock()
		if len(refs) == 0 || q.opens.recorded(ctx) != nil {
			return
		}
		r := upkeepRequest(ctx)
		if _, err := q.proposer.propose(r, dropInKeyOrder(refs)); err != nil {
			q.cfg.Logger.Debug("failed to delete state records; will retry", "volume", q.Name, "err", err)
			return
		}
		// Keep the states queued until the deletion is applied locally, so that they never
		// reappear.
		if q.replica.settle(r) != nil {
			return
		}
		q.mu.Lock()
		for _, ref := range refs {
			delete(q.refs, ref)
		}
		q.mu.Unlock()
	}
}

// dropInKeyOrder returns the command that deletes refs. It sorts them, because that is cheaper to apply.
func dropInKeyOrder(refs []volume.StateRef) volume.DropStates {
	slices.SortFunc(refs, func(a, b volume.StateRef) int { return cmp.Compare(a.Ino, b.Ino) })
	return volume.DropStates{Refs: refs}
}

// beforeShare deletes the queued states before a state with a deny mode is recorded, so that it
// cannot conflict with opens that are already closed.
func (q *dropQueue) beforeShare(r *Request, st *State) {
	if st != nil && st.Deny != 0 {
		defer r.trace.Enter(r.trace.Enter(optrace.Raft))
		q.flush(r.ctx)
	}
}
