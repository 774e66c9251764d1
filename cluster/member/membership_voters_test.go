package member

import (
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func currentVoters(t *testing.T, n *testNode, id cluster.GroupID) []cluster.NodeID {
	t.Helper()
	members, err := replicaOf(t, n, id).Group.Members()
	succeed(t, err)
	return slices.Sorted(slices.Values(votersOf(members)))
}

func TestShrinkingToTwoNodesLeavesTheFirstAsOnlyVoter(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, ctx := votingCluster(t, 3, threeCopies), within(t, time.Hour)
		succeed(t, nodes[0].RemoveNode(ctx, "n3"))
		eventually(t, "n3 has left", func() bool { return nodes[0].membership.checkRemoved(ctx, "n3") == nil })
		nodes[2].stop(t)
		// The node that loses its vote must first hand over what it leads.
		_ = replicaOf(t, nodes[0], 1).Group.TransferLeadership(within(t, time.Second))
		time.Sleep(replacementWait / 2)
		if voters := currentVoters(t, nodes[0], 1); len(voters) != 2 {
			t.Errorf("got the voters %v while a replacement may still join, want two", voters)
		}
		for id := range cluster.GroupID(2) {
			eventually(t, "only n1 votes", func() bool { return slices.Equal(currentVoters(t, nodes[0], id), []cluster.NodeID{"n1"}) })
		}
		nodes[1].stop(t)
		_, err := propose(within(t, time.Minute), replicaOf(t, nodes[0], 1).Group, &fsm.OpenWriter{Node: "n1", Nonce: 7})
		succeed(t, err)
	})
}

func TestShrinkingToFourNodesLeavesThreeVoters(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes := startCluster(t, 5, threeCopies)
		eventually(t, "five voters", func() bool { return len(currentVoters(t, nodes[0], 0)) == 5 })
		nodes[4].stop(t)
		succeed(t, nodes[0].RemoveNode(within(t, time.Minute), "n5"))
		time.Sleep(replacementWait)
		for id := range cluster.GroupID(2) {
			eventually(t, "three voters", func() bool { return len(currentVoters(t, nodes[0], id)) == 3 })
		}
	})
}
