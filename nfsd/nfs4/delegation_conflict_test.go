package nfs4

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A conflictCase is something that delegations are in the way of.
type conflictCase struct {
	op  proto.Op
	dir bool // the current file handle is the directory
	ops func(s *sess, root, fh []byte) []op
}

// changingCases are the ways to change a file, or to keep others from reading it.
func changingCases() map[string]conflictCase {
	const read, write = proto.ShareAccessRead, proto.ShareAccessWrite
	return map[string]conflictCase{
		"open to write": {proto.OpOpen, true, func(s *sess, _, _ []byte) []op {
			return []op{openOp(s.clientID, openHow{owner: "o", access: write, name: "f"})}
		}},
		"open to write by handle": {proto.OpOpen, false, func(s *sess, _, _ []byte) []op {
			return []op{openOp(s.clientID, openHow{owner: "o", access: write, claim: proto.ClaimFH})}
		}},
		"open that denies reading": {proto.OpOpen, true, func(s *sess, _, _ []byte) []op {
			return []op{openOp(s.clientID, openHow{owner: "o", access: read, deny: proto.ShareDenyRead, name: "f"})}
		}},
		"open that creates": {proto.OpOpen, true, func(s *sess, _, _ []byte) []op {
			return []op{openOp(s.clientID, openHow{owner: "o", access: write, create: true, name: "f"})}
		}},
		"open that truncates": {proto.OpOpen, true, func(s *sess, _, _ []byte) []op {
			return []op{openOp(s.clientID, openHow{owner: "o", access: read, create: true, truncate: true, name: "f"})}
		}},
		"write without an open": {proto.OpWrite, false, func(*sess, []byte, []byte) []op {
			return []op{writeOp(state.Anonymous, 0, proto.FileSync, []byte("x"))}
		}},
		"mode": {proto.OpSetattr, false, func(*sess, []byte, []byte) []op { return []op{setMode(0o600)} }},
		"size": {proto.OpSetattr, false, func(*sess, []byte, []byte) []op { return []op{setSize(state.Anonymous, 1)} }},
		"remove": {proto.OpRemove, true, func(*sess, []byte, []byte) []op {
			return []op{named(proto.OpRemove, "f")}
		}},
		"rename": {proto.OpRename, true, func(*sess, []byte, []byte) []op {
			return []op{simple(proto.OpSavefh), named(proto.OpRename, "f", "g")}
		}},
		"replace": {proto.OpRename, true, func(*sess, []byte, []byte) []op {
			return []op{simple(proto.OpSavefh), named(proto.OpRename, "e", "f")}
		}},
		"link": {proto.OpLink, false, func(_ *sess, root, _ []byte) []op {
			return []op{simple(proto.OpSavefh), putfh(root), named(proto.OpLink, "g")}
		}},
		"hole": {proto.OpDeallocate, false, func(*sess, []byte, []byte) []op {
			return []op{stateidOp(proto.OpDeallocate, nil, state.Anonymous, func(e *xdr.Encoder) { e.Uint64(0); e.Uint64(1) })}
		}},
		"attribute": {proto.OpSetxattr, false, func(*sess, []byte, []byte) []op {
			return []op{func(e *xdr.Encoder) {
				e.Uint32(uint32(proto.OpSetxattr))
				e.Uint32(0)
				e.String("x")
				e.String("y")
			}}
		}},
	}
}

// Each way to change a file, or to keep others from reading it, by another client: while
// the delegation is not returned it is put off, and its holder is told; then it is done.
func TestDelegationConflicts(t *testing.T) {
	for name, c := range changingCases() {
		bubble.Run(t, name, func(t *testing.T) {
			r, s, cb, root, fh := delegRig(t, nil)
			b, _ := r.another("b")
			e, _ := b.openFor(root, openHow{create: true, name: "e", access: proto.ShareAccessWrite})
			_ = e
			sid := s.mustDelegate(root, "f", fh)
			at := fh
			if c.dir {
				at = root
			}
			do := func() proto.Status { return b.do(append([]op{putfh(at)}, c.ops(b, root, fh)...)...).status }
			s.contested(cb, sid, fh, do, func() { s.do(putfh(fh), readOp(sid, 0, 10)).is(proto.OK) })
			// It is contended for: not at once again.
			if d, st := s.openFor(root, openHow{name: "f", access: proto.ShareAccessRead}); st == proto.OK && d.kind == proto.OpenDelegateRead {
				t.Fatal("delegated again at once")
			}
		})
	}
}

// What another client reads is in nobody's way.
func TestDelegationsShared(t *testing.T) { bubble.Test(t, testDelegationsShared) }

func testDelegationsShared(t *testing.T) {
	r, s, cb, root, fh := delegRig(t, nil)
	b, _ := r.another("b")
	mine, its := s.mustDelegate(root, "f", fh), b.mustDelegate(root, "f", fh)
	if mine == its {
		t.Fatal("two delegations of one name")
	}
	b.do(putfh(fh), readOp(state.Anonymous, 0, 10), getattr(proto.AttrSize)).is(proto.OK)
	if st, _ := b.one(fh, proto.OpRead, readOp(mine, 0, 10)); st != proto.ErrBadStateid {
		t.Fatal("another client's:", st)
	}
	if st, _ := b.one(fh, proto.OpWrite, writeOp(its, 0, 2, []byte("x"))); st != proto.ErrOpenmode {
		t.Fatal("writing by a delegation to read:", st)
	}
	synctest.Wait()
	if cb.executed() > 0 {
		t.Fatal("recalled")
	}
	s.do(putfh(fh), delegreturnOp(mine)).is(proto.OK)
	if st, _ := s.one(fh, proto.OpDelegreturn, delegreturnOp(mine)); st != proto.ErrBadStateid {
		t.Fatal("returned twice:", st)
	}
}

// A change through another front-end recalls it when it is applied here: relaxed files
// are changed without waiting for that.
func TestDelegationRecalledFromElsewhere(t *testing.T) {
	bubble.Test(t, testDelegationRecalledFromElsewhere)
}

func testDelegationRecalledFromElsewhere(t *testing.T) {
	r, s, cb, root, fh := delegRig(t, nil)
	elsewhere := newRig(t, func(c *Config) {
		delegates(c)
		c.FS, c.Identity, c.Epoch, c.ServerOwner = r.p.fs, 2, 1, "other"
	})
	b := elsewhere.newSession("b")
	for name, o := range map[string]op{
		"mode":          setMode(0o640),
		"write":         writeOp(state.Anonymous, 0, proto.FileSync, []byte("x")),
		"open to write": openOp(b.clientID, openHow{owner: "o", access: proto.ShareAccessWrite, claim: proto.ClaimFH}),
	} {
		sid := s.mustDelegate(root, "f", fh)
		b.do(putfh(fh), o).is(proto.OK)
		until(t, name, func() bool { return cb.recalled(sid) })
		s.do(putfh(fh), delegreturnOp(sid)).is(proto.OK)
		r.advance(time.Minute)
		elsewhere.advance(time.Minute)
		s.do().is(proto.OK)
		if name == "open to write" {
			if d, _ := s.openFor(root, openHow{name: "f", access: proto.ShareAccessRead}); d.kind != proto.OpenDelegateNone {
				t.Fatal("delegated while another front-end's client may write")
			}
			elsewhere.p.release(t.Context(), elsewhere.p.state.Expire(1<<62))
			b = elsewhere.newSession("b")
		}
	}
}
