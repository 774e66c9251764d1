package member

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/votes"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

func inPool(pool string) func(*Config) { return func(c *Config) { c.Pool = pool } }

// pooledCluster starts a node for each letter, which names its pool. The first pool has main.
func pooledCluster(t *testing.T, pools string) (nodes []*testNode) {
	t.Helper()
	for i, pool := range pools {
		nodes = append(nodes, startNode(t, cluster.NodeID(fmt.Sprint("n", i+1)), t.TempDir(), loopback.Any(), inPool(string(pool))))
	}
	form(t, oneCopy, nodes...)
	return nodes
}

// awaitReplicas waits until exactly the given nodes have a replica of a volume and are its members,
// and as many of them vote as can.
func awaitReplicas(t *testing.T, all []*testNode, id cluster.VolumeID, want ...*testNode) {
	t.Helper()
	if testtier.Within(time.Minute, func() bool { return isOnlyOn(all, id, want) }) {
		return
	}
	for _, n := range all {
		if n.Node != nil {
			t.Logf("node %s: %s", n.Self(), n.describeReplica(id))
		}
	}
	t.Fatalf("volume %d is on its %d nodes: not within a minute", id, len(want))
}

// isOnlyOn reports whether exactly the nodes in want replicate a volume, and its move has ended.
func isOnlyOn(all []*testNode, id cluster.VolumeID, want []*testNode) bool {
	if slices.ContainsFunc(all, func(n *testNode) bool { return n.Node != nil && n.hasGroup(id) != slices.Contains(want, n) }) {
		return false
	}
	v, err := want[0].Volume(id)
	if err != nil {
		return false
	}
	members, _ := v.Group.Members()
	return len(members) == len(want) && len(votersOf(members)) == votes.Size(len(want)) && v.Record().Move.Phase == registry.MoveNone
}

// describeReplica returns a node's view of a volume's group and move.
func (n *testNode) describeReplica(id cluster.VolumeID) string {
	v, err := n.Volume(id)
	if err != nil {
		return fmt.Sprintf("no open replica (directory exists: %t)", n.hasGroup(id))
	}
	stats, info := v.Group.Stats(), v.Record()
	leader, _ := v.Group.Leader()
	text := fmt.Sprintf("members %+v, leader %q, applied %d of %d, phase %s", stats.Members, leader, v.Group.Applied(), stats.LastLog, info.Move.Phase)
	if info.Move.Phase == registry.MoveNone {
		return text
	}
	reason, _ := n.mover.waiting(v, info)
	return fmt.Sprintf("%s, waiting: %q", text, reason)
}

func (n *testNode) open(t *testing.T, id cluster.VolumeID) *Volume {
	t.Helper()
	v, err := n.Volume(id)
	succeed(t, err)
	return v
}

// clientOf returns the id of a client of a node's own addresses.
func clientOf(t *testing.T, n *testNode) uint64 {
	t.Helper()
	own, err := n.ClaimOwnIdentity(within(t, time.Minute))
	succeed(t, err)
	id := cluster.MakeClientID(own.ID, own.Epoch, 1)
	succeed(t, n.ClientStore(own.ID, own.Epoch).Put(within(t, time.Minute), id, []byte("client"), 0))
	return id
}

// The nodes of a pool keep a volume until its new pool has current replicas, however the records change.
func TestLastReplicasStay(t *testing.T) {
	members := []group.Member{{ID: "old1", Voter: true}, {ID: "old2", Voter: true}, {ID: "old3"}, {ID: "new", Voter: true}}
	s := votes.Group{ID: 1, Leader: "new", Voters: votersOf(members), Nodes: nodes("old1- old2- old3- new")}
	holders := map[cluster.NodeID]bool{"new": true}
	if step := planMembers(s, nil, members, holders, table{}); step.what != "" {
		t.Errorf("without a move, the step is %v", step)
	}
	if s.Arrived = true; planMembers(s, nil, members, holders, table{}) != (memberStep{removeMember, "old3"}) {
		t.Error("a move to a pool of one node does not finish")
	}
	if s.Nodes[3].Current = false; planMembers(s, nil, members, holders, table{}).what == removeMember {
		t.Error("a replica is removed although the new one is not current")
	}
}

