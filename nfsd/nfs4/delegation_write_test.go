package nfs4

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

func writes(c *Config) { c.DelegateWrite = true }

// mustWrite opens dir/name to read and write and gets a delegation; the open is closed.
func (s *sess) mustWrite(dir []byte, name string, fh []byte) state.Stateid {
	s.t.Helper()
	d, st := s.openFor(dir, openHow{name: name, access: proto.ShareAccessBoth})
	if st != proto.OK || d.kind != proto.OpenDelegateWrite {
		s.t.Fatalf("%v %+v", st, d)
	}
	s.do(putfh(fh), closeOp(d.open)).is(proto.OK)
	return d.sid
}

// states returns the states that are recorded with a file.
func (r *rig) states(fh []byte) []vfs.State {
	r.t.Helper()
	f, err := r.p.fs.ParseHandle(fh)
	if err != nil {
		r.t.Fatal(err)
	}
	states, err := r.p.fs.States(vfs.NewRequest(r.t.Context(), vfs.Cred{}), f)
	if err != nil {
		r.t.Fatal(err)
	}
	return states
}

// recorded returns the delegations to write that are recorded with a file.
func (r *rig) recorded(fh []byte) (all []vfs.State) {
	r.t.Helper()
	for _, s := range r.states(fh) {
		if s.Kind == vfs.StateDelegation {
			all = append(all, s)
		}
	}
	return all
}

// What OPEN to write says of delegations (RFC 8881 §18.16.3, §10.4.1).
func TestWriteDelegationOffer(t *testing.T) {
	const read, write = proto.ShareAccessRead, proto.ShareAccessWrite
	const none, ext, deleg = proto.OpenDelegateNone, proto.OpenDelegateNoneExt, proto.OpenDelegateWrite
	for name, c := range map[string]struct {
		access    uint32
		kind, why uint32
	}{
		"no preference":        {read | write, deleg, 0},
		"write only":           {write, deleg, 0},
		"write wanted":         {read | write | proto.ShareAccessWantWriteDeleg, deleg, 0},
		"any wanted":           {write | proto.ShareAccessWantAnyDeleg, deleg, 0},
		"read wanted":          {read | write | proto.ShareAccessWantReadDeleg, ext, proto.WNDWriteDelegNotSuppFtype},
		"none wanted":          {write | proto.ShareAccessWantNoDeleg, ext, proto.WNDNotWanted},
		"to read":              {read, proto.OpenDelegateRead, 0},
		"to read, write asked": {read | proto.ShareAccessWantWriteDeleg, ext, proto.WNDWriteDelegNotSuppFtype},
		"timestamps, too":      {write | proto.ShareAccessWantWriteDeleg | proto.ShareAccessWantDelegTimestamps, deleg, 0},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			r, s, _, root, fh := delegRig(t, writes)
			d, st := s.openFor(root, openHow{name: "f", access: c.access})
			if st != proto.OK || d.kind != c.kind || d.why != c.why {
				t.Fatalf("%v: type %d, why %d, want %d, %d", st, d.kind, d.why, c.kind, c.why)
			}
			if n := len(r.recorded(fh)); n != map[bool]int{true: 1}[c.kind == deleg] {
				t.Fatalf("%d are recorded", n)
			}
			if c.kind != deleg {
				return
			}
			// It is the only one, and is as good as the open.
			if again, _ := s.openFor(root, openHow{owner: "again", name: "f", access: c.access}); again.kind == deleg {
				t.Error("a second one")
			}
			s.do(putfh(fh), closeOp(d.open)).is(proto.OK)
			s.do(putfh(fh), writeOp(d.sid, 0, proto.Unstable, []byte("CON"))).is(proto.OK)
			st, x := s.one(fh, proto.OpRead, readOp(d.sid, 0, 3))
			if st != proto.OK || !x.Bool() && string(x.Opaque(10)) != "CON" {
				t.Error("READ:", st)
			}
			s.do(putfh(fh), setSize(d.sid, 3)).is(proto.OK)
			s.do(putfh(fh), delegreturnOp(d.sid)).is(proto.OK)
			if len(r.recorded(fh)) != 0 || r.p.state.Delegated() {
				t.Error("something is left of it")
			}
			if st, _ := s.one(fh, proto.OpWrite, writeOp(d.sid, 0, proto.FileSync, []byte("x"))); st != proto.ErrBadStateid {
				t.Error("WRITE by what was returned:", st)
			}
		})
	}
}

// Trap 26, of a delegation to write: all that its holder does goes on while others wait.
func TestWriteDelegationNeverWaits(t *testing.T) { bubble.Test(t, testWriteDelegationNeverWaits) }

