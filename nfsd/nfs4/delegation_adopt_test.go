package nfs4

import (
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// delegWorld is a client that answers callbacks, in a world in which files may be
// delegated to write, and has made some that nobody has open.
func delegWorld(t *testing.T, names ...string) (w *world, s *sess, cb *cbClient, root []byte, fhs map[string][]byte) {
	also := func(c *Config) {
		withTimes(c)
		c.Delegate = func(vfs.Volume) bool { return true }
	}
	w = newWorldWith(t, also, delegates)
	cb = &cbClient{slots: map[uint32]uint32{}}
	w.r.callbacks = []oncrpc.Program{cb.program()}
	s = w.r.newSession("a")
	root, fhs = s.root(), map[string][]byte{}
	for _, name := range names {
		o := s.mustOpen(root, openHow{create: true, name: name})
		s.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
		fhs[name] = o.fh
	}
	return w, s, cb, root, fhs
}

// ends sends a request and fails unless it ends with the status.
func (s *sess) ends(want proto.Status, ops ...op) {
	s.t.Helper()
	if rep := s.wait(s.start(ops...)); rep.status != want {
		s.t.Fatalf("%v, want %v", rep.status, want)
	}
}

// The front-end that takes over goes on with what was delegated to write: its holder
// writes back what it has, by the stateid of before, and others wait for that, as if
// nothing had happened. What was delegated to read has ended.
func TestWriteDelegationTakeover(t *testing.T) { bubble.Test(t, testWriteDelegationTakeover) }

func testWriteDelegationTakeover(t *testing.T) {
	w, s, cb, root, fhs := delegWorld(t, "f", "g", "h")
	f, g, h := s.mustWrite(root, "f", fhs["f"]), s.mustWrite(root, "g", fhs["g"]), s.mustDelegate(root, "h", fhs["h"])
	w.takeover(s)
	w.r.run()
	s.compound(bindOp(s.id, proto.CDFCForeOrBoth)).is(proto.OK)
	rep := s.wait(s.start(testStateids(f, g, h)))
	rep.ok(proto.OpSequence).FixedOpaque(16 + 5*4)
	x := rep.ok(proto.OpTestStateid)
	x.Uint32()
	for _, want := range []proto.Status{proto.OK, proto.OK, proto.ErrDelegRevoked} {
		if got := proto.Status(x.Uint32()); got != want {
			t.Fatalf("TEST_STATEID: %v, want %v", got, want)
		}
	}
	s.ends(proto.OK, putfh(fhs["f"]), writeOp(f, 0, proto.Unstable, []byte("dirty")))

	e := newRig(t, func(c *Config) {
		delegates(c)
		c.FS, c.Identity, c.Epoch, c.ServerOwner = w.fs, 2, 1, "other"
	})
	e.run()
	b := e.newSession("b")
	for name, sid := range map[string]state.Stateid{"f": f, "g": g} {
		look := func() proto.Status {
			_, st := b.openFor(root, openHow{name: name, access: proto.ShareAccessRead})
			return st
		}
		if st := look(); st != proto.ErrDelay {
			t.Fatalf("%v while it is delegated through whoever was before", st)
		}
		until(t, "recalled by who is now", func() bool { return cb.recalled(sid) })
		s.ends(proto.OK, putfh(fhs[name]), claimCur(s.clientID, "c", proto.ShareAccessBoth, sid, ""))
		s.ends(proto.OK, putfh(fhs[name]), writeOp(sid, 5, proto.FileSync, []byte("back")))
		s.ends(proto.OK, putfh(fhs[name]), delegreturnOp(sid))
		if st := look(); st != proto.OK {
			t.Fatal(st)
		}
	}
	st, x := b.one(fhs["f"], proto.OpRead, readOp(state.Anonymous, 0, 20))
	if st != proto.OK || !x.Bool() || string(x.Opaque(20)) != "dirtyback" {
		t.Fatal("what was written back is not there:", st)
	}
	s.ends(proto.ErrDelegRevoked, putfh(fhs["f"]), writeOp(f, 0, proto.FileSync, []byte("late")))
}

// Until the new front-end has read which there are, their holders are asked to wait.
func TestWriteDelegationNotYetAdopted(t *testing.T) { bubble.Test(t, testWriteDelegationNotYetAdopted) }

func testWriteDelegationNotYetAdopted(t *testing.T) {
	w, s, _, root, fhs := delegWorld(t, "f")
	fh := fhs["f"]
	sid := s.mustWrite(root, "f", fh)
	away := &awayFS{FS: w.fs}
	away.away.Store(true)
	w.fs = away
	w.takeover(s)
	s.ends(proto.ErrDelay, putfh(fh), writeOp(sid, 0, proto.FileSync, []byte("x")))
	s.ends(proto.ErrDelay, testStateids(sid))
	s.ends(proto.ErrDelay, putfh(fh), delegreturnOp(sid))
	away.away.Store(false)
	w.r.p.Tick(t.Context(), w.r.p.cfg.Now())
	s.ends(proto.OK, putfh(fh), writeOp(sid, 0, proto.FileSync, []byte("x")))
	s.ends(proto.OK, putfh(fh), delegreturnOp(sid))
}

// An awayFS does not know, while it is away, what clients hold.
type awayFS struct {
	vfs.FS
	away atomic.Bool
}

func (f *awayFS) ClientStates(r *vfs.Request, client uint64, fn func(vfs.File, vfs.State) bool) error {
	if f.away.Load() {
		return cluster.EAGAIN
	}
	return f.FS.ClientStates(r, client, fn)
}

// An OPEN that was executed, and not answered, before a take-over is answered with the
// delegation that it was granted.
func TestWriteDelegationAgain(t *testing.T) { bubble.Test(t, testWriteDelegationAgain) }

func testWriteDelegationAgain(t *testing.T) {
	w, s, _, root, _ := delegWorld(t, "f")
	open := openOp(s.clientID, openHow{owner: "o", name: "f", access: proto.ShareAccessBoth})
	ask := func() delegated {
		t.Helper()
		rep := s.compound(s.sequence(2, 1), putfh(root), open)
		rep.ok(proto.OpSequence).FixedOpaque(16 + 5*4)
		rep.ok(proto.OpPutfh)
		return s.opened(rep.ok(proto.OpOpen))
	}
	first := ask()
	if first.kind != proto.OpenDelegateWrite {
		t.Fatal(first)
	}
	w.takeover(s)
	if again := ask(); again.kind != first.kind || again.sid != first.sid {
		t.Fatalf("%+v, then %+v", first, again)
	}
}

// TestFirstRequestAfterTakeoverWaitsForDelegation sends the first requests of two sessions after a
// failover, while a third client has a write delegation. Either could be a retransmission. The new one
// must wait for the delegation, and the one that has executed must get its result.
func TestFirstRequestAfterTakeoverWaitsForDelegation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, holder, _, root, _ := delegWorld(t, "f")
		reader, remover := w.r.newSession("reader"), w.r.newSession("remover")
		remove := []op{putfh(root), named(proto.OpRemove, "f")}
		remover.do(remove...).is(proto.OK)
		d, _ := holder.createFor(root, "f", proto.ShareAccessWrite)
		if d.kind != proto.OpenDelegateWrite {
			t.Fatalf("got %+v, want a write delegation", d)
		}
		w.takeover(holder, reader, remover)
		reader.ends(proto.ErrDelay, putfh(root), openOp(reader.clientID, openHow{owner: "o", name: "f", access: proto.ShareAccessRead}))
		remover.again(remove...).is(proto.OK)
		reader.ends(proto.OK, putfh(root), named(proto.OpLookup, "f"))
	})
}

// TestReusedXIDAfterTakeoverWaitsForDelegation sends a new NFSv4.0 request after a failover, with the XID of
// a different request that has executed. It is no retransmission, so it must wait for a write delegation.
func TestReusedXIDAfterTakeoverWaitsForDelegation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, holder, _, root, _ := delegWorld(t, "f")
		const xid = 99
		remove := []op{putfh(root), named(proto.OpRemove, "f")}
		before, port := w.r.dialPort(0)
		before.wait(before.call40(xid, remove...)).is(proto.OK)
		before.c.Close()
		d, _ := holder.createFor(root, "f", proto.ShareAccessWrite)
		if d.kind != proto.OpenDelegateWrite {
			t.Fatalf("got %+v, want a write delegation", d)
		}
		w.takeover(holder)
		other, _ := w.r.dialPort(port + 100)
		other.wait(other.call40(xid, remove...)).is(proto.ErrDelay) // another port is another client
		again, _ := w.r.dialPort(port)
		again.wait(again.call40(xid, remove...)).is(proto.OK)
		again.do40(putfh(root), named(proto.OpLookup, "f")).is(proto.OK)
	})
}