func TestPoolAdvice(t *testing.T) {
	node := func(id cluster.NodeID) registry.Node { return registry.Node{ID: id, Roles: registry.AllRoles} }
	pools := []registry.Pool{
		{Name: "a", Nodes: []registry.Node{node("a1"), node("a2"), node("a3")}},
		{Name: "b", Nodes: []registry.Node{node("b1")}, Volumes: []registry.Volume{{}}},
	}
	got := fmt.Sprint(advisePools(pools, []cluster.NodeID{"a1", "a2", "b1"}, []registry.Store{{Node: "a1", Capacity: 8}, {Node: "b1", Capacity: 2}}))
	for _, want := range []string{"pool a has 2 of the 3 voters", "pool a has 80% of the disk", "pool b has 1 of the 3 nodes"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from %s", want, got)
		}
	}
}

func TestPoolsShareOnlyGroupZero(t *testing.T) { simulate(t, testPoolsShareOnlyGroupZero) }

func testPoolsShareOnlyGroupZero(t *testing.T) {
	nodes := pooledCluster(t, "abbb")
	a, b, ctx := nodes[0], nodes[1:], within(t, 10*time.Minute)
	info, err := a.CreateVolume(ctx, "far", oneCopy)
	if err != nil || info.Pool != "b" {
		t.Fatalf("the new volume is %+v: %v", info, err)
	}
	awaitReplicas(t, nodes, 1, a)
	awaitReplicas(t, nodes, info.ID, b...)
	if _, err := a.CreateVolumeIn(ctx, "nowhere", oneCopy, "c"); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("a volume in an unknown pool: %v", err)
	}
	if leader0(t, nodes) != a {
		t.Fatal("the leader of group 0 has the volume")
	}

	for _, n := range nodes {
		attach(t, n)
	}
	_, err = a.AddAddress(ctx, "10.0.0.50/24", "", "")
	fails(t, "an address without a pool", err, "--pool")
	address, err := a.AddAddressIn(ctx, "10.0.0.50/24", "", "n4", "b")
	succeed(t, err)
	eventually(t, "the address is served", func() bool { return a.identity(t, address.ID).Serving })
	fails(t, "a move to another pool", a.MoveAddress(ctx, "10.0.0.50", "n1"), "only within pool b")

	// The leader has the lost node's client released, and the address stays in its pool.
	far := b[0].open(t, info.ID)
	ino := lockFor(t, ctx, far, "n4", "f", clientOf(t, b[2]))
	eventually(t, "the lock is known", func() bool { return locked(far, ino) })
	b[2].cut(t)
	eventually(t, "the lock is released", func() bool { return !locked(far, ino) })
	if i := a.identity(t, address.ID); !i.Serving || i.Node != "n2" && i.Node != "n3" {
		t.Errorf("the address is %+v", i)
	}
	succeed(t, a.RemoveAddress(ctx, "10.0.0.50"))
	_, err = a.DeleteVolume(ctx, info.ID, time.Hour)
	succeed(t, err)
	_, err = a.UndeleteVolume(ctx, info.ID, "")
	succeed(t, err)
	succeed(t, a.RemoveNode(ctx, "n4"))
	eventually(t, "n4 has left every group", func() bool { return a.membership.checkRemoved(ctx, "n4") == nil })
}

func TestChangeOfPool(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes, ctx := pooledCluster(t, "aaaa"), within(t, 10*time.Minute)
		awaitReplicas(t, nodes, 1, nodes...)
		restart := func(i int) {
			old, name := nodes[i], nodes[i].Self()
			old.stop(t)
			nodes[i] = startNode(t, name, old.dir, old.addr, inPool("b"))
		}
		main := nodes[3].open(t, 1)
		ino := lockFor(t, ctx, main, "n1", "f", clientOf(t, nodes[0]))
		restart(0)
		awaitReplicas(t, nodes, 1, nodes[1:]...)
		eventually(t, "the writer and the client of n1 are gone", func() bool { return !locked(main, ino) && main.Machine.Writers()[0].Fenced })

		// The volume needs the three that remain.
		restart(1)
		eventually(t, "health says why n2 stays", func() bool { return nodes[1].Status().Details.Has(problem.WrongPool) })
		time.Sleep(20 * time.Second)
		if pool := nodes[1].Pool(); pool != "a" {
			t.Errorf("n2 is in pool %q", pool)
		}
		awaitReplicas(t, nodes, 1, nodes[1:]...)
	})
}
