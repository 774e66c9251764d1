package member

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/armed"
	"github.com/hawserfs/hawser/internal/problem"
)

// afterLeaderChange returns a cluster whose first node has just passed the leadership of group 0 to
// the second, and serves an address.
func afterLeaderChange(t *testing.T) ([]*testNode, registry.Identity) {
	t.Helper()
	nodes, ctx := votingCluster(t, 3, oneCopy), within(t, time.Minute)
	for _, n := range nodes {
		attach(t, n)
	}
	i, err := nodes[0].AddAddress(ctx, "10.0.0.50/24", "", "n1")
	succeed(t, err)
	eventually(t, "the address is served", func() bool { return nodes[1].identity(t, i.ID).Serving })
	zero, err := nodes[0].groups.group0()
	succeed(t, err)
	succeed(t, zero.group.TransferLeadershipTo(ctx, "n2"))
	eventually(t, "n2 has begun its term", func() bool { return nodes[1].leader.nonce() != 0 })
	return nodes, nodes[1].identity(t, i.ID)
}

// TestDeposedLeaderDecidesNothing lets a former leader go on with its decisions. None may reach its successor's log.
func TestDeposedLeaderDecidesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, i := afterLeaderChange(t)
		old, ctx := nodes[0], within(t, time.Minute)
		r, err := old.RegistryAt(ctx)
		succeed(t, err)
		_, takeLead := old.leader.takeLead(ctx)
		for name, err := range map[string]error{
			"TakeLead":       takeLead,
			"AssignIdentity": old.failover.force(i, "n3", old.leader.nonce()),
			"SetStoreState":  old.membership.setStore(r.Stores()[0].ID, registry.StoreDown),
			"PutStore":       old.membership.updateStore(ctx, "n3", StoreReport{UUID: old.store}),
		} {
			if !errors.Is(err, group.ErrDeposed) {
				t.Errorf("%s: got %v, want ErrDeposed", name, err)
			}
		}
		r, err = old.RegistryAt(ctx)
		succeed(t, err)
		if recorded, _ := r.Lead(); recorded != nodes[1].leader.nonce() {
			t.Error("the successor's nonce was overwritten")
		}
	})
}

// TestOverwrittenNonce forwards a TakeLead, as a deposed leader of an earlier release does. The leader
// must recover without taking the address of its predecessor, which runs, and must fail it over later.
func TestOverwrittenNonce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, i := afterLeaderChange(t)
		time.Sleep(5 * time.Second) // the previous term is now longer ago than TakeoverAfter
		_, err := nodes[0].groups.propose0(within(t, time.Minute), &registry.TakeLead{Nonce: 7})
		succeed(t, err)
		time.Sleep(5 * time.Second)
		if now := nodes[1].identity(t, i.ID); now.Epoch != i.Epoch || !nodes[0].Valid() {
			t.Fatalf("the address of a running node has changed from %+v to %+v", i, now)
		}
		nodes[0].cut(t)
		eventually(t, "the address fails over", func() bool { return nodes[1].identity(t, i.ID).Node != "n1" })
	})
}

// TestDisarmedLeaderIsReported overwrites the nonce faster than the leader can restore it. Every node
// must name the leader until that ends.
func TestDisarmedLeaderIsReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, _ := afterLeaderChange(t)
		reports := func(n *testNode) bool {
			named := func(p problem.Problem) bool { return p.Kind == problem.FailoverDisarmed && p.Subject == "n2" }
			return slices.ContainsFunc(n.Status().Details, named)
		}
		for end := time.Now().Add(armed.Patience + 2*time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
			_, err := nodes[0].groups.propose0(within(t, time.Minute), &registry.TakeLead{Nonce: 7})
			succeed(t, err)
		}
		for _, n := range nodes {
			if !reports(n) {
				t.Errorf("%s reports only %q", n.Self(), n.Status().Problems)
			}
		}
		eventually(t, "the reports end", func() bool { return !slices.ContainsFunc(nodes, reports) })
	})
}
