package nfs4

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// mayNotify reports whether lock waiters get callbacks, as OPEN says with
// OPEN4_RESULT_MAY_NOTIFY_LOCK (RFC 8881 §18.16.3).
func (c *compound) mayNotify() bool { return c.minor > 0 && c.p.caller(c.client) != nil }

// willNotify reports whether the client has a back channel, or is about to bind one
// again after a failover.
func (c *compound) willNotify() bool {
	return c.mayNotify() || c.minor > 0 && c.client.Loaded() &&
		slices.ContainsFunc(c.p.state.Sessions(c.client), func(s *state.Session) bool { return s.BackAsked })
}

// lockOrWait handles a blocking LOCK (RFC 8881 §9.6): it takes the lock if it is the
// owner's turn, and queues the owner otherwise. Its results are those of FS.Lock, or proto.ErrDeadlock.
func (c *compound) lockOrWait(want vfs.Lock, owner string) (*vfs.Lock, error) {
	ctx, w := c.req.Context(), c.waiter(&want)
	w.Callback = notifyLockArgs{c.p.handleOf(c.cur, c.at.Scope), want.Client, owner}.encode()
	conflict, err := c.lockInTurn(want, w)
	retry := func() { conflict, err = c.lockInTurn(want, w) }
	switch {
	case conflict == nil:
	case !c.willNotify():
		c.p.waiters.Poll(ctx, w, retry)
	default:
		c.p.waiters.Wait(ctx, w)
		if c.p.shared.Deadlocked(ctx, c.p.waiters, w) {
			return nil, proto.ErrDeadlock
		}
		c.p.waiters.Pace(ctx, w, retry)
	}
	return conflict, err
}

// lockInTurn is tryLock, unless the lock is reserved for an earlier waiter. That
// waiter's request is then reported as the conflicting lock.
func (c *compound) lockInTurn(want vfs.Lock, w lockwait.Waiter) (*vfs.Lock, error) {
	if !c.p.waiters.Contended(w) {
		return c.tryLock(want)
	}
	held, err := c.fs.TestLock(&c.req, c.cur, want)
	if err != nil {
		return nil, err
	}
	if held != nil && !c.yield(held.Client) {
		return held, cluster.ELOCKED
	}
	first, err := c.p.waiters.Reserved(c.req.Context(), w)
	if err != nil {
		return nil, err
	}
	if first == nil {
		return c.tryLock(want)
	}
	reserved := wantedLock(first)
	if first.Server.Protocol == lockwait.NFS4 {
		reserved.Wire = wireOwner(first.Client, decodeNotifyLock(xdr.NewDecoder([]byte(first.Callback))).owner)
	}
	return &reserved, cluster.ELOCKED
}

func (p *Program) lockServer() lockwait.Server {
	return lockwait.Server{Identity: p.cfg.Identity, Protocol: lockwait.NFS4}
}

// waiter describes a request for a lock on the current file, without its callback.
func (c *compound) waiter(l *vfs.Lock) lockwait.Waiter {
	return lockwait.Waiter{
		Server: c.p.lockServer(), File: lockwait.File(c.cur),
		Client: l.Client, Owner: l.Owner, Start: l.Start, End: l.End, Exclusive: l.Exclusive,
	}
}

func wantedLock(w *lockwait.Waiter) vfs.Lock {
	return vfs.Lock{Owner: w.Owner, Client: w.Client, Start: w.Start, End: w.End, Exclusive: w.Exclusive}
}

// notifyLockArgs are the arguments of CB_NOTIFY_LOCK (RFC 8881 §20.11.1). Their encoding
// is a waiter's callback, which nodes of all releases exchange.
type notifyLockArgs struct {
	handle []byte
	client uint64
	owner  string
}

func (a notifyLockArgs) encode() string {
	var e xdr.Encoder
	e.Opaque(a.handle)
	e.Uint64(a.client)
	e.String(a.owner)
	return string(e.Bytes())
}

func decodeNotifyLock(d *xdr.Decoder) notifyLockArgs {
	return notifyLockArgs{d.Opaque(vfs.MaxHandle), d.Uint64(), string(d.Opaque(proto.OpaqueLimit))}
}

// summonWaiters makes each client that waits for a lock send a request, which follows the identity to its
// next front-end. An idle client would not connect there until its next poll, and could not be notified.
// Linux answers CB_RECALL_SLOT (RFC 8881 §20.8) with a SEQUENCE, even if it may keep all its slots.
func (p *Program) summonWaiters(ctx context.Context) {
	p.state.EachSession(func(s *state.Session) {
		if !p.waiters.HasWaiters(s.Client.ID) {
			return
		}
		summons := callbackOp{Op: proto.CBRecallSlot, Args: func(e *xdr.Encoder) { e.Uint32(s.HighestSlot()) }}
		go func() { _, _ = channelOf(s).Call(ctx, summons) }() // a failure only delays the waiter
	})
}

// lockBackend implements lockwait.Backend.
type lockBackend struct{ p *Program }

// Free tests all locks under one read index. The waiters of a deleted file count as free,
// so that they retry and get the error.
func (b lockBackend) Free(ctx context.Context, waiters []lockwait.Waiter) ([]bool, error) {
	if !b.p.gate.IsOpen() {
		return nil, cluster.EAGAIN // the next front-end gives out the turns
	}
	r := vfs.NewRequest(ctx, vfs.Cred{})
	free := make([]bool, len(waiters))
	for i := range waiters {
		conflict, err := b.p.fs.TestLock(r, vfs.File(waiters[i].File), wantedLock(&waiters[i]))
		if err != nil && errno(err) != cluster.ESTALE {
			return nil, err
		}
		free[i] = conflict == nil
	}
	return free, nil
}

// Notify sends CB_NOTIFY_LOCK (RFC 8881 §20.11).
func (b lockBackend) Notify(ctx context.Context, callback string) error {
	args := []byte(callback)
	c := b.p.state.Client(decodeNotifyLock(xdr.NewDecoder(args)).client)
	if c == nil {
		return proto.ErrStaleClientid
	}
	to := b.p.caller(c)
	if to == nil {
		return errNoPath
	}
	st, err := to.Call(ctx, callbackOp{Op: proto.CBNotifyLock, Args: func(e *xdr.Encoder) { e.Raw(args) }})
	if err == nil && st != proto.OK {
		err = st
	}
	if err != nil {
		b.p.log.Debug("failed to notify a lock waiter", "client", c.Owner, "err", err)
	}
	return err
}