func testWriteDelegationNeverWaits(t *testing.T) {
	r, s, cb, root, fh := delegRig(t, writes)
	b, _ := r.another("b")
	sid := s.mustWrite(root, "f", fh)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			default:
				b.wait(b.start(putfh(root), openOp(b.clientID, openHow{owner: "o", access: proto.ShareAccessRead, name: "f"})))
			}
		}
	}()
	defer func() { close(stop); <-done }()
	until(t, "told", func() bool { return cb.recalled(sid) })
	w, st := s.openFor(root, openHow{owner: "w", name: "f", access: proto.ShareAccessBoth})
	if st != proto.OK {
		t.Fatal("own open:", st)
	}
	for _, c := range []struct {
		what string
		ops  []op
	}{
		{"WRITE", []op{putfh(fh), writeOp(sid, 0, proto.Unstable, []byte("mine"))}},
		{"WRITE by an open", []op{putfh(fh), writeOp(w.open, 0, proto.FileSync, []byte("mine"))}},
		{"WRITE without", []op{putfh(fh), writeOp(state.Anonymous, 0, proto.FileSync, []byte("mine"))}},
		{"READ", []op{putfh(fh), readOp(sid, 0, 10)}},
		{"READ without", []op{putfh(fh), readOp(state.Anonymous, 0, 10)}},
		{"SETATTR", []op{putfh(fh), setMode(0o600)}},
		{"truncate", []op{putfh(fh), setSize(sid, 3)}},
		{"GETATTR", []op{putfh(fh), getattr(proto.AttrSize, proto.AttrChange)}},
		{"claim", []op{putfh(fh), claimCur(s.clientID, "c", proto.ShareAccessBoth, sid, "")}},
		{"claim by name", []op{putfh(root), claimCur(s.clientID, "n", proto.ShareAccessWrite, sid, "f")}},
		{"LOCK", []op{putfh(fh), lockOp(s, w.open, proto.WriteLt)}},
		{"LINK", []op{putfh(fh), simple(proto.OpSavefh), putfh(root), named(proto.OpLink, "g")}},
		{"RENAME", []op{putfh(root), simple(proto.OpSavefh), named(proto.OpRename, "g", "h")}},
		{"REMOVE", []op{putfh(root), named(proto.OpRemove, "h")}},
		{"DELEGRETURN", []op{putfh(fh), delegreturnOp(sid)}},
	} {
		if st := s.do(c.ops...).status; st != proto.OK {
			t.Errorf("%s: %v", c.what, st)
		}
	}
}

// What is delegated to write is for who opened it, with what he may: others are asked for
// their own rights.
func TestWriteDelegationIsOneUsers(t *testing.T) { bubble.Test(t, testWriteDelegationIsOneUsers) }

func testWriteDelegationIsOneUsers(t *testing.T) {
	_, s, _, root, fh := delegRig(t, writes)
	s.do(putfh(fh), setMode(0o600)).is(proto.OK)
	d, _ := s.openFor(root, openHow{name: "f", access: proto.ShareAccessWrite})
	if d.kind != proto.OpenDelegateWrite {
		t.Fatal(d)
	}
	cred := s.cred
	s.cred = user(7)
	if st, _ := s.one(fh, proto.OpWrite, writeOp(d.sid, 0, proto.FileSync, []byte("x"))); st != proto.ErrAccess {
		t.Errorf("another user's WRITE: %v", st)
	}
	if st, _ := s.one(fh, proto.OpOpen, claimCur(s.clientID, "c", proto.ShareAccessWrite, d.sid, "")); st != proto.ErrAccess {
		t.Errorf("another user's OPEN: %v", st)
	}
	s.cred = cred
	if st, _ := s.one(fh, proto.OpRead, readOp(d.sid, 0, 5)); st != proto.OK {
		t.Errorf("READ of what was opened to write only, by who may: %v", st)
	}
}

// One that is not returned is revoked, with its record; data that its client writes later is
// refused. Who goes on writing by it gets more time.
func TestWriteDelegationRevoked(t *testing.T) { bubble.Test(t, testWriteDelegationRevoked) }

func testWriteDelegationRevoked(t *testing.T) {
	r, s, cb, root, fh := delegRig(t, writes)
	e := r.elsewhere()
	e.run()
	b := e.newSession("b")
	sid := s.mustWrite(root, "f", fh)
	open := func() proto.Status {
		_, st := b.openFor(root, openHow{name: "f", access: proto.ShareAccessRead})
		return st
	}
	if st := open(); st != proto.ErrDelay {
		t.Fatal(st)
	}
	until(t, "told", func() bool { return cb.recalled(sid) })
	r.advance(9 * time.Second)
	s.do(putfh(fh), writeOp(sid, 0, proto.FileSync, []byte("flushing"))).is(proto.OK)
	r.advance(2 * time.Second)
	r.p.kick.Notify()
	synctest.Wait()
	if st := open(); st != proto.ErrDelay {
		t.Fatalf("%v while it writes back", st)
	}
	s.down = true
	r.advance(6 * time.Second)
	s.wait(s.start()) // its lease goes on
	r.p.kick.Notify()
	until(t, "revoked", func() bool { e.advance(time.Second); return open() == proto.OK })
	if len(r.recorded(fh)) != 0 {
		t.Error("it is recorded still")
	}
	for what, o := range map[string]op{
		"WRITE": writeOp(sid, 0, proto.FileSync, []byte("late")),
		"OPEN":  claimCur(s.clientID, "c", proto.ShareAccessBoth, sid, ""),
	} {
		rep := s.wait(s.start(putfh(fh), o))
		if rep.status != proto.ErrDelegRevoked {
			t.Errorf("%s: %v", what, rep.status)
		}
	}
}

// A file that a client removes while it has it delegated lives on until it is returned.
func TestWriteDelegationKeepsUnlinked(t *testing.T) { bubble.Test(t, testWriteDelegationKeepsUnlinked) }

func testWriteDelegationKeepsUnlinked(t *testing.T) {
	_, s, _, root, fh := delegRig(t, writes)
	sid := s.mustWrite(root, "f", fh)
	s.do(putfh(root), named(proto.OpRemove, "f")).is(proto.OK)
	s.do(putfh(fh), writeOp(sid, 0, proto.FileSync, []byte("x"))).is(proto.OK)
	s.do(putfh(fh), delegreturnOp(sid)).is(proto.OK)
	if st, _ := s.one(fh, proto.OpGetattr, getattr(proto.AttrSize)); st != proto.ErrStale {
		t.Fatalf("%v: it is kept for nobody", st)
	}
}
