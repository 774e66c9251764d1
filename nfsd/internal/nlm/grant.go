package nlm

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/vfs"
)

// A granter gives locks to waiters. It implements lockwait.Backend and vfs.Watcher.
type granter struct{ *Server }

func (granter) Unlinked(vfs.File) []vfs.State { return nil }

func (g granter) Unlocked(f vfs.File) { g.queue.Released(lockwait.File(f)) }

// Free counts the locks of a deleted file as free, so that its waiters are removed.
func (g granter) Free(ctx context.Context, waiters []lockwait.Waiter) ([]bool, error) {
	if !g.cfg.Gate.IsOpen() || g.cfg.Grace() {
		return nil, cluster.EAGAIN
	}
	req := vfs.NewRequest(ctx, vfs.Cred{})
	free := make([]bool, len(waiters))
	for i, w := range waiters {
		conflict, err := g.cfg.FS.TestLock(req, vfs.File(w.File), vfs.Lock{Owner: w.Owner, Start: w.Start, End: w.End, Exclusive: w.Exclusive})
		if err != nil && !errors.Is(err, cluster.ESTALE) {
			return nil, err
		}
		free[i] = conflict == nil
	}
	return free, nil
}

// Notify tries to grant a waiter its lock. It contacts the client first, because a lock
// given to a dead client would never expire.
func (g granter) Notify(ctx context.Context, callback string) error {
	c, ok := parseCallback(callback)
	r := &request{Server: g.Server, claim: c, block: true}
	if !ok || r.resolve(ctx) != nil || !g.queue.Waiting(r.waiter()) {
		return nil
	}
	if err := g.callbacks.with(ctx, r.route(), r.grant); err != nil {
		g.cfg.Logger.Debug("failed to grant an NLM lock; will retry", "client", r.Addr, "err", err)
		return lockwait.ErrUnreachable
	}
	return nil
}

// grant takes the lock and offers it to the client. The waiter normally stays queued
// until the client answers, so that this node or the next repeats an interrupted grant.
//
// A client that has accepted a grant refuses its repetition. A refusal therefore undoes
// only what this attempt changed, and the owner's own calls wait until it is settled.
func (r *request) grant(conn Conn) error {
	if !r.cfg.Gate.Enter(r.ctx) {
		return cluster.EFENCED
	}
	defer r.cfg.Gate.Leave()
	defer r.owners.lock(r.file, r.want.Owner)()
	w := r.waiter()
	if !r.queue.Waiting(w) {
		return nil
	}
	before, err := r.cfg.FS.OwnerLocks(r.req, r.file, r.want.Owner)
	if err == nil {
		err = r.acquireUnlessSuspended(w)
	}
	switch statusOf(err) {
	case granted:
	case denied:
		r.queue.Wait(r.ctx, w)
		return nil
	case retryLater, noLocks:
		return err
	default:
		r.dequeue() // the client gets the error when it next polls
		return nil
	}
	if !r.exclusive && !r.async {
		// Linux ignores the mode of a grant, so it could take a repeated shared one for the
		// upgrade that it has requested since. If this offer is lost, the client polls.
		r.dequeue()
	}
	if !r.cfg.Gate.AwaitLease(r.ctx, r.cfg.Valid) {
		return cluster.EFENCED
	}
	switch answer, err := r.callbacks.granted(r.ctx, conn, &r.claim); {
	case err != nil:
		return err
	case answer != granted:
		if err := r.restore(before); err != nil {
			r.cfg.Logger.Warn("failed to release a lock that an NFSv3 client refused; see `hawser locks list`", "client", r.Addr, "err", err)
		}
	}
	r.dequeue()
	return nil
}

// acquireUnlessSuspended is acquire for a grant. A move suspends its volume, waits for the tracked
// requests, and then checks that there are no locks. A later lock would be lost without notice.
func (r *request) acquireUnlessSuspended(w lockwait.Waiter) error {
	defer r.cfg.Gate.Track().Done()
	if r.cfg.FS.Suspended(r.file.Volume) || r.cfg.Grace() {
		return cluster.EAGAIN
	}
	return r.acquire(w)
}

// restore returns the wanted range to the owner's earlier locks, which are ordered by offset.
func (r *request) restore(before []vfs.Lock) error {
	rest := r.want
	for _, l := range before {
		if l.Start, l.End = max(l.Start, rest.Start), min(l.End, rest.End); l.Start > l.End {
			continue
		}
		if rest.Start < l.Start {
			if err := r.fenced.Unlock(r.req, r.file, vfs.Lock{Owner: l.Owner, Start: rest.Start, End: l.Start - 1}); err != nil {
				return err
			}
		}
		if _, err := r.fenced.Lock(r.req, r.file, l); err != nil || l.End == rest.End {
			return err
		}
		rest.Start = l.End + 1
	}
	return r.fenced.Unlock(r.req, r.file, rest)
}
