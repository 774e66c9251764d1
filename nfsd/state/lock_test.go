package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestLockNeedsStateidAndAccess checks that LOCK and LOCKU refuse a stateid of the wrong kind, and that a lock needs
// an open with its access. After a takeover, a read lock may rest on a read-only open that is not restored yet.
func TestLockNeedsStateidAndAccess(t *testing.T) {
	r := newOpenRig(t, rigV41)
	reader, writer := r.open("reader", modeR, 0), r.open("writer", modeW, 0)
	held, unknown := r.lock(reader, "p", span{0, 9}), Stateid{1, r.request("none", modeR, 0).Other}
	loaded := loadedOpenRig(t, rigV41)
	for _, k := range []struct {
		name       string
		r          *openRig
		sid        Stateid
		write      bool
		open, more proto.Status // of LockOpen and LockMore
	}{
		{"an unknown stateid", r, unknown, false, proto.ErrBadStateid, proto.ErrBadStateid},
		{"a read lock by a reader", r, reader, false, proto.OK, proto.ErrBadStateid},
		{"a write lock by a reader", r, reader, true, proto.ErrOpenmode, proto.ErrBadStateid},
		{"a read lock by a writer", r, writer, false, proto.ErrOpenmode, proto.ErrBadStateid},
		{"a further read lock", r, held, false, proto.ErrBadStateid, proto.OK},
		{"a further write lock", r, held, true, proto.ErrBadStateid, proto.ErrOpenmode},
		{"a read lock by a loaded writer", loaded, loaded.open("writer", modeW, 0), false, proto.OK, proto.ErrBadStateid},
		{"a write lock by a loaded reader", loaded, loaded.open("reader", modeR, 0), true, proto.ErrOpenmode, proto.ErrBadStateid},
		{"a stateid that is not restored", loaded, unknown, false, Unknown, Unknown},
	} {
		a := k.r.lockRequest(k.sid, "p")
		a.Write = k.write
		_, st := k.r.m.LockOpen(k.r.c, &a)
		rigWant(r, k.name+" in LockOpen", st, k.open)
		_, st = k.r.m.LockMore(k.r.c, k.sid, r.file, k.write)
		rigWant(r, k.name+" in LockMore", st, k.more)
	}
	_, st := r.m.LockFind(r.c, reader, r.file)
	rigWant(r, "LOCKU with the stateid of an open", st, proto.ErrBadStateid)
}

// TestLockIsRecordedOnce follows a lock state from its first LOCK to FREE_STATEID. Only the first LOCK must store a
// record, the stateid must stay with a growing seqid, and FREE_STATEID must delete that one record.
func TestLockIsRecordedOnce(t *testing.T) {
	r := newOpenRig(t, rigV41)
	open := r.open("o", modeRW, 0)
	a := r.lockRequest(open, "p")
	record, l := r.lockRecordOf(a), r.beginLock(a)
	rigWant(r, "the first record", l.Record(), &record)
	sid := r.grantLock(l, span{3, 9})
	rigWant(r, "the first stateid", sid, Stateid{1, record.Other})
	rigWant(r, "the second record", l.Record(), nil)
	r.unlock(sid, span{3, 9})
	sid = r.lock(open, "p", span{4, 5})
	rigWant(r, "the stateid of a LOCK that names the open again", sid, Stateid{3, record.Other})
	sid = r.unlock(sid, span{0, 9})
	r.wantIDs("the records to delete", r.free(sid), record.Other)
	rigWant(r, "the freed stateid", r.m.Test(r.c, sid), proto.ErrBadStateid)
}

// TestLockAfterTakeover restores a lock state, and then receives a LOCK that names the open. A retry must get its
// first answer again, an owner with ranges must keep its stateid, and an owner without any must get a new stateid.
func TestLockAfterTakeover(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	open := r.restore("o", modeRW, 0, issue{})

	retry := r.lockRequest(open, "retries")
	old := r.restoreLock(retry, span{0, 9})
	l := r.beginLock(retry)
	rigWant(r, "the record of a retry", l.Record(), nil)
	rigWant(r, "the stateid of a retry", r.grantLock(l, span{0, 9}), Stateid{1, old.Other})
	sid := r.unlock(Stateid{5, old.Other}, span{0, 9})
	rigWant(r, "the stateid after a seqid of the previous front-end", sid, Stateid{6, old.Other})
	rigWant(r, "the stateid once it has been used", r.lock(open, "retries", span{0, 0}), Stateid{7, old.Other})

	old = r.restoreLock(r.lockRequest(open, "holds"), span{10, 19})
	rigWant(r, "the stateid of a holder", r.lock(open, "holds", span{20, 29}), Stateid{farSeq + 1, old.Other})

	old = r.restoreLock(r.lockRequest(open, "has freed"))
	a := r.lockRequest(open, "has freed")
	record := r.lockRecordOf(a)
	l = r.beginLock(a)
	rigWant(r, "the record after a freed stateid", l.Record(), &record)
	sid = r.grantLock(l, span{30, 39})
	rigWant(r, "the stateid after a freed one", sid, Stateid{1, record.Other})
	r.wantIDs("the records to delete", r.free(r.unlock(sid, span{30, 39})), old.Other, record.Other)
}

