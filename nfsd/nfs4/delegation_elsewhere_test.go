package nfs4

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Who has a file open, or locked, keeps it from being delegated to others to write,
// through whatever front-end; what is open for reading elsewhere is known there only,
// and has the delegation recalled at once.
func TestWriteDelegationRefused(t *testing.T) {
	for name, access := range map[string]uint32{"read": proto.ShareAccessRead, "write": proto.ShareAccessWrite} {
		for where, away := range map[string]bool{"here": false, "elsewhere": true} {
			bubble.Run(t, name+" "+where, func(t *testing.T) {
				r, s, cb, root, fh := delegRig(t, writes)
				var b *sess
				if away {
					e := r.elsewhere()
					e.run()
					b = e.newSession("b")
				} else {
					b, _ = r.another("b")
				}
				// No delegation for b: it is not what this is about.
				o, st := b.openFor(root, openHow{name: "f", access: access | proto.ShareAccessWantNoDeleg})
				if st != proto.OK {
					t.Fatal(st)
				}
				d, st := s.openFor(root, openHow{name: "f", access: proto.ShareAccessBoth})
				if away && access == proto.ShareAccessRead && d.kind == proto.OpenDelegateWrite {
					// The objection from elsewhere came after the answer. If it came
					// before, there was no delegation.
					until(t, "recalled", func() bool { return cb.recalled(d.sid) })
					return
				}
				if st != proto.OK || d.kind != proto.OpenDelegateNone {
					t.Fatalf("%v %+v", st, d)
				}
				b.do(putfh(fh), closeOp(o.open)).is(proto.OK)
				s.do(putfh(fh), closeOp(d.open)).is(proto.OK)
				r.advance(time.Minute)
				s.do().is(proto.OK)
				s.mustWrite(root, "f", fh)
			})
		}
	}
}

// elsewhere is another front-end over the same file system, with an identity of its own.
func (r *rig) elsewhere() *rig {
	return newRig(r.t, func(c *Config) {
		delegates(c)
		writes(c)
		c.FS, c.Identity, c.Epoch, c.ServerOwner = r.p.fs, 2, 1, "other"
	})
}

// readingCases are ways to look at a file that a delegation to write is in the way of: its
// holder may have opened and locked it by itself.
func readingCases() map[string]conflictCase {
	const read = proto.ShareAccessRead
	return map[string]conflictCase{
		"open to read": {proto.OpOpen, true, func(s *sess, _, _ []byte) []op {
			return []op{openOp(s.clientID, openHow{owner: "o", access: read, name: "f"})}
		}},
		"open to read by handle": {proto.OpOpen, false, func(s *sess, _, _ []byte) []op {
			return []op{openOp(s.clientID, openHow{owner: "o", access: read, claim: proto.ClaimFH})}
		}},
		"open to read or create": {proto.OpOpen, true, func(s *sess, _, _ []byte) []op {
			return []op{openOp(s.clientID, openHow{owner: "o", access: read, create: true, name: "f"})}
		}},
		"read without an open": {proto.OpRead, false, func(*sess, []byte, []byte) []op {
			return []op{readOp(state.Anonymous, 0, 10)}
		}},
		"look for a lock": {proto.OpLockt, false, func(s *sess, _, _ []byte) []op {
			return []op{func(e *xdr.Encoder) {
				e.Uint32(uint32(proto.OpLockt))
				e.Uint32(proto.WriteLt)
				e.Uint64(0)
				e.Uint64(1)
				e.Uint64(s.clientID)
				e.String("l")
			}}
		}},
	}
}

// Whatever others do to what is delegated to write, or to look at it, is put off until the
// holder, which is told, has returned it: through the same front-end, and through another
// one, which knows of it from the record only.
func TestWriteDelegationConflicts(t *testing.T) {
	for where, away := range map[string]bool{"here": false, "elsewhere": true} {
		cases := changingCases()
		maps.Copy(cases, readingCases())
		for name, c := range cases {
			bubble.Run(t, name+" "+where, func(t *testing.T) {
				r, s, cb, root, fh := delegRig(t, writes)
				b, _ := r.another("b")
				b.mustOpen(root, openHow{create: true, name: "e"})
				if away {
					e := r.elsewhere()
					e.run()
					b = e.newSession("b")
				}
				sid := s.mustWrite(root, "f", fh)
				at := fh
				if c.dir {
					at = root
				}
				do := func() proto.Status { return b.do(append([]op{putfh(at)}, c.ops(b, root, fh)...)...).status }
				s.contested(cb, sid, fh, do, func() {
					s.do(putfh(fh), writeOp(sid, 0, proto.FileSync, []byte("CONTENT"))).is(proto.OK)
				})
				if d, st := s.openFor(root, openHow{name: "f", access: proto.ShareAccessBoth}); st == proto.OK && d.kind == proto.OpenDelegateWrite {
					t.Fatal("delegated again at once")
				}
			})
		}
	}
}

