package nfs4

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// requestedLock checks the decoded arguments of LOCK, LOCKT or LOCKU, and returns a lock with their
// type and range (RFC 8881 §18.10.3). A length of all ones extends to any end of the file. The
// blocking types READW_LT and WRITEW_LT request the same locks as the others; see lockOrWait.
func (c *compound) requestedLock(kind uint32, off, length uint64) (vfs.Lock, proto.Status) {
	l := vfs.Lock{Start: off, End: off + length - 1, Exclusive: kind == proto.WriteLt || kind == proto.WritewLt}
	switch {
	case c.d.Err() != nil, !l.Exclusive && kind != proto.ReadLt && kind != proto.ReadwLt:
		return l, proto.ErrBadxdr
	case length == math.MaxUint64:
		l.End = math.MaxUint64
	case length == 0, length > math.MaxUint64-off:
		return l, proto.ErrInval
	}
	return l, proto.OK
}

// wireOwner encodes a lock-owner as other clients see it: the client id, then the owner.
func wireOwner(client uint64, owner string) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(owner)), client), owner...)
}

// maxDeniedOwner is the size in bytes of Linux's own lock-owners. Linux 7.2 has no room for a longer one in a LOCK4denied,
// and gives its program EIO.
const maxDeniedOwner = 20

// denied appends a LOCK4denied. The digest stands in for a long owner, such as that of an NFSv3 lock.
func (c *compound) denied(l *vfs.Lock) proto.Status {
	c.keepBody = true
	length := uint64(math.MaxUint64)
	if l.End != math.MaxUint64 {
		length = l.End - l.Start + 1
	}
	c.e.Uint64(l.Start)
	c.e.Uint64(length)
	if l.Exclusive {
		c.e.Uint32(proto.WriteLt)
	} else {
		c.e.Uint32(proto.ReadLt)
	}
	var client uint64
	var owner []byte
	if len(l.Wire) >= 8 {
		client, owner = binary.BigEndian.Uint64(l.Wire), l.Wire[8:]
	}
	if len(owner) > maxDeniedOwner {
		owner = l.Owner[:]
	}
	c.e.Uint64(client)
	c.e.Opaque(owner)
	return proto.ErrDenied
}

// lock is LOCK (RFC 8881 §18.10).
func (c *compound) lock() proto.Status {
	kind := c.d.Uint32()
	reclaim := c.d.Bool()
	off, length := c.d.Uint64(), c.d.Uint64()
	fresh := c.d.Bool()
	var sid state.Stateid
	var owner []byte
	if fresh { // open_to_lock_owner4
		c.d.Uint32()
		sid = c.stateid()
		c.d.Uint32()
		c.d.Uint64() // the client id is the session's
		owner = c.d.Opaque(proto.OpaqueLimit)
	} else { // exist_lock_owner4
		sid = c.stateid()
		c.d.Uint32()
	}
	want, st := c.requestedLock(kind, off, length)
	if st != proto.OK {
		return st
	}
	// The holder of a write delegation may have locks that the server does not know of.
	if st := c.undelegate(c.cur, recall.Read); st != proto.OK {
		return st
	}
	la := state.LockArgs{
		Open: c.resolve(sid), File: c.cur, Owner: owner, Write: want.Exclusive, Salt: c.newSalt(),
	}
	if st := c.holder(sid); st != proto.OK {
		return st
	}
	lost, st := c.admitClaim(reclaim, true)
	if st != proto.OK {
		return st
	}
	if !fresh && c.inheritedLock(la.Open) {
		return c.relockInherited(la.Open, want.Exclusive)
	}
	if fresh {
		la.Digest = c.p.digest(c.client.LockName(), string(owner))
	}
	l, st := c.lockState(&la, fresh)
	if c.restoreUnknown(&st, la.Open, c.cur) {
		l, st = c.lockState(&la, fresh)
	}
	if st != proto.OK {
		return c.wireStatus(st)
	}
	if reclaim && !lost {
		if st := c.mayReclaim(l, want); st != proto.OK {
			c.p.state.Refused(l)
			return st
		}
	}
	want.Owner, want.Client, want.Wire = l.Digest(), c.client.ID, wireOwner(c.client.ID, l.Owner())
	blocking := kind == proto.ReadwLt || kind == proto.WritewLt
	take := c.tryLock // POSIX lets it fail only if the lock is held
	switch {
	case lost && c.p.cfg.Grace():
		take = func(want vfs.Lock) (*vfs.Lock, error) { return c.retakeLock(want) }
	case blocking:
		take = func(want vfs.Lock) (*vfs.Lock, error) { return c.lockOrWait(want, l.Owner()) }
	}
	sid, st = c.takeLock(l, want, take)
	if st != proto.OK {
		return st
	}
	return c.returnStateid(sid)
}