// TestLockWithSeveralRecords restores three records of one lock-owner. Each reply must have the stateid of its
// request, and FREE_STATEID must delete each record once and end all three stateids.
func TestLockWithSeveralRecords(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	open := r.restore("o", modeRW, 0, issue{})
	var ids []vfs.StateID
	for range 3 {
		ids = append(ids, r.restoreLock(r.lockRequest(open, "p")).Other)
	}
	l, st := r.m.LockMore(r.c, Stateid{4, ids[2]}, r.file, true)
	r.ok("LockMore", st)
	rigWant(r, "the stateid of LOCK", r.grantLock(l, span{0, 9}), Stateid{5, ids[2]})
	sid := r.unlock(Stateid{8, ids[1]}, span{0, 9})
	rigWant(r, "the stateid of LOCKU", sid, Stateid{9, ids[1]})
	r.wantIDs("the records to delete", r.free(sid), ids...)
	for _, id := range ids {
		rigWant(r, "a freed stateid is known", r.knows(id), false)
	}
}

// TestLockOwnerWithTwoOpens gives one lock-owner a range through two opens. CLOSE must release what was locked through
// its open. After a takeover that is unknown, so a range must last until LOCKU or until the last of the opens is closed.
func TestLockOwnerWithTwoOpens(t *testing.T) {
	r := newOpenRig(t, rigV41)
	a, b := r.open("a", modeR, 0), r.open("b", modeR, 0)
	r.lock(a, "p", span{0, 9})
	r.lock(b, "p", span{5, 19})
	rigWant(r, "the ranges that CLOSE releases", r.planClose(a).Unlock, r.ranges("p", span{0, 9}))

	r = loadedOpenRig(t, rigV41)
	a, b = r.revive("a"), r.revive("b")
	throughA := r.restoreLock(r.lockRequest(a, "p"), span{0, 9})
	r.restoreLock(r.lockRequest(b, "p"), span{0, 9})
	rigWant(r, "the ranges that the first CLOSE releases", r.planClose(a).Unlock, nil)
	r.unlock(throughA, span{0, 3})
	r.close(a)
	rigWant(r, "the ranges that the last CLOSE releases", r.planClose(b).Unlock, r.ranges("p", span{4, 9}))
}

// TestLockRefusalDropsOnlyUnusedState refuses a LOCK. Its lock state must end if nothing else depends on it, and
// must stay for another LOCK in flight, a stateid that the client may have, a range or a record.
func TestLockRefusalDropsOnlyUnusedState(t *testing.T) {
	r := newOpenRig(t, rigV41)
	open := r.open("o", modeR, 0)
	a := r.lockRequest(open, "p")
	r.m.Refused(r.beginLock(a))
	rigWant(r, "the state of a refused first LOCK is known", r.knows(r.lockRecordOf(a).Other), false)
	rigWant(r, "the lock states after a refused first LOCK", len(r.c.locks), 0)

	inFlight := r.beginLock(a)
	r.m.Refused(r.beginLock(a))
	sid := r.unlock(r.grantLock(inFlight, span{0, 9}), span{0, 9})
	r.m.Refused(r.beginLock(a))
	rigWant(r, "a stateid that was sent", r.m.Test(r.c, sid), proto.OK)

	r = loadedOpenRig(t, rigV41)
	open = r.revive("o")
	sid = r.restoreLock(r.lockRequest(open, "restored"))
	l, st := r.m.LockMore(r.c, sid, r.file, false)
	r.ok("LockMore", st)
	r.m.Refused(l)
	r.wantIDs("the records of a restored stateid", r.free(sid), sid.Other)

	sid = r.restoreLock(r.lockRequest(open, "renamed"))
	r.m.Refused(r.beginLock(r.lockRequest(open, "renamed")))
	r.wantIDs("the records that CLOSE deletes for a refused new stateid", r.planClose(open).Drop, sid.Other)
	r.wantIDs("the records that FREE_STATEID deletes for a refused new stateid", r.free(sid), sid.Other)

	retry := r.lockRequest(open, "holds")
	r.restoreLock(retry, span{0, 9})
	r.m.Refused(r.beginLock(retry))
	rigWant(r, "the ranges after a refused retry", r.planClose(open).Unlock, r.ranges("holds", span{0, 9}))
}

