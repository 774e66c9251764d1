package nfs4

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A delegation that is not returned within the lease time is revoked, whether its client
// answers, does not answer, or can't be reached: others go on then. The client hears of it
// until it has freed the stateid.
func TestDelegationRevoked(t *testing.T) {
	for name, lose := range map[string]func(s *sess, cb *cbClient){
		"it answers only":     func(*sess, *cbClient) {},
		"it does not answer":  func(_ *sess, cb *cbClient) { cb.mu.Lock(); cb.mute = true; cb.mu.Unlock() },
		"it is busy":          func(_ *sess, cb *cbClient) { cb.mu.Lock(); cb.answer = proto.ErrDelay; cb.mu.Unlock() },
		"it can't be reached": func(s *sess, _ *cbClient) { s.c.Close(); s.wire, s.down = s.r.dial(), true },
	} {
		bubble.Run(t, name, func(t *testing.T) {
			r, s, cb, root, fh := delegRig(t, nil)
			b, _ := r.another("b")
			sid := s.mustDelegate(root, "f", fh)
			lose(s, cb)
			s.down = true
			write := func() proto.Status {
				return b.do(putfh(fh), writeOp(state.Anonymous, 0, proto.FileSync, []byte("x"))).status
			}
			if st := write(); st != proto.ErrDelay {
				t.Fatal(st)
			}
			r.advance(9 * time.Second)
			s.compound(s.sequence(3, 1)).is(proto.OK) // its lease goes on
			if st := write(); st != proto.ErrDelay {
				t.Fatalf("%v within the lease time", st)
			}
			r.advance(2 * time.Second)
			r.p.kick.Notify()
			until(t, "revoked", func() bool { return write() == proto.OK })
			const told = proto.Seq4StatusRecallableStateRevoked
			if f := s.flags() &^ pathDown; f != told {
				t.Fatalf("flags %#x", f)
			}
			s.slot, s.seq[3] = 3, 1
			is := func(want proto.Status, ops ...op) {
				t.Helper()
				if rep := s.wait(s.start(ops...)); rep.status != want {
					t.Fatalf("%v, want %v", rep.status, want)
				}
			}
			is(proto.ErrDelegRevoked, putfh(fh), readOp(sid, 0, 10))
			is(proto.ErrDelegRevoked, putfh(fh), delegreturnOp(sid))
			is(proto.ErrDelegRevoked, putfh(fh), claimCur(s.clientID, "c", proto.ShareAccessRead, sid, ""))
			rep := s.wait(s.start(testStateidOp(sid)))
			rep.ok(proto.OpSequence).FixedOpaque(16 + 5*4)
			if d := rep.ok(proto.OpTestStateid); d.Uint32() != 1 || proto.Status(d.Uint32()) != proto.ErrDelegRevoked {
				t.Fatal("TEST_STATEID")
			}
			is(proto.OK, freeOp(sid))
			if f := s.flags() &^ pathDown; f != 0 {
				t.Fatalf("flags %#x when it has been freed", f)
			}
			is(proto.ErrBadStateid, freeOp(sid))
		})
	}
}

func testStateidOp(sid state.Stateid) op {
	return func(e *xdr.Encoder) {
		e.Uint32(uint32(proto.OpTestStateid))
		e.Uint32(1)
		sid.Encode(e)
	}
}

func freeOp(sid state.Stateid) op { return stateidOp(proto.OpFreeStateid, nil, sid, nil) }

// A client that says, again and again, that it does not have a delegation has none: it is
// not revoked.
func TestDelegationUnknownToClient(t *testing.T) { bubble.Test(t, testDelegationUnknownToClient) }

func testDelegationUnknownToClient(t *testing.T) {
	r, s, cb, root, fh := delegRig(t, nil)
	b, _ := r.another("b")
	s.mustDelegate(root, "f", fh)
	cb.mu.Lock()
	cb.answer = proto.ErrBadhandle
	cb.mu.Unlock()
	until(t, "gone", func() bool {
		r.advance(time.Second)
		r.p.kick.Notify()
		s.do()
		return b.do(putfh(fh), writeOp(state.Anonymous, 0, proto.FileSync, []byte("x"))).status == proto.OK
	})
	if f := s.flags(); f != 0 {
		t.Fatalf("flags %#x", f)
	}
}