// retakeLock is tryLock for a reclaim during a grace period.
func (c *compound) retakeLock(want vfs.Lock) (*vfs.Lock, error) {
	take := func() (*vfs.Lock, error) { return c.tryLock(want) }
	return c.p.shared.Reclaim(c.call.Context(), c.cur, want, take)
}

// lockState finds or creates the lock state for a LOCK.
func (c *compound) lockState(a *state.LockArgs, fresh bool) (*state.Lock, proto.Status) {
	if !fresh {
		return c.p.state.LockMore(c.client, a.Open, a.File, a.Write)
	}
	mu := c.p.fileLock(c.client.ID, a.File)
	mu.Lock()
	defer mu.Unlock()
	if c.client.Loaded() && !c.restoreTried {
		// The owner may have locks from before the failover, even if the open is already known.
		c.restoreTried = true
		if st := c.restoreFile(a.File, a.Open); st != proto.OK {
			return nil, st
		}
	}
	l, st := c.p.state.LockOpen(c.client, a)
	if st != proto.OK {
		return nil, st
	}
	if st := c.recordSeqid(l); st != proto.OK {
		c.p.state.Refused(l)
		return nil, st
	}
	return l, proto.OK
}

// recordSeqid records the read-only open of a lock state, if the next front-end could not tell
// its seqid otherwise. A refused record does not prevent the lock, because a wrong seqid only
// delays the client.
func (c *compound) recordSeqid(l *state.Lock) proto.Status {
	record, needed := c.p.state.PlanLock(l)
	if !needed {
		return proto.OK
	}
	r := vfs.NewRequest(c.call.Context(), *c.req.Cred()) // the origin is for the lock itself
	switch err := c.fs.PutState(r, c.cur, record); {
	case err == nil:
		c.p.state.LockPlanned(l)
	case errno(err) != cluster.ESHARE && errno(err) != cluster.ENOSPC:
		return status(err)
	}
	return proto.OK
}

// takeLock takes a lock and records it. A failure leaves no state behind, except that the owner
// may be queued as a waiter.
func (c *compound) takeLock(l *state.Lock, want vfs.Lock, take func(vfs.Lock) (*vfs.Lock, error)) (state.Stateid, proto.Status) {
	want.State = l.Record()
	conflict, err := take(want)
	if err != nil {
		c.p.state.Refused(l)
		if conflict != nil && errno(err) == cluster.ELOCKED {
			return state.Stateid{}, c.denied(conflict)
		}
		return state.Stateid{}, c.lockStatus(err)
	}
	sid, st := c.p.state.Locked(l, want.Start, want.End)
	if st != proto.OK { // the lock state was dropped meanwhile, so release the lock
		c.plain()
		if err := c.fs.Unlock(&c.req, c.cur, want); err != nil {
			c.p.log.Warn("failed to release a lock of a removed client", "client", c.client.Owner, "err", err)
		}
		if want.State != nil {
			c.dropState(c.cur, want.State.Other)
		}
	}
	return sid, st
}

