package nfs4

import (
	"context"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A strayRig has the front-ends of two pools. All volumes have moved from the one to the other.
type strayRig struct {
	from, to *rig
	root     []byte                        // of a volume
	failure  atomic.Pointer[cluster.Errno] // of the relay, after the request has been executed
}

func newStrayRig(t *testing.T) *strayRig {
	x, fs := new(strayRig), new(switchingFS)
	x.to = newRig(t, func(c *Config) { c.Identity, fs.FS = 2, c.FS })
	target := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{{Number: proto.Program, MinVersion: 4, MaxVersion: 4, Handler: x.to.p}}})
	t.Cleanup(target.Close)
	relay := func(_ context.Context, to cluster.IdentityID, from netip.AddrPort, call []byte) ([]byte, error) {
		if to != 2 {
			return nil, cluster.ENOENT
		}
		reply := target.ServeRelayed(call, netip.AddrPort{}, from)
		if err := x.failure.Load(); err != nil {
			return nil, *err
		}
		return reply, nil
	}
	x.from = newRig(t, func(c *Config) { c.FS, c.Relay = fs, relay })
	x.root = x.to.newSession("finder").root()
	fs.moved.Store(true)
	return x
}

// A client that is following a volume must not get NFS4ERR_MOVED for it again. Other clients must,
// and so must that client's referrals, and later its other mounts.
func TestFollowerIsDelayed(t *testing.T) {
	x := newStrayRig(t)
	follower, other := x.from.newSession("follower"), x.from.newSession("other")
	fh, size, locations := putfh(x.root), getattr(proto.AttrSize), getattr(proto.AttrFSLocations)
	follower.do(putRoot, named(proto.OpLookup, "main"), locations).is(proto.OK)
	follower.do(fh, size).is(proto.ErrMoved)

	follower.do(fh, locations).is(proto.OK)
	follower.do(fh, size).is(proto.ErrDelay)
	follower.do(fh, named(proto.OpLookup, "f")).is(proto.ErrDelay)
	follower.do(putRoot, named(proto.OpLookup, "main"), simple(proto.OpGetfh)).is(proto.ErrMoved)
	other.do(fh, size).is(proto.ErrMoved)

	// The client needs a long time to reach the new pool.
	x.from.advance(3 * followTime)
	x.from.p.Tick(t.Context(), x.from.p.cfg.Now())
	follower.do(fh, size).is(proto.ErrDelay)
	x.from.advance(followTime)
	follower.do(fh, size).is(proto.ErrMoved)

	// The volume has come back, and leaves again.
	follower.do(fh, locations).is(proto.OK)
	watcher{x.from.p}.Unmounted(mustFile(t, x.from, x.root).Volume)
	follower.do(fh, size).is(proto.ErrMoved)
	x.from.p.Tick(t.Context(), x.from.p.cfg.Now())
	if n := len(x.from.p.followers.clients); n != 0 {
		t.Errorf("%d followers remain", n)
	}
}

// A request in the new pool's session is executed there once, although it arrives at the old pool and
// its first reply is lost.
func TestStrayIsRelayed(t *testing.T) {
	x := newStrayRig(t)
	s, old := x.to.newSession("client"), x.from.dial()
	s.mustOpen(x.root, openHow{name: "f", owner: "o", access: proto.ShareAccessBoth, create: true})
	remove := []op{s.sequence(5, 1), putfh(x.root), named(proto.OpRemove, "f")}

	x.failure.Store(new(cluster.EAGAIN))
	if st := old.compound(remove...).next(proto.OpSequence); st != proto.ErrDelay {
		t.Fatalf("SEQUENCE returned %v, want NFS4ERR_DELAY", st)
	}
	x.failure.Store(nil)
	old.compound(remove...).is(proto.OK)
	s.compound(s.sequence(5, 2), putfh(x.root), named(proto.OpRemove, "f")).is(proto.ErrNoent)

	// Nothing else is relayed: a renewal of the lease, or a session of an unknown identity.
	old.compound(s.sequence(5, 3)).is(proto.ErrBadsession)
	s.id[0]++
	old.compound(s.sequence(5, 3), putfh(x.root)).is(proto.ErrBadsession)
}

// A stray is delayed even if its port or address may not use the old session. That admits nothing else.
func TestStrayFromRefusedPort(t *testing.T) {
	for _, oldSession := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			x, fs := &exportRig{exportTree: newExportTree(t), minor: 2}, new(switchingFS)
			configure := func(c *Config) {
				x.configure(c)
				fs.FS, c.FS = c.FS, fs
				c.Relay = func(context.Context, cluster.IdentityID, netip.AddrPort, []byte) ([]byte, error) {
					return nil, cluster.ENOENT
				}
			}
			x.world = &world{t: t, r: newRig(t, configure)}
			root := x.client(1, 700)
			if oldSession {
				x.forgetSource(root)
			}
			x.export("/main *(rw)", "/other *(rw)")
			fs.moved.Store(true)
			root.want(proto.OK, x.unscoped("/main"), getattr(proto.AttrFSLocations))

			root.via(1, 40000).want(proto.ErrDelay, x.unscoped("/main/f"), readByte)
			root.s.seq[0]++
			elsewhere, want := root.via(2, 40000), proto.ErrDelay
			if oldSession {
				want = proto.ErrAccess // the session's id may be guessable
			}
			next := root.s.sequence(0, root.s.seq[0]+1)
			elsewhere.raw(next, x.unscoped("/other/f"), readByte).is(proto.ErrAccess)
			elsewhere.raw(next, x.unscoped("/main/f"), readByte).is(want)
		})
	}
}
