package nlm

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/vfs"
)

func (r *request) test() (status, *vfs.Lock) {
	if err := r.authorize(anyAccess, false); err != nil {
		return statusOf(err), nil
	}
	if r.cfg.Grace() {
		return retryLater, nil
	}
	holder, err := r.attempt(r.cfg.FS.TestLock)
	return statusOf(err), holder
}

func (r *request) lock() status {
	if err := r.authorize(anyAccess, r.exclusive); err != nil && !r.reclaimsOwnLock(err) {
		return statusOf(err)
	}
	if err := r.releaseEarlierBoots(r.ctx, r.Host); err != nil {
		return retryLater
	}
	onlyHeld, err := r.admitClaim()
	if err != nil {
		return statusOf(err)
	}
	if onlyHeld && (!r.cfg.Grace() || !r.hasNote()) {
		held, err := r.held()
		if err == nil && !held {
			return denied
		}
		return statusOf(err)
	}
	if err := r.checkLockLimit(); err != nil {
		return statusOf(err)
	}
	r.block = r.block && !r.reclaim
	w := r.waiter()
	st := statusOf(r.acquire(w))
	switch {
	case st == granted:
		r.queue.Granted(r.ctx, w)
	case st == denied && r.block:
		r.dropSharedWaiter()
		r.queue.Wait(r.ctx, w)
		if r.cfg.Deadlocked(r.ctx, r.queue, w) {
			return deadlock
		}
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
	if r.reclaim {
		_, err := r.cfg.Reclaim(r.ctx, r.file, r.want, func() (*vfs.Lock, error) { return r.attempt(r.fenced.Lock) })
		return err
	}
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
func (r *request) held() (bool, error) { return r.holds(r.want) }

// holds is held for the range and mode of want.
func (r *request) holds(want vfs.Lock) (bool, error) {
	own, err := r.cfg.FS.OwnerLocks(r.req, r.file, r.want.Owner)
	next := want.Start
	for _, l := range own {
		if l.Start <= next && next <= l.End && l.Exclusive == want.Exclusive {
			if l.End >= want.End {
				return true, nil
			}
			next = l.End + 1
		}
	}
	return false, err
}

// unlock lets a holder release its lock even after it has lost access to the file.
func (r *request) unlock() error {
	if !r.requestedAgain() {
		// The CANCEL of a killed process can arrive after its UNLOCK, too late to undo a grant.
		r.queue.Cancel(r.ctx, r.waitsForRange)
	}
	if _, refusal := r.enter(); refusal != nil {
		if own, err := r.cfg.FS.OwnerLocks(r.req, r.file, r.want.Owner); err != nil {
			return err
		} else if len(own) == 0 {
			return refusal
		}
	}
	ranges, err := r.rangesToUnlock()
	if err == nil {
		err = r.checkUnlockLimit()
	}
	for _, l := range ranges {
		if err == nil {
			err = r.fenced.Unlock(r.req, r.file, l)
		}
	}
	if !errors.Is(err, cluster.ESTALE) {
		return err
	}
	return nil // the locks went with the file
}

// cancel removes a waiter. Linux unlocks the range if the result is denied, so that
// must be the result exactly when the lock has been granted.
func (r *request) cancel() status {
	if r.requestedAgain() {
		return granted // the waiter or the lock now belongs to the later request
	}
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
	r.queue.Cancel(r.ctx, func(w *lockwait.Waiter) bool { return r.waitsForRange(w) && w.Exclusive == r.exclusive })
}

// waitsForRange reports whether w is the owner's request for exactly this range, in either mode.
func (r *request) waitsForRange(w *lockwait.Waiter) bool {
	return w.Owner == r.want.Owner && vfs.File(w.File) == r.file && w.Start == r.want.Start && w.End == r.want.End
}
