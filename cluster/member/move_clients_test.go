package member

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/tools/loopback"
)

// TestMigrantNeedsLease moves a volume under a lock. The lock must stay while its holder has a lease
// in either pool, and go after the last one has ended, both on a conflict and without one.
func TestMigrantNeedsLease(t *testing.T) { simulate(t, testMigrantNeedsLease) }

func testMigrantNeedsLease(t *testing.T) {
	migrant := volume.MigrantID(1)
	start := func(id cluster.NodeID, pool string) *testNode {
		oneClient := func(c *Config) { c.MigrantOf = func(cluster.ClientRecord) uint64 { return migrant } }
		return startNode(t, id, t.TempDir(), loopback.Any(), inPool(pool), oneClient)
	}
	a, b, ctx := start("n1", "a"), start("n2", "b"), within(t, 10*time.Minute)
	nodes := []*testNode{a, b}
	form(t, oneCopy, nodes...)
	var lapsed atomic.Bool
	endLease := func(n *testNode, client uint64) error {
		r, _ := n.Registry()
		own, _ := r.OwnIdentity(n.Self())
		return n.ClientStore(own.ID, own.Epoch).Delete(ctx, client)
	}
	lease := func(n *testNode) uint64 {
		client := clientOf(t, n)
		r, _ := n.Registry()
		own, _ := r.OwnIdentity(n.Self())
		succeed(t, n.Takeover(ctx, own))
		return client
	}
	for _, n := range nodes {
		attach(t, n)
		defer n.OnExpire(func(_ context.Context, client uint64) bool { return lapsed.Load() && endLease(n, client) == nil })()
	}

	old := lease(a)
	ino := lockFor(t, ctx, a.open(t, 1), "n1", "f", old)
	succeed(t, a.MoveVolume(ctx, 1, "b", false))
	awaitReplicas(t, nodes, 1, b)
	stays := func(why string) {
		t.Helper()
		time.Sleep(2 * sweepEvery)
		if gone, err := b.ExpireClient(ctx, migrant); gone || err != nil || !locked(b.open(t, 1), ino) {
			t.Fatalf("the lock is gone despite %s: %v, %v", why, gone, err)
		}
	}
	stays("a lease in the old pool")
	lease(b)
	succeed(t, endLease(a, old))
	stays("a lease in the new pool")
	lapsed.Store(true)
	if gone, err := b.ExpireClient(ctx, migrant); !gone || err != nil || locked(b.open(t, 1), ino) {
		t.Fatalf("the lock outlasts its leases: %v, %v", gone, err)
	}

	old = lease(b)
	ino = lockFor(t, ctx, b.open(t, 1), "n2", "g", old)
	succeed(t, b.MoveVolume(ctx, 1, "a", false))
	awaitReplicas(t, nodes, 1, a)
	v := a.open(t, 1)
	if !locked(v, ino) {
		t.Fatal("the second move has released the lock")
	}
	succeed(t, endLease(b, old))
	time.Sleep(2 * sweepEvery)
	if locked(v, ino) || len(v.View().Migrants()) > 0 {
		t.Errorf("without a lease, the volume keeps the lock or the migrants %v", v.View().Migrants())
	}
}
