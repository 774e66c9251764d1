package member

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A migrantRig has the pools a and b with one node each. All their client records belong to one host.
type migrantRig struct {
	t       *testing.T
	ctx     context.Context
	a, b    *testNode
	lapsed  atomic.Bool  // whether a lease ends on request
	unknown atomic.Bool  // whether the records leave it open that the client follows
	decoded atomic.Int64 // counts the records that the nodes have decoded
}

var testMigrant = volume.MigrantID(1)

// migrantTest runs test on a fake clock.
func migrantTest(t *testing.T, test func(*testing.T, *migrantRig)) {
	simulate(t, func(t *testing.T) {
		x := &migrantRig{t: t, ctx: within(t, time.Hour)}
		oneHost := func(c *Config) {
			c.FenceAfter = time.Hour // the clients of a fenced node lose their leases
			c.MigrantOf = func(cluster.ClientRecord) (uint64, bool) {
				x.decoded.Add(1)
				return testMigrant, !x.unknown.Load()
			}
		}
		x.a = startNode(t, "n1", t.TempDir(), loopback.Any(), inPool("a"), oneHost)
		x.b = startNode(t, "n2", t.TempDir(), loopback.Any(), inPool("b"), oneHost)
		form(t, oneCopy, x.a, x.b)
		for _, n := range []*testNode{x.a, x.b} {
			attach(t, n)
			defer n.OnExpire(func(_ context.Context, client uint64) bool { return x.lapsed.Load() && x.endLease(n, client) == nil })()
		}
		test(t, x)
	})
}

func (x *migrantRig) lease(n *testNode) uint64 {
	client := clientOf(x.t, n)
	r, _ := n.Registry()
	own, _ := r.OwnIdentity(n.Self())
	succeed(x.t, n.Takeover(x.ctx, own))
	return client
}

func (x *migrantRig) endLease(n *testNode, client uint64) error {
	r, _ := n.Registry()
	own, _ := r.OwnIdentity(n.Self())
	return n.ClientStore(own.ID, own.Epoch).Delete(x.ctx, client)
}

func (x *migrantRig) move(from, to *testNode) {
	succeed(x.t, from.MoveVolume(x.ctx, 1, to.Pool(), false))
	awaitReplicas(x.t, []*testNode{x.a, x.b}, 1, to)
}

// moveLock locks a new file under a new lease, and moves the volume.
func (x *migrantRig) moveLock(from, to *testNode, name string) (client uint64, _ cluster.Ino) {
	client = x.lease(from)
	ino := lockFor(x.t, x.ctx, from.open(x.t, 1), from.Self(), name, client)
	x.move(from, to)
	return client, ino
}

// TestMigrantNeedsLease moves a volume under a lock. The lock must stay while its holder has a lease
// in either pool, and go after the last one has ended, both on a conflict and without one. Only the
// end of a lease may cause a search of the pool's records.
func TestMigrantNeedsLease(t *testing.T) {
	migrantTest(t, func(t *testing.T, x *migrantRig) {
		a, b := x.a, x.b
		old, ino := x.moveLock(a, b, "f")
		stays := func(why string, searches int64) {
			t.Helper()
			x.decoded.Store(0)
			time.Sleep(2 * sweepEvery)
			if gone, err := b.ExpireClient(x.ctx, testMigrant); gone || err != nil || !locked(b.open(t, 1), ino) {
				t.Fatalf("the lock is gone despite %s: %v, %v", why, gone, err)
			}
			if got := x.decoded.Load(); got > searches {
				t.Errorf("with %s, the pool's record was decoded %d times", why, got)
			}
		}
		stays("a lease in the old pool", 0)
		x.lease(b)
		succeed(t, x.endLease(a, old))
		stays("a lease in the new pool", 1)
		x.lapsed.Store(true)
		if gone, err := b.ExpireClient(x.ctx, testMigrant); !gone || err != nil || locked(b.open(t, 1), ino) {
			t.Fatalf("the lock outlasts its leases: %v, %v", gone, err)
		}

		old, ino = x.moveLock(b, a, "g")
		v := a.open(t, 1)
		if !locked(v, ino) {
			t.Fatal("the second move has released the lock")
		}
		succeed(t, x.endLease(b, old))
		time.Sleep(2 * sweepEvery)
		if locked(v, ino) || len(v.View().Migrants()) > 0 {
			t.Errorf("without a lease, the volume keeps the lock or the migrants %v", v.View().Migrants())
		}
	})
}

