package nfs4

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// mustLock locks ten bytes at off through an open.
func (s *sess) mustLock(o opened, kind uint32, off uint64, owner string) state.Stateid {
	s.t.Helper()
	sid, st := s.lock(o.fh, lockArgs{kind: kind, off: off, len: 10, owner: owner, sid: o.sid})
	if st != proto.OK {
		s.t.Fatal(st)
	}
	return sid
}

// wantNext checks that a stateid directly follows another.
func wantNext(t *testing.T, got, after state.Stateid) {
	t.Helper()
	if got.Other != after.Other || got.Seq != after.Seq+1 {
		t.Fatalf("the stateid is %v after %v", got, after)
	}
}

// An OPEN after a failover or handoff returns the stateid through which the owner has locked the
// file, with the next seqid. Linux would take another stateid for the loss of the open.
func TestOpenContinuesStateid(t *testing.T) {
	read := openHow{owner: "o", name: "f", access: toRead}
	both := openHow{owner: "o", name: "f", access: forBoth}
	create := openHow{owner: "o", name: "f", access: forBoth, create: true}
	for name, k := range map[string]struct {
		before []openHow
		after  openHow
	}{
		"write, then read":      {[]openHow{both}, read},
		"write, then create":    {[]openHow{both, read}, create},
		"create, then read":     {[]openHow{create}, read},
		"create, then create":   {[]openHow{create}, create},
		"read, then read":       {[]openHow{read}, read},
		"read, then create":     {[]openHow{read}, create},
		"read twice, then both": {[]openHow{read, read}, both},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			s := w.r.newSession("a")
			root := s.root()
			s.existing(root, "f")
			var o opened
			for _, how := range k.before {
				o = s.mustOpen(root, how)
			}
			s.mustLock(o, proto.ReadLt, 0, "p")
			for _, move := range []func(){func() { w.takeover(s) }, func() { w.handover(nil, s) }, func() {}, func() { w.takeover(s) }} {
				move()
				was := o.sid
				o = s.mustOpen(root, k.after)
				wantNext(t, o.sid, was)
			}
			s.is(o.fh, s.lockt(proto.WriteLt, 0, 10, "q"), proto.ErrDenied)
			s.is(o.fh, closeOp(o.sid), proto.OK)
			s.is(o.fh, s.lockt(proto.WriteLt, 0, 10, "q"), proto.OK)
			w.nothingLeft(o.fh)
		})
	}
}

// An OPEN whose reply was lost gets the same seqid again, even after another OPEN. The seqid of
// an OPEN_DOWNGRADE is continued too.
func TestRepeatedOpenKeepsSeqid(t *testing.T) {
	w := newWorld(t)
	s := w.r.newSession("a")
	root := s.root()
	s.existing(root, "f")
	how := openHow{owner: "o", name: "f", access: toRead}
	first := s.mustOpen(root, openHow{owner: "o", name: "f", access: forBoth})
	ops := s.lost(putfh(root), openOp(s.clientID, how))
	w.takeover(s)
	s.slot = 1
	third := s.mustOpen(root, how)
	s.slot = 0
	second := state.DecodeStateid(skipTo(seqDone(s.again(ops...)), proto.OpOpen))
	wantNext(t, second, first.sid)
	wantNext(t, third.sid, second)

	w.downgrade(s, &third, toRead, true)
	w.takeover(s)
	wantNext(t, s.mustOpen(root, how).sid, third.sid)
}

// A CLOSE that an OPEN has overtaken does not end the open and its locks on the next front-end.
func TestOvertakenCloseKeepsLock(t *testing.T) {
	for name, access := range map[string]uint32{"same stateid": forBoth, "closed stateid": toRead} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			s := w.r.newSession("a")
			root := s.root()
			s.existing(root, "f")
			old := s.mustOpen(root, openHow{owner: "o", name: "f", access: access})
			ops, want := []op{putfh(old.fh), closeOp(old.sid)}, proto.ErrOldStateid
			if access == toRead {
				s.lost(ops...)
				want = proto.OK
			} else {
				s.seq[0]++
			}
			s.slot = 1
			s.mustLock(s.mustOpen(root, openHow{owner: "o", name: "f", access: forBoth}), proto.WriteLt, 0, "p")
			w.takeover(s)
			s.slot = 0
			s.again(ops...).is(want)
			s.is(old.fh, s.lockt(proto.WriteLt, 0, 10, "q"), proto.ErrDenied)
		})
	}
}

// An NFSv4.0 open keeps its stateid even if it has no record, because Linux gives up all locks of
// a file whose stateid changes, including those that it takes just afterwards.
func TestOpenContinuesStateid40(t *testing.T) {
	for _, access := range []uint32{toRead, forBoth} {
		t.Run(fmt.Sprint("access ", access), func(t *testing.T) {
			w := newWorld(t)
			id := w.r.dial().client40("a", 1, "0.0.0.0.0.0")
			fh, sid := w.r.dial().opened40(id, "o", "f", access, 0)
			for i := range uint32(2) {
				w.takeover()
				a := w.r.dial()
				_, now := a.more40(id, "o", 3+2*i, "f")
				if now.Other != sid.Other {
					t.Fatalf("the stateid is %v after %v", now, sid)
				}
				// A READ that was in flight must not start the client's state recovery.
				if st := a.do40(putfh(fh), readOp(sid, 0, 1)).status; st != proto.OK && st != proto.ErrOldStateid {
					t.Fatal(st)
				}
				sid = now
				a.do40(putfh(fh), lock40(id, sid, 4+2*i, fmt.Sprint("p", i), 0, 10*uint64(i))).is(proto.OK)
			}
			w.r.dial().do40(putfh(fh), close40(7, sid)).is(proto.OK)
			w.nothingLeft(fh)
		})
	}
}

