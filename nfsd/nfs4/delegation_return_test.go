package nfs4

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Trap 26: whatever a holder does, by itself or because it is told to, is not put off by its own
// delegation, also while another client waits for that.
func TestTrap26HolderNeverWaits(t *testing.T) {
	for name, contended := range map[string]bool{"quiet": false, "recalled": true} {
		bubble.Run(t, name, func(t *testing.T) {
			r, s, cb, root, fh := delegRig(t, nil)
			b, _ := r.another("b")
			sid := s.mustDelegate(root, "f", fh)
			if contended {
				// It never returns it here, and b goes on asking.
				stop := make(chan struct{})
				done := make(chan struct{})
				go func() {
					defer close(done)
					for {
						select {
						case <-stop:
							return
						default:
							b.wait(b.start(putfh(fh), writeOp(state.Anonymous, 0, proto.FileSync, []byte("b"))))
						}
					}
				}()
				defer func() { close(stop); <-done }()
				until(t, "told", func() bool { return cb.recalled(sid) })
			}
			s.do(putfh(fh), simple(proto.OpSavefh), putfh(root), named(proto.OpLink, "f2")).is(proto.OK)
			w, st := s.openFor(root, openHow{owner: "w", name: "f", access: proto.ShareAccessBoth})
			if st != proto.OK {
				t.Fatal("own open to write:", st)
			}
			for what, ops := range map[string][]op{
				"WRITE":         {putfh(fh), writeOp(w.open, 0, proto.FileSync, []byte("mine"))},
				"anonymous":     {putfh(fh), writeOp(state.Anonymous, 0, proto.FileSync, []byte("mine"))},
				"SETATTR":       {putfh(fh), setMode(0o600)},
				"truncate":      {putfh(fh), setSize(w.open, 3)},
				"READ":          {putfh(fh), readOp(sid, 0, 10)},
				"claim":         {putfh(fh), claimCur(s.clientID, "c", proto.ShareAccessRead, sid, "")},
				"claim by name": {putfh(root), claimCur(s.clientID, "n", proto.ShareAccessRead, sid, "f")},
				"LINK":          {putfh(fh), simple(proto.OpSavefh), putfh(root), named(proto.OpLink, "g")},
				"RENAME":        {putfh(root), simple(proto.OpSavefh), named(proto.OpRename, "f2", "f3")},
			} {
				if st := s.do(ops...).status; st != proto.OK {
					t.Errorf("%s: %v", what, st)
				}
			}
			if st := s.do(putfh(fh), delegreturnOp(sid)).status; st != proto.OK {
				t.Fatal("DELEGRETURN:", st)
			}
		})
	}
}

// A holder's second mount opens the file. The first mount must return a delegation that conflicts,
// or it would keep its cached data and its local locks.
func TestOwnOpenRecalls(t *testing.T) {
	for name, delegate := range map[string]func(*sess, []byte, string, []byte) state.Stateid{
		"read": (*sess).mustDelegate, "write": (*sess).mustWrite,
	} {
		bubble.Run(t, name, func(t *testing.T) {
			_, s, cb, root, fh := delegRig(t, writes)
			sid := delegate(s, root, "f", fh)
			for _, access := range []uint32{proto.ShareAccessRead, proto.ShareAccessWrite} {
				_, st := s.openFor(root, openHow{owner: "second", name: "f", access: access})
				if st != proto.OK || cb.recalled(sid) != (access == proto.ShareAccessWrite || name == "write") {
					t.Errorf("access %d: got %v, and a recall: %v", access, st, cb.recalled(sid))
				}
			}
		})
	}
}

// A file that a client's second mount has open is not delegated to the first for writing.
func TestOwnOpenPreventsWriteDelegation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, s, _, root, _ := delegRig(t, writes)
		s.mustOpen(root, openHow{owner: "second", name: "f", access: proto.ShareAccessBoth | proto.ShareAccessWantNoDeleg})
		d, st := s.openFor(root, openHow{name: "f", access: proto.ShareAccessBoth})
		if st != proto.OK || d.kind != proto.OpenDelegateNone {
			t.Errorf("got %v and %+v, want no delegation", st, d)
		}
	})
}