// TestSuccessorKeepsMovedLock replaces the id of a lock's holder in the old pool, as a recovery of that pool does. The lock
// must stay while the new id has a lease, and health must name the holder unless it has a lease in the new pool too.
func TestSuccessorKeepsMovedLock(t *testing.T) {
	migrantTest(t, func(t *testing.T, x *migrantRig) {
		a, b := x.a, x.b
		old, ino := x.moveLock(a, b, "f")
		reported := func() bool { return b.Status().Details.Has(problem.MovedLocksStranded) }
		if reported() {
			t.Fatal("the lock is reported while its holder can follow")
		}
		r, _ := a.Registry()
		own, _ := r.OwnIdentity(a.Self())
		succeed(t, a.ClientStore(own.ID, own.Epoch).Put(x.ctx, old+1, []byte("client"), old))
		time.Sleep(2 * sweepEvery)
		if gone, err := b.ExpireClient(x.ctx, testMigrant); gone || err != nil || !locked(b.open(t, 1), ino) {
			t.Fatalf("the lock is gone despite the successor's lease: %v, %v", gone, err)
		}
		if !reported() {
			t.Error("the lock is not reported")
		}
		x.lease(b)
		if reported() {
			t.Error("the lock of a client that may have followed is reported")
		}
		x.lapsed.Store(true)
		if gone, err := b.ExpireClient(x.ctx, testMigrant); !gone || err != nil || locked(b.open(t, 1), ino) {
			t.Fatalf("the lock outlasts its leases: %v, %v", gone, err)
		}
	})
}

// TestMoveAwaitsUnknownClient checks that a lock delays a move until its client is known to follow.
func TestMoveAwaitsUnknownClient(t *testing.T) {
	migrantTest(t, func(t *testing.T, x *migrantRig) {
		x.unknown.Store(true)
		v := x.a.open(t, 1)
		lockFor(t, x.ctx, v, "n1", "f", x.lease(x.a))
		succeed(t, x.a.MoveVolume(x.ctx, 1, "b", false))
		eventually(t, "the move waits for the lock", func() bool { return x.a.mover.obstacle(v, v.Record()) == obstacleLocks+"; one of them is a client" })
		x.unknown.Store(false)
		awaitReplicas(t, []*testNode{x.a, x.b}, 1, x.b)
	})
}

// TestMoveCompletesRelease moves a volume in which the release of a migrant has been interrupted. Its
// client must not be able to claim what is left. The migrant then has no state, and must leave the
// list after its last lease has ended.
func TestMoveCompletesRelease(t *testing.T) {
	testtier.Slow(t)
	migrantTest(t, func(t *testing.T, x *migrantRig) {
		_, ino := x.moveLock(x.a, x.b, "f")
		client := x.lease(x.b)
		v := x.b.open(t, 1)
		entries := v.View().MigrantEntries(testMigrant)
		_, err := propose(x.ctx, v.Group, &volume.ListMigrants{Remove: entries})
		succeed(t, err)
		x.move(x.b, x.a)
		v = x.a.open(t, 1)
		if locked(v, ino) || len(v.View().Migrants()) != 1 {
			t.Fatalf("the migrant still has the lock, or the list is %v", v.View().Migrants())
		}
		succeed(t, x.endLease(x.a, entries[0].Former))
		succeed(t, x.endLease(x.b, client))
		time.Sleep(sweepListEvery + 2*sweepEvery)
		if list := v.View().Migrants(); len(list) > 0 {
			t.Errorf("the volume keeps the migrants %v", list)
		}
	})
}

// TestHealthNamesMovedLocks stops the pool that a volume has left. Health must name the holder of a
// moved lock, but not while the holder has a lease in the new pool.
func TestHealthNamesMovedLocks(t *testing.T) {
	migrantTest(t, func(t *testing.T, x *migrantRig) {
		x.move(x.a, x.b)
		x.moveLock(x.b, x.a, "f") // pool a has the only vote of group 0
		reported := func() bool { return x.a.Status().Details.Has(problem.MovedLocksHeld) }
		if reported() {
			t.Fatal("a lock is reported while the old pool is up")
		}
		x.b.stop(t)
		eventually(t, "the lock is reported", reported)
		if text := strings.Join(x.a.Status().Problems, "\n"); !strings.Contains(text, fmt.Sprintf("%016x", testMigrant)) {
			t.Errorf("the client is not named in %s", text)
		}
		x.lease(x.a)
		time.Sleep(sweepEvery)
		if reported() {
			t.Fatal("the lock of a client that has followed is reported")
		}
		x.lapsed.Store(true)
		if gone, _ := x.a.ExpireClient(x.ctx, testMigrant); gone || !reported() {
			t.Errorf("after the new lease has lapsed, the lock is gone (%v) or not reported", gone)
		}
	})
}