// The first request after a failover can have an old seqid. The current one stays valid.
func TestOldSeqidArrivesFirst(t *testing.T) {
	w := newWorld(t)
	a := w.r.dial()
	id := a.client40("a", 1, "0.0.0.0.0.0")
	fh, old := a.opened40(id, "o", "f", forBoth, 0)
	_, sid := a.more40(id, "o", 3, "f")
	w.takeover()
	a = w.r.dial()
	a.do40(putfh(fh), readOp(old, 0, 1)).is(proto.OK)
	a.do40(putfh(fh), readOp(sid, 0, 1)).is(proto.OK)
	a.do40(putfh(fh), close40(4, sid)).is(proto.OK)
}

// A read-only open without locks gets a new stateid. Until the client has reopened the file, one
// program's CLOSE must not release a lock that another has just taken.
func TestEarlyCloseKeepsLock(t *testing.T) {
	w := newWorld(t)
	s := w.r.newSession("a")
	root := s.root()
	s.existing(root, "f")
	old := s.mustOpen(root, openHow{owner: "o", access: toRead, name: "f"})
	w.takeover(s)
	o := s.mustOpen(root, openHow{owner: "o", access: forBoth, name: "f"})
	s.do(testStateids(old.sid)).is(proto.OK)
	s.mustLock(o, proto.ReadLt, 0, "p")
	s.is(o.fh, closeOp(o.sid), proto.ErrDelay)
	s.is(o.fh, s.lockt(proto.WriteLt, 0, 10, "q"), proto.ErrDenied)
	w.r.clock.Add(int64(10 * time.Second))
	s.is(o.fh, closeOp(o.sid), proto.OK)
	w.nothingLeft(o.fh)
}

// freeAndKeepRecord locks, unlocks and frees a lock state, and stores its record again, as if its
// deletion were still queued. It returns the freed stateid.
func (w *world) freeAndKeepRecord(s *sess, o opened, owner string) vfs.StateID {
	w.t.Helper()
	f, sid := mustFile(w.t, w.r, o.fh), s.mustLock(o, proto.WriteLt, 0, owner)
	states, err := w.fs.States(rootRequest(w.t), f)
	if err != nil {
		w.t.Fatal(err)
	}
	s.is(o.fh, unlockOp(sid, 0, 10), proto.OK)
	s.is(o.fh, freeOp(state.Stateid{Other: sid.Other}), proto.OK)
	i := slices.IndexFunc(states, func(s vfs.State) bool { return s.Other == sid.Other })
	if err := w.fs.PutState(rootRequest(w.t), f, states[i]); err != nil {
		w.t.Fatal(err)
	}
	return sid.Other
}

// Linux reuses the name of a lock-owner at once, so a lock can meet the record of a freed lock
// state with the same owner.
func TestRecordOfFreedLockState(t *testing.T) {
	start := func(t *testing.T) (*world, *sess, opened) {
		w := newWorld(t)
		s := w.r.newSession("a")
		return w, s, s.mustOpen(s.root(), openHow{owner: "o", access: forBoth, name: "f", create: true})
	}
	t.Run("its open is closed", func(t *testing.T) {
		w, s, o := start(t)
		w.freeAndKeepRecord(s, o, "p")
		lk := s.mustLock(s.mustOpen(s.root(), openHow{owner: "other", access: forBoth, name: "f"}), proto.WriteLt, 0, "p")
		w.takeover(s)
		s.is(o.fh, closeOp(o.sid), proto.OK)
		s.is(o.fh, s.lockt(proto.WriteLt, 0, 10, "q"), proto.ErrDenied)
		s.is(o.fh, unlockOp(lk, 0, 10), proto.OK)
		s.is(o.fh, s.lockt(proto.WriteLt, 0, 10, "q"), proto.OK)
	})
	t.Run("it is deleted late", func(t *testing.T) {
		w, s, o := start(t)
		w.takeover(s)
		freed := w.freeAndKeepRecord(s, o, "p")
		lk := s.mustLock(o, proto.WriteLt, 0, "p")
		if err := w.fs.DropState(rootRequest(t), mustFile(t, w.r, o.fh), freed, true); err != nil {
			t.Fatal(err)
		}
		w.takeover(s)
		s.is(o.fh, unlockOp(lk, 0, 10), proto.OK)
	})
	t.Run("it is restored too", func(t *testing.T) {
		for i := range 8 { // stateids are in no order
			w, s, o := start(t)
			w.freeAndKeepRecord(s, o, fmt.Sprint("p", i))
			lk := s.mustLock(o, proto.WriteLt, 0, fmt.Sprint("p", i))
			w.takeover(s)
			d := skipTo(seqDone(s.wait(s.start(putfh(o.fh), unlockOp(lk, 0, 10)))), proto.OpLocku)
			wantNext(t, state.DecodeStateid(d), lk)
			s.is(o.fh, closeOp(o.sid), proto.OK)
			w.nothingLeft(o.fh)
		}
	})
}