// An open of before, which may not be known where a file was delegated, gets no lock before
// its holder has said which it has.
func TestWriteDelegationKeepsLocksOut(t *testing.T) { bubble.Test(t, testWriteDelegationKeepsLocksOut) }

func testWriteDelegationKeepsLocksOut(t *testing.T) {
	r, s, cb, root, fh := delegRig(t, writes)
	e := r.elsewhere() // which does not run, and so does not object
	b := e.newSession("b")
	o, _ := b.openFor(root, openHow{name: "f", access: proto.ShareAccessRead | proto.ShareAccessWantNoDeleg})
	sid := s.mustWrite(root, "f", fh)
	if st, _ := b.one(fh, proto.OpLock, lockOp(b, o.open, proto.ReadLt)); st != proto.ErrDelay {
		t.Fatalf("LOCK: %v", st)
	}
	until(t, "the holder is told", func() bool { return cb.recalled(sid) })
	st, x := s.one(fh, proto.OpOpen, claimCur(s.clientID, "c", proto.ShareAccessBoth, sid, ""))
	if st != proto.OK {
		t.Fatal(st)
	}
	s.do(putfh(fh), lockOp(s, s.opened(x).open, proto.WriteLt)).is(proto.OK)
	s.do(putfh(fh), delegreturnOp(sid)).is(proto.OK)
	if st, _ := b.one(fh, proto.OpLock, lockOp(b, o.open, proto.ReadLt)); st != proto.ErrDenied {
		t.Fatalf("LOCK, when the holder has taken its own: %v", st)
	}
}

// A request that may have been executed before a take-over is not put off, but has the
// delegation that is in its way recalled, so that it, or the next one, need not wait for
// ever.
func TestWriteDelegationAskedForAgain(t *testing.T) { bubble.Test(t, testWriteDelegationAskedForAgain) }

func testWriteDelegationAskedForAgain(t *testing.T) {
	w := newWorldWith(t, nil, func(c *Config) { delegates(c); c.Delegate = nil })
	b := w.r.newSession("b")
	root := b.root()
	o := b.mustOpen(root, openHow{create: true, name: "f"})
	b.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
	o = b.mustOpen(root, openHow{access: proto.ShareAccessRead, name: "f"})
	e := newRig(t, func(c *Config) {
		delegates(c)
		writes(c)
		c.FS, c.Identity, c.Epoch, c.ServerOwner = w.fs, 2, 1, "other"
	})
	cb := &cbClient{slots: map[uint32]uint32{}}
	e.callbacks = []oncrpc.Program{cb.program()}
	e.run()
	s := e.newSession("a")
	w.takeover(b)
	sid := s.mustWrite(root, "f", o.fh)
	if rep := b.compound(b.sequence(5, 1), putfh(o.fh), lockOp(b, o.sid, proto.ReadLt)); rep.status != proto.ErrDelay {
		t.Fatalf("LOCK: %v", rep.status) // the file system refuses it
	}
	until(t, "told", func() bool { return cb.recalled(sid) })
}

// What was changed after the client was shown it, and before the delegation was recorded, is
// not delegated: the client would go on to believe what it was shown.
func TestWriteDelegationOfWhatHasChanged(t *testing.T) {
	bubble.Test(t, testWriteDelegationOfWhatHasChanged)
}

func testWriteDelegationOfWhatHasChanged(t *testing.T) {
	r, s, _, root, fh := delegRig(t, func(c *Config) {
		writes(c)
		c.FS = changingFS{c.FS}
	})
	if d, st := s.openFor(root, openHow{name: "f", access: proto.ShareAccessBoth}); st != proto.OK || d.kind != proto.OpenDelegateNone {
		t.Fatalf("%v %+v", st, d)
	}
	if len(r.recorded(fh)) != 0 {
		t.Error("it is recorded")
	}
}

// A changingFS has each file changed by others just before it is delegated.
type changingFS struct{ vfs.FS }

func (f changingFS) PutState(r *vfs.Request, x vfs.File, s vfs.State) error {
	if s.Kind == vfs.StateDelegation {
		if _, err := f.Setattr(vfs.NewRequest(context.Background(), vfs.Cred{}), x, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o640}, false); err != nil {
			return err
		}
	}
	return f.FS.PutState(r, x, s)
}