// tryLock takes a lock on the current file if no live client holds a conflicting one.
func (c *compound) tryLock(want vfs.Lock) (*vfs.Lock, error) {
	conflict, err := c.fs.Lock(&c.req, c.cur, want)
	if conflict != nil && c.replay { // that may be the stored result from before a failover
		conflict, err = c.fs.Lock(&c.req, c.cur, want)
	}
	if conflict != nil && c.yield(conflict.Client) {
		conflict, err = c.fs.Lock(&c.req, c.cur, want)
	}
	if err == nil {
		c.p.waiters.Granted(c.req.Context(), c.waiter(&want))
	}
	return conflict, err
}

// lockStatus is status for an operation that changes locks. These operations have no error for a
// file with too many locks, except RESOURCE in NFSv4.0 (RFC 7530 §13.2). Later versions get
// SERVERFAULT (RFC 8881 §15.1.1.9), because DELAY could make a process wait forever.
func (c *compound) lockStatus(err error) proto.Status {
	if errors.Is(err, proto.ErrDeadlock) {
		return proto.ErrDeadlock
	}
	if errno(err) != cluster.ENOSPC {
		return status(err)
	}
	if c.minor == 0 {
		return proto.ErrResource
	}
	return proto.ErrServerfault
}

// mayReclaim allows a lock to be reclaimed only if the owner already holds it, since a failover
// loses no locks.
func (c *compound) mayReclaim(l *state.Lock, want vfs.Lock) proto.Status {
	held, err := c.fs.Locks(&c.req, c.cur, c.client.ID)
	if err != nil {
		return status(err)
	}
	for i := range held {
		h := &held[i]
		if h.Owner == l.Digest() && h.Start <= want.Start && want.End <= h.End && (h.Exclusive || !want.Exclusive) {
			return proto.OK
		}
	}
	return proto.ErrNoGrace
}

// lockt is LOCKT (RFC 8881 §18.11).
func (c *compound) lockt() proto.Status {
	kind := c.d.Uint32()
	off, length := c.d.Uint64(), c.d.Uint64()
	c.d.Uint64() // the client id is the session's
	owner := c.d.Opaque(proto.OpaqueLimit)
	want, st := c.requestedLock(kind, off, length)
	if st != proto.OK {
		return st
	}
	if c.p.cfg.Grace() {
		return proto.ErrGrace
	}
	want.Client = c.client.ID
	want.Owner = c.p.digest(c.client.LockName(), string(owner))
	if st := c.undelegate(c.cur, recall.Read); st != proto.OK {
		return st
	}
	conflict, err := c.fs.TestLock(&c.req, c.cur, want)
	if conflict != nil && c.yield(conflict.Client) {
		conflict, err = c.fs.TestLock(&c.req, c.cur, want)
	}
	if err != nil {
		return status(err)
	}
	if conflict != nil {
		return c.denied(conflict)
	}
	return proto.OK
}

// locku is LOCKU (RFC 8881 §18.12).
func (c *compound) locku() proto.Status {
	kind := c.d.Uint32()
	c.d.Uint32() // seqid
	sid := c.stateid()
	off, length := c.d.Uint64(), c.d.Uint64()
	want, st := c.requestedLock(kind, off, length)
	if st != proto.OK {
		return st
	}
	if st := c.holder(sid); st != proto.OK {
		return st
	}
	sid = c.resolve(sid)
	if c.inheritedLock(sid) {
		return c.relockInherited(sid, false)
	}
	l, st := c.p.state.LockFind(c.client, sid, c.cur)
	if c.restoreUnknown(&st, sid, c.cur) {
		l, st = c.p.state.LockFind(c.client, sid, c.cur)
	}
	if st != proto.OK {
		return c.wireStatus(st)
	}
	if err := c.fs.Unlock(&c.req, c.cur, vfs.Lock{Owner: l.Digest(), Client: c.client.ID, Start: want.Start, End: want.End}); err != nil {
		return c.lockStatus(err)
	}
	if sid, st = c.p.state.Unlocked(l, want.Start, want.End); st != proto.OK {
		return st
	}
	return c.returnStateid(sid)
}