// TestLockRefusedRetryKeepsItsRecord retries a LOCK that was granted before a takeover, and whose range the owner has since
// released through another open. If the retry is refused, CLOSE must still delete the record of its first execution.
func TestLockRefusedRetryKeepsItsRecord(t *testing.T) {
	r := loadedOpenRig(t, rigV41)
	open := r.revive("o")
	retry := r.lockRequest(open, "p")
	sid := r.restoreLock(retry, span{0, 9})
	r.unlock(r.restoreLock(r.lockRequest(r.revive("other"), "p"), span{0, 9}), span{0, 9})
	r.m.Refused(r.beginLock(retry))
	r.wantIDs("the records that CLOSE deletes", r.planClose(open).Drop, sid.Other)
}

// TestLockOutlivesItsOpen closes a file while LOCKs are in flight. A grant must be reported as void, and a refusal
// must not end the state that a retry has created through a new open.
func TestLockOutlivesItsOpen(t *testing.T) {
	r := newOpenRig(t, rigV41)
	open := r.open("o", modeR, 0)
	a := r.lockRequest(open, "p")
	granted, refused := r.beginLock(r.lockRequest(open, "q")), r.beginLock(a)
	r.close(open)
	_, st := r.m.Locked(granted, 0, 9)
	rigWant(r, "a grant after CLOSE", st, proto.ErrBadStateid)

	a.Open = r.open("o", modeR, 0)
	sid := r.grantLock(r.beginLock(a), span{0, 9})
	r.m.Refused(refused)
	rigWant(r, "the stateid of the retry", r.m.Test(r.c, sid), proto.OK)
}

// TestLockStatesAndOpensShareLimit fills a client's limit with opens and lock states. Both must be delayed at the
// limit and no earlier, while the existing ones stay usable.
func TestLockStatesAndOpensShareLimit(t *testing.T) {
	r := newOpenRig(t, rigV41) // MaxHoldings is 5
	open := r.open("a", modeR, 0)
	r.lock(open, "p", span{0, 0})
	r.lock(open, "q", span{1, 1})
	r.open("b", modeR, 0)
	rigWant(r, "full with four", r.m.Full(r.c), false)
	r.lock(open, "r", span{2, 2})
	rigWant(r, "full with five", r.m.Full(r.c), true)
	rigWant(r, "a further open", r.plan(r.request("c", modeR, 0)), proto.ErrDelay)
	_, st := r.m.LockOpen(r.c, new(r.lockRequest(open, "s")))
	rigWant(r, "a further lock state", st, proto.ErrDelay)
	r.lock(open, "p", span{3, 3})
	r.open("a", modeW, 0)
}

// TestLockRetryFindsEitherRecord restores two records of one lock-owner that holds no range. A retry of the LOCK
// that has made either record must not store that record again.
func TestLockRetryFindsEitherRecord(t *testing.T) {
	for retried := range 2 {
		r := loadedOpenRig(t, rigV41)
		open := r.revive("o")
		requests := []LockArgs{r.lockRequest(open, "p"), r.lockRequest(open, "p")}
		for _, a := range requests {
			r.restoreLock(a)
		}
		if record := r.beginLock(requests[retried]).Record(); record != nil {
			t.Errorf("the retry of LOCK %d stores %+v again", retried, record)
		}
	}
}

// TestOwnerOutlastsOneOfItsLocks closes the two files that an owner has locked. The owner must hold a lock until the
// second CLOSE, and be forgotten then.
func TestOwnerOutlastsOneOfItsLocks(t *testing.T) {
	r := newOpenRig(t, rigV41)
	next := r.withFile(2, 6)
	first, last := r.open("o", modeR, 0), next.open("o", modeR, 0)
	r.lock(first, "p", span{0, 9})
	next.lock(last, "p", span{0, 9})
	r.close(first)
	_, st := r.m.ReleaseOwner(r.c, []byte("p"))
	rigWant(r, "RELEASE_LOCKOWNER", st, proto.ErrLocksHeld)
	next.close(last)
	rigWant(r, "the known owners", len(r.c.locksByOwner), 0)
}