// A holder's change recalls its write delegation if a second mount can have sent it. Except to
// replace the file, that needs its handle, which only the creator has at first.
func TestOwnChangeRecallsIfAnotherCacheCanExist(t *testing.T) {
	for _, how := range []string{"created", "looked up", "listed", "opened"} {
		for _, change := range []string{"chmod", "truncate", "link", "remove", "rename", "replace"} {
			bubble.Run(t, how+"/"+change, func(t *testing.T) {
				_, s, cb, root, fh := delegRig(t, writes)
				name, other := "new", "f"
				d, created := s.createFor(root, name, xorWrite)
				sid := d.sid
				switch how {
				case "looked up":
					s.ends(proto.OK, putfh(root), named(proto.OpLookup, name), simple(proto.OpGetfh))
				case "listed":
					s.ends(proto.OK, putfh(root), readdirOp(0, 4096, proto.AttrFilehandle))
				}
				if how == "opened" {
					name, other = other, name
					sid = s.mustWrite(root, name, fh)
				} else {
					fh = created
				}
				s.ends(proto.OK, putfh(fh), setSize(sid, 1))
				if cb.recalled(sid) {
					t.Fatal("a change under the delegation has recalled it")
				}
				s.ends(proto.OK, map[string][]op{
					"chmod":    {putfh(fh), setMode(0o600)},
					"truncate": {putfh(fh), setSize(state.Anonymous, 2)},
					"link":     {putfh(fh), simple(proto.OpSavefh), putfh(root), named(proto.OpLink, "g")},
					"remove":   {putfh(root), named(proto.OpRemove, name)},
					"rename":   {putfh(root), simple(proto.OpSavefh), named(proto.OpRename, name, "g")},
					"replace":  {putfh(root), simple(proto.OpSavefh), named(proto.OpRename, other, name)},
				}[change]...)
				if got, want := cb.recalled(sid), how != "created" || change == "replace"; got != want {
					t.Errorf("got a recall: %v, want %v", got, want)
				}
			})
		}
	}
}

// A holder that is told opens what it has opened by itself, takes its locks, and returns
// the delegation; whoever waits goes on then, and respects that.
func TestDelegationReturned(t *testing.T) { bubble.Test(t, testDelegationReturned) }

func testDelegationReturned(t *testing.T) {
	r, s, cb, root, fh := delegRig(t, nil)
	b, _ := r.another("b")
	sid := s.mustDelegate(root, "f", fh)
	waits := b.start(putfh(root), openOp(b.clientID, openHow{owner: "o", access: proto.ShareAccessWrite, deny: proto.ShareDenyRead, name: "f"}))
	until(t, "told", func() bool { return cb.recalled(sid) })
	for st, o := range map[proto.Status]op{
		proto.ErrOpenmode:   claimCur(s.clientID, "c", proto.ShareAccessBoth, sid, ""),
		proto.ErrBadStateid: claimCur(s.clientID, "c", proto.ShareAccessRead, state.Stateid{Seq: 1, Other: vfs.StateID{0x51}}, ""),
		proto.ErrNotsupp:    openOp(s.clientID, openHow{owner: "c", access: proto.ShareAccessRead, claim: proto.ClaimDelegPrevFH}),
	} {
		if got, _ := s.one(fh, proto.OpOpen, o); got != st {
			t.Fatalf("%v, want %v", got, st)
		}
	}
	st, x := s.one(fh, proto.OpOpen, claimCur(s.clientID, "c", proto.ShareAccessRead, sid, ""))
	if st != proto.OK {
		t.Fatal(st)
	}
	o := s.opened(x)
	if o.kind != proto.OpenDelegateNone {
		t.Fatal("a delegation for what is to be returned")
	}
	s.do(putfh(fh), lockOp(s, o.open, proto.ReadLt)).is(proto.OK)
	s.do(putfh(fh), delegreturnOp(sid)).is(proto.OK)
	if st := b.wait(waits).status; st != proto.ErrShareDenied && st != proto.ErrDelay {
		t.Fatalf("%v: it denies what s has open", st)
	}
	w := b.mustOpen(root, openHow{name: "f"})
	if st, _ := b.one(fh, proto.OpLock, lockOp(b, w.sid, proto.WriteLt)); st != proto.ErrDenied {
		t.Fatalf("%v: s has a lock", st)
	}
}

// lockOp locks the whole file for a new lock-owner.
func lockOp(s *sess, open state.Stateid, kind uint32) op {
	return func(e *xdr.Encoder) {
		e.Uint32(uint32(proto.OpLock))
		e.Uint32(kind)
		e.Bool(false)
		e.Uint64(0)
		e.Uint64(^uint64(0))
		e.Bool(true)
		e.Uint32(0)
		open.Encode(e)
		e.Uint32(0)
		e.Uint64(s.clientID)
		e.String("locker")
	}
}
