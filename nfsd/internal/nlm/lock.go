package nlm

import (
	"errors"
	"math/bits"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/vfs"
)

func (r *request) test() (status, *vfs.Lock) {
	if err := r.authorize(anyAccess, false); err != nil {
		return statusOf(err), nil
	}
	holder, err := r.attempt(r.cfg.FS.TestLock)
	return statusOf(err), holder
}

func (r *request) lock() status {
	if r.overtakenByCancel() {
		return retryLater
	}
	if err := r.authorize(anyAccess, r.exclusive); err != nil {
		return statusOf(err)
	}
	if err := r.releaseEarlierBoots(r.ctx, r.Host); err != nil {
		return retryLater
	}
	if r.reclaim { // no lock is ever lost, so only one that is still held can be reclaimed
		held, err := r.held()
		if err == nil && !held {
			return denied
		}
		return statusOf(err)
	}
	if err := r.checkLockLimit(); err != nil {
		return statusOf(err)
	}
	w := r.waiter()
	st := statusOf(r.acquire(w))
	switch {
	case st == granted:
		r.queue.Granted(r.ctx, w)
	case st == denied && r.block:
		r.dropSharedWaiter()
		r.queue.Wait(r.ctx, w)
		return blocked
	}
	return st
}

// dropSharedWaiter removes the owner's shared request for the range that it now wants
// exclusively, because Linux would accept one grant for both.
func (r *request) dropSharedWaiter() {
	twin := *r
	if twin.exclusive = false; r.exclusive && !r.async && r.queue.Waiting(twin.waiter()) {
		twin.dequeue()
	}
}

// acquire takes the lock. It returns ELOCKED if the lock is held, or if the request is
// blocking and an earlier waiter has the turn.
func (r *request) acquire(w lockwait.Waiter) error {
	if r.block && r.queue.Contended(w) {
		if _, err := r.attempt(r.cfg.FS.TestLock); err != nil {
			return err
		}
		if first, err := r.queue.Reserved(r.ctx, w); err != nil {
			return err
		} else if first != nil {
			return cluster.ELOCKED
		}
	}
	_, err := r.attempt(r.fenced.Lock)
	return err
}

// attempt calls FS.Lock or FS.TestLock once delegations and lapsed NFSv4 clients are out
// of the way. A conflict comes with ELOCKED.
func (r *request) attempt(op func(*vfs.Request, vfs.File, vfs.Lock) (*vfs.Lock, error)) (*vfs.Lock, error) {
	if err := r.undelegate(r.exclusive); err != nil {
		return nil, err
	}
	conflict, err := op(r.req, r.file, r.want)
	if conflict != nil && r.expire(conflict.Client) {
		conflict, err = op(r.req, r.file, r.want)
	}
	if conflict != nil {
		err = cluster.ELOCKED
	}
	return conflict, err
}

// held reports whether the owner has the whole range in the wanted mode.
func (r *request) held() (bool, error) {
	own, err := r.holders.OwnerLocks(r.req, r.file, r.want.Owner)
	next := r.want.Start
	for _, l := range own {
		if l.Start <= next && next <= l.End && l.Exclusive == r.exclusive {
			if l.End >= r.want.End {
				return true, nil
			}
			next = l.End + 1
		}
	}
	return false, err
}

// unlock lets a holder release its lock even after it has lost access to the file.
func (r *request) unlock() error {
	if _, refusal := r.enter(); refusal != nil {
		if own, err := r.holders.OwnerLocks(r.req, r.file, r.want.Owner); err != nil {
			return err
		} else if len(own) == 0 {
			return refusal
		}
	}
	err := r.checkUnlockLimit()
	if err == nil {
		err = r.fenced.Unlock(r.req, r.file, r.want)
	}
	if !errors.Is(err, cluster.ESTALE) {
		return err
	}
	return nil // the locks went with the file
}

// cancel removes a waiter. Linux unlocks the range if the result is denied, so that
// must be the result exactly when the lock has been granted.
func (r *request) cancel() status {
	r.cancels.put(r.cancelKey(), r.call.XID)
	r.dequeue()
	switch held, err := r.held(); {
	case held:
		return denied
	case statusOf(err) == retryLater:
		return noLocks // the only result after which Linux repeats a CANCEL
	}
	return granted
}

// dequeue removes the request's waiter, whatever its state number and transport.
func (r *request) dequeue() {
	key := r.cancelKey()
	r.queue.Cancel(r.ctx, func(w *lockwait.Waiter) bool {
		return key == cancelKey{vfs.File(w.File), w.Owner, w.Start, w.End, w.Exclusive}
	})
}

// A cancelKey is what a CANCEL has in common with its LOCK.
type cancelKey struct {
	file       vfs.File
	owner      vfs.LockOwner
	start, end uint64
	exclusive  bool
}

func (r *request) cancelKey() cancelKey {
	return cancelKey{r.file, r.want.Owner, r.want.Start, r.want.End, r.exclusive}
}

// cancelWindow is the most calls that a client is taken to send between a LOCK in flight
// and its CANCEL.
const cancelWindow = 4096

// overtakenByCancel reports whether this LOCK was sent before a CANCEL that has already
// run. Nobody would release such a lock. Clients count XIDs in their native byte order.
func (r *request) overtakenByCancel() bool {
	xid, ok := r.cancels.get(r.cancelKey())
	return ok && min(xid-r.call.XID, bits.ReverseBytes32(xid)-bits.ReverseBytes32(r.call.XID)) < cancelWindow
}
