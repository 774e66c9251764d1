package nfs4

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A take-over ends the delegations, and the client hears of it: what it has cached may be
// old. It can return what it was returning, and gets new ones when it has heard. A client
// that never had one hears nothing.
func TestDelegationTakeover(t *testing.T) { bubble.Test(t, testDelegationTakeover) }

func testDelegationTakeover(t *testing.T) {
	w := newWorldWith(t, func(c *Config) { c.Delegate = func(vfs.Volume) bool { return true } }, delegates)
	cb := &cbClient{slots: map[uint32]uint32{}}
	w.r.callbacks = []oncrpc.Program{cb.program()}
	s, other := w.r.newSession("a"), w.r.newSession("b")
	root := s.root()
	var fhs [][]byte
	for _, name := range []string{"f", "g"} {
		o := s.mustOpen(root, openHow{create: true, name: name})
		s.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
		fhs = append(fhs, o.fh)
	}
	f, g := s.mustDelegate(root, "f", fhs[0]), s.mustDelegate(root, "g", fhs[1])
	w.takeover(s, other)
	if fl := other.flags(); fl&^pathDown != 0 {
		t.Fatalf("flags %#x to who has had none", fl)
	}
	s.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
	rep := s.start(putfh(root), openOp(s.clientID, openHow{owner: "o", name: "f", access: proto.ShareAccessRead}))
	first := s.wait(rep)
	x := first.ok(proto.OpSequence)
	x.FixedOpaque(16 + 4*4)
	if fl := x.Uint32(); fl != proto.Seq4StatusRecallableStateRevoked {
		t.Fatalf("flags %#x", fl)
	}
	first.ok(proto.OpPutfh)
	if d := s.opened(first.ok(proto.OpOpen)); d.kind != proto.OpenDelegateNone {
		t.Fatal("delegated before the client has heard of those that are lost")
	}
	is := func(want proto.Status, ops ...op) {
		t.Helper()
		if rep := s.wait(s.start(ops...)); rep.status != want {
			t.Fatalf("%v, want %v", rep.status, want)
		}
	}
	// While it finds out which, it is not told that files have changed.
	asked := func() bitmap {
		t.Helper()
		rep := s.wait(s.start(putfh(fhs[0]), getattr(proto.AttrChange, proto.AttrSize)))
		rep.ok(proto.OpSequence).FixedOpaque(16 + 5*4)
		rep.ok(proto.OpPutfh)
		got, _ := decodeBitmap(rep.ok(proto.OpGetattr))
		return got
	}
	if got := asked(); got != attrSet(proto.AttrSize) {
		t.Errorf("shown %v", got)
	}
	is(proto.ErrDelegRevoked, putfh(fhs[0]), readOp(f, 0, 10))
	is(proto.OK, freeOp(f))
	// g was being returned.
	is(proto.OK, putfh(fhs[1]), claimCur(s.clientID, "c", proto.ShareAccessRead, g, ""))
	is(proto.ErrBadStateid, putfh(fhs[0]), claimCur(s.clientID, "c", proto.ShareAccessRead, g, ""))
	is(proto.OK, putfh(fhs[1]), delegreturnOp(g))
	if fl := s.flags(); fl != 0 {
		t.Fatalf("flags %#x, for ever", fl)
	}
	s.mustDelegate(root, "f", fhs[0])
	w.r.advance(6 * time.Second)
	if got := asked(); got != attrSet(proto.AttrChange, proto.AttrSize) {
		t.Errorf("shown %v for ever", got)
	}
}
