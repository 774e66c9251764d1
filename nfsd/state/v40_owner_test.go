package state

import (
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// left ends the request that has found an owner.
func (r *openRig) left(o *Owner, st proto.Status) *Owner {
	r.t.Helper()
	r.ok("finding an owner", st)
	o.Leave()
	return o
}

func (r *openRig) openOwner(name string) *Owner { return r.left(r.m.OpenOwner(r.c, []byte(name), 0)) }

func (r *openRig) lockOwner(name string) *Owner { return r.left(r.m.LockOwner(r.c, []byte(name), 0)) }
func (r *openRig) ownerOf(sid Stateid) *Owner   { return r.left(r.m.OwnerOf(r.c, sid, 0)) }

func (r *openRig) ownerStatus(sid Stateid) proto.Status {
	_, st := r.m.OwnerOf(r.c, sid, 0)
	return st
}

func (r *openRig) wantOwner(what string, got, want *Owner) {
	r.t.Helper()
	if got != want {
		r.t.Errorf("%s: %+v, want %+v", what, got, want)
	}
}

// openUnconfirmed opens the file for a new owner, which has yet to send OPEN_CONFIRM.
func (r *openRig) openUnconfirmed(name string) (Stateid, *Owner) {
	o, sid := r.openOwner(name), r.open(name, modeR, 0)
	o.Record(proto.OpOpen, 1, Reply{})
	r.m.Opened(o, sid)
	return sid, o
}

// TestOwner40OfStateid checks that a stateid leads to its open-owner or lock-owner, which have separate names, and that the
// stateid of an owner's last CLOSE still does. Other stateids and expired clients must be refused.
func TestOwner40OfStateid(t *testing.T) {
	r := newOpenRig(t, rigV40)
	r.loseVolume()
	opener, locker := r.openOwner("name"), r.lockOwner("name")
	rigWant(r, "one owner opens and locks", opener == locker, false)
	r.wantOwner("the lock-owner by its name", r.lockOwner("name"), locker)
	sid := r.open("name", modeW, 0)
	r.wantOwner("the owner of the open", r.ownerOf(sid), opener)
	r.wantOwner("the owner of the lock", r.ownerOf(r.lock(r.open("name", modeR, 0), "name", span{0, 9})), locker)
	rigWant(r, "an open of another client", r.ownerStatus(r.withClient("other").open("name", modeR, 0)), proto.ErrBadStateid)

	stranger := r.openOwner("stranger")
	stranger.Closed(sid)
	r.wantOwner("the owner of a stateid that is in use", r.ownerOf(sid), opener)
	r.close(Stateid{Other: sid.Other})
	opener.Closed(sid)
	stranger.Closed(Stateid{Other: vfs.StateID{1}})
	r.wantOwner("the owner of the last CLOSE", r.ownerOf(sid), opener)
	opener.Closed(Stateid{Other: vfs.StateID{2}})
	rigWant(r, "the CLOSE before the last", r.ownerStatus(sid), proto.ErrBadStateid)

	r = newOpenRig(t, rigV40)
	r.expire()
	rigWant(r, "a stateid of an expired client", r.ownerStatus(sid), proto.ErrExpired)
	_, st := r.m.OpenOwner(r.c, nil, 0)
	rigWant(r, "an open-owner of an expired client", st, proto.ErrExpired)
	_, st = r.m.LockOwner(r.c, nil, 0)
	rigWant(r, "a lock-owner of an expired client", st, proto.ErrExpired)
}

// TestOwner40AfterTakeover restores an open and a lock. Their owners must be confirmed, and must be found by their names as
// well, also at the limit of owners. An owner with the same hash must stay apart.
func TestOwner40AfterTakeover(t *testing.T) {
	r := loadedOpenRig(t, rigV40)
	sid := r.revive(twinOwnerA)
	opener, locker := r.ownerOf(sid), r.ownerOf(r.restoreLock(r.lockRequest(sid, "p")))
	rigWant(r, "the owners are confirmed", opener.Confirmed() && locker.Confirmed(), true)
	r.wantOwner("the lock-owner by its name", r.lockOwner("p"), locker)
	r.wantOwner("the open-owner by its name", r.openOwner(twinOwnerA), opener)
	r.wantOwner("the open-owner in the list", r.c.v40().opens[twinOwnerA], opener)
	rigWant(r, "the twin is the same owner", r.openOwner(twinOwnerB) == opener, false)
	r.wantOwner("the owner of the open beside its twin", r.ownerOf(sid), opener)

	r.m.SweepOwners(2*r.m.cfg.Lease + 1)
	r.wantOwner("the open-owner after a long pause", r.openOwner(twinOwnerA), opener)

	r = loadedOpenRig(t, rigV40) // the limit is 10
	opener = r.ownerOf(r.revive("o"))
	for i := range 8 {
		r.lockOwner(strconv.Itoa(i))
	}
	_, st := r.m.OpenOwner(r.c, []byte("new"), 0)
	rigWant(r, "a new owner at the limit", st, proto.ErrResource)
	r.wantOwner("a restored owner at the limit", r.openOwner("o"), opener)
}

// TestOwner40GivenTo presents stateids whose state is unknown. Their owner must be found only if they are genuine, and the
// client was taken over and has not expired.
func TestOwner40GivenTo(t *testing.T) {
	given := func(r *openRig, kind Kind, owner string, f vfs.File) *Owner {
		return r.m.GivenTo(r.c, Stateid{1, r.m.NewOther(r.c, kind, modeR, []byte(owner), f, nil)}, r.file, 0)
	}
	r := loadedOpenRig(t, rigV40)
	opener, locker := r.openOwner("o"), r.lockOwner("p")
	r.wantOwner("an open", given(r, KindOpen, "o", r.file), opener)
	r.wantOwner("a lock", given(r, KindLock, "p", r.file), locker)
	r.wantOwner("a lock of an unknown owner", given(r, KindLock, "q", r.file), nil)
	r.wantOwner("an open of another file", given(r, KindOpen, "o", vfs.File{Ino: 6}), nil)
	r.expire()
	r.wantOwner("an open of an expired client", given(r, KindOpen, "o", r.file), nil)

	r = newOpenRig(t, rigV40)
	r.lockOwner("p")
	r.wantOwner("a lock without a takeover", given(r, KindLock, "p", r.file), nil)
}

// TestOwner40Confirmation checks OPEN_CONFIRM (RFC 7530 §16.18). The first open of an owner must be unusable until exactly its
// stateid has been confirmed, and must be confirmed only once.
func TestOwner40Confirmation(t *testing.T) {
	r := newOpenRig(t, rigV40)
	confirmOpen := func(o *Owner, sid Stateid, f vfs.File) proto.Status {
		_, st := r.m.ConfirmOpen(o, sid, f)
		return st
	}
	lock := r.lock(r.open("o", modeR, 0), "p", span{0, 9})
	sid, o := r.openUnconfirmed("o")
	foreign, unknown := r.withClient("other").open("o", modeR, 0), Stateid{1, vfs.StateID{1}}
	r.m.Opened(o, foreign)
	r.m.Opened(o, unknown)
	rigWant(r, "a READ before the confirmation", r.use(sid, modeR), proto.ErrBadStateid)
	for _, k := range []struct {
		name string
		sid  Stateid
		f    vfs.File
		want proto.Status
	}{
		{"an unknown stateid", unknown, r.file, proto.ErrBadStateid},
		{"an open of another client", foreign, r.file, proto.ErrBadStateid},
		{"an open of another owner", r.open("another", modeR, 0), r.file, proto.ErrBadStateid},
		{"another file", sid, vfs.File{Ino: 6}, proto.ErrBadStateid},
		{"a lock", lock, r.file, proto.ErrBadStateid},
		{"an old seqid", Stateid{1, sid.Other}, r.file, proto.ErrOldStateid},
		{"a future seqid", Stateid{3, sid.Other}, r.file, proto.ErrBadStateid},
	} {
		rigWant(r, k.name, confirmOpen(o, k.sid, k.f), k.want)
	}
	confirmed, st := r.m.ConfirmOpen(o, Stateid{Other: sid.Other}, r.file)
	r.ok("OPEN_CONFIRM", st)
	rigWant(r, "the confirmed stateid", confirmed, Stateid{3, sid.Other})
	r.m.Opened(o, confirmed)
	rigWant(r, "a READ by a confirmed owner", r.use(confirmed, modeR), proto.OK)

	sid, o = r.openUnconfirmed("reclaims")
	o.Record(proto.OpClose, 2, Reply{})
	rigWant(r, "an OPEN with the sequence id of a CLOSE", o.Check(proto.OpOpen, 2), BadSeqid)
	o.Confirm()
	rigWant(r, "an owner that is confirmed already", confirmOpen(o, sid, r.file), proto.ErrBadStateid)
	o.Closed(sid)
	_, _, pending := o.Pending()
	rigWant(r, "an open is pending after CLOSE", pending, false)
	r.expire()
	rigWant(r, "an expired client", confirmOpen(o, sid, r.file), proto.ErrExpired)
}

// TestOwner40ConfirmationAfterTakeover confirms a restored open. That must succeed with the stateid of the request, but only as
// the first request of the owner and the first use of the open, and only for the client that has the open.
func TestOwner40ConfirmationAfterTakeover(t *testing.T) {
	r := loadedOpenRig(t, rigV40)
	r.revive("o")
	sid := Stateid{4, r.revive("o").Other}
	_, st := r.m.ConfirmOpen(newOwner(&Client{loaded: true}, "o"), sid, r.file)
	rigWant(r, "another client", st, proto.ErrBadStateid)
	confirmed, st := r.m.ConfirmOpen(r.ownerOf(sid), sid, r.file)
	r.ok("OPEN_CONFIRM", st)
	rigWant(r, "the confirmed stateid", confirmed, Stateid{5, sid.Other})
	rigWant(r, "the client is busy", r.c.busy(), true)

	sid = Stateid{1, r.revive("has read").Other}
	r.ok("READ", r.use(sid, modeR))
	_, st = r.m.ConfirmOpen(r.ownerOf(sid), sid, r.file)
	rigWant(r, "an open that has been used", st, proto.ErrBadStateid)

	sid = r.revive("has sent a request")
	r.ownerOf(sid).Record(proto.OpOpen, 7, Reply{})
	_, st = r.m.ConfirmOpen(r.ownerOf(sid), sid, r.file)
	rigWant(r, "an owner that has sent a request", st, proto.ErrBadStateid)
}

// TestOwner40Release checks RELEASE_LOCKOWNER (RFC 7530 §16.37). It must fail while the owner holds a range, and must otherwise
// end the states of that owner alone and return their records. The owner itself must stay while a request uses it.
func TestOwner40Release(t *testing.T) {
	r := loadedOpenRig(t, rigV40)
	release := func(name string, want map[vfs.File][]vfs.StateID) {
		t.Helper()
		drop, st := r.m.ReleaseOwner(r.c, []byte(name))
		r.ok("RELEASE_LOCKOWNER", st)
		rigWant(r, "the records of "+name, drop, want)
	}
	open := r.revive("o")
	old := r.restoreLock(r.lockRequest(open, "p"))
	held, foreign, p := r.lock(open, "p", span{0, 9}), r.lock(open, "q", span{10, 19}), r.lockOwner("p")
	_, st := r.m.ReleaseOwner(r.c, []byte("p"))
	rigWant(r, "an owner with a range", st, proto.ErrLocksHeld)
	r.unlock(held, span{0, 9})
	rigWant(r, "the owner has state before its release", p.Holds(), true)
	release("p", map[vfs.File][]vfs.StateID{r.file: {old.Other, held.Other}})
	rigWant(r, "the owner has state after its release", p.Holds(), false)
	rigWant(r, "the released stateid is known", r.knows(held.Other), false)
	rigWant(r, "the released owner is remembered", r.lockOwner("p") == p, false)
	r.unlock(foreign, span{10, 19})

	busy, st := r.m.LockOwner(r.c, []byte("busy"), 0)
	r.ok("LockOwner", st)
	r.beginLock(r.lockRequest(open, "busy"))
	release("busy", map[vfs.File][]vfs.StateID{})
	r.wantOwner("an owner with a request in flight", r.lockOwner("busy"), busy)
}

// TestOwner40Limit checks that open-owners alone can reach the limit of twice MaxHoldings.
func TestOwner40Limit(t *testing.T) {
	r := newOpenRig(t, rigV40)
	for i := range 2 * r.m.cfg.MaxHoldings {
		r.openOwner(strconv.Itoa(i))
	}
	_, st := r.m.LockOwner(r.c, []byte("p"), 0)
	rigWant(r, "a further owner", st, proto.ErrResource)
}

// TestOwner40SweepCancelsOpen leaves an open unconfirmed. It must be reported once more than a lease time has passed since its
// owner's last request, but not while a request uses the owner, nor after the client has expired.
func TestOwner40SweepCancelsOpen(t *testing.T) {
	r := newOpenRig(t, rigV40)
	r.loseVolume()
	sid, o := r.openUnconfirmed("o")
	due := 3*second + r.m.cfg.Lease
	_, st := r.m.OpenOwner(r.c, []byte("o"), 3*second)
	r.ok("OpenOwner", st)
	rigWant(r, "the stray opens during a request", len(r.m.SweepOwners(due+1)), 0)
	o.Leave()
	rigWant(r, "the stray opens within a lease time", len(r.m.SweepOwners(due)), 0)
	rigWant(r, "the stray opens after a lease time", r.m.SweepOwners(due+1), []Unconfirmed{{o, sid, r.file}})
	o.Leave()
	r.expire()
	rigWant(r, "the stray opens of an expired client", len(r.m.sweep(r.c, due+1)), 0)
}

// TestOwner40SweepDropsIdleOwners sets up owners with and without state after a takeover. Only those without state must be
// dropped, with the stateid of their last CLOSE, and only after more than two lease times.
func TestOwner40SweepDropsIdleOwners(t *testing.T) {
	r := loadedOpenRig(t, rigV40)
	r.m.cfg.MaxHoldings = 20
	x := r.c.v40()
	closes := func(o *Owner, sid Stateid) {
		r.close(sid)
		o.Closed(sid)
	}
	r.openOwner("opens")
	r.lockOwner("locks")
	r.lockOwner("idle locker")
	r.lock(r.open("opens", modeR, 0), "locks", span{0, 9})
	r.ownerOf(r.revive("nameless"))
	r.openOwner(twinOwnerA)
	closes(r.openOwner(twinOwnerB), r.open(twinOwnerB, modeR, 0))
	sid := r.revive("nameless, closed")
	closes(r.ownerOf(sid), sid)
	want := func(now cluster.Time, openers, lockers []string, orphans, closed int) {
		t.Helper()
		r.m.SweepOwners(now)
		slices.Sort(openers)
		rigWant(r, "the open-owners", slices.Sorted(maps.Keys(x.opens)), openers)
		rigWant(r, "the lock-owners", slices.Sorted(maps.Keys(x.locks)), lockers)
		rigWant(r, "the owners by hash", len(x.orphans), orphans)
		rigWant(r, "the closed stateids", len(x.closed), closed)
	}
	want(2*r.m.cfg.Lease, []string{"opens", twinOwnerA, twinOwnerB}, []string{"idle locker", "locks"}, 4, 2)
	want(2*r.m.cfg.Lease+1, []string{"opens"}, []string{"locks"}, 2, 0)
}
