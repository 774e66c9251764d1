package member

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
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

// voterLostAfter is Config.LostAfter in the clusters of inRacks.
const voterLostAfter = 10 * time.Second

// inRacks puts the nodes n1, n2 and so on into the racks that the letters name.
func inRacks(racks string) func(*Config) {
	return func(c *Config) {
		c.Rack = string(racks[c.Self[1]-'1'])
		c.LostAfter = func() time.Duration { return voterLostAfter }
	}
}

// votingRacks returns the racks of a group's voters, in the order of their names.
func votingRacks(t *testing.T, n *testNode, id cluster.GroupID) string {
	t.Helper()
	r, err := n.Registry()
	succeed(t, err)
	var racks []byte
	for _, voter := range currentVoters(t, n, id) {
		node, _ := r.Node(voter)
		racks = append(racks, node.Rack...)
	}
	return string(racks)
}

// awaitRacks waits until the voters of both groups are in the given racks, and the volume commits.
func awaitRacks(t *testing.T, n *testNode, want string) {
	t.Helper()
	eventually(t, "the voters are in the racks "+want, func() bool { return votingRacks(t, n, 0) == want && votingRacks(t, n, 1) == want })
	_, err := propose(within(t, time.Minute), replicaOf(t, n, 1).Group, &fsm.OpenWriter{Node: n.Self(), Nonce: 7})
	succeed(t, err)
}

// growThirdRack starts three voters in the racks a, a and b, and then a node in rack c that has yet to join.
func growThirdRack(t *testing.T) []*testNode {
	t.Helper()
	nodes := votingCluster(t, 3, oneCopy, inRacks("aabc"))
	return append(nodes, startNode(t, "n4", t.TempDir(), loopback.Any(), inRacks("aabc")))
}

// TestVotesFollowRacks adds a third rack, which must get a vote. The rack must keep it through a short outage,
// a maintenance and a power-down, lose it afterwards, and regain it on its return.
func TestVotesFollowRacks(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		nodes, ctx := growThirdRack(t), within(t, time.Hour)
		n3, n4 := nodes[2], nodes[3]
		succeed(t, n4.Join(ctx, n3.addr))
		awaitRacks(t, n3, "abc")
		commit := func(c fsm.Body) {
			_, err := n3.groups.propose0(ctx, c)
			succeed(t, err)
		}
		keepsVote := func(during string) {
			time.Sleep(voterLostAfter)
			for id := range cluster.GroupID(2) {
				if got := votingRacks(t, n3, id); got != "abc" {
					t.Fatalf("during %s, the voters of group %d are in the racks %s", during, id, got)
				}
			}
		}
		n4.stop(t)
		keepsVote("a short outage")
		commit(&registry.BeginMaintenance{Node: "n4", For: time.Hour})
		keepsVote("a maintenance")
		commit(&registry.BeginMaintenance{For: time.Hour})
		commit(&registry.EndMaintenance{Node: "n4"})
		keepsVote("a power-down")
		commit(&registry.EndMaintenance{})
		awaitRacks(t, n3, "aab")

		n4 = startNode(t, "n4", n4.dir, n4.addr, inRacks("aabc"))
		awaitRacks(t, n3, "abc")
		awaitRacks(t, n4, "abc")
		nodes[0].stop(t)
		nodes[1].stop(t)
		awaitRacks(t, n3, "abc")
	})
}

// TestNextLeaderFinishesMove cuts the leader off between a promotion and its demotion.
func TestNextLeaderFinishesMove(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		nodes, ctx := growThirdRack(t), within(t, time.Hour)
		joined := make(chan error, 1)
		go func() { joined <- nodes[3].Join(ctx, nodes[2].addr) }()
		for votingRacks(t, nodes[2], 0) != "aabc" {
			succeed(t, ctx.Err())
			time.Sleep(time.Millisecond)
		}
		succeed(t, nodes[0].endpoint.Close())
		awaitRacks(t, nodes[2], "abc")
		succeed(t, <-joined)
		if voters := currentVoters(t, nodes[2], 0); slices.Contains(voters, "n1") {
			t.Errorf("the failed leader is among the voters %v", voters)
		}
	})
}

// TestVoteWaitsForConfirmation leaves group 0 with two voters, one of which refuses to confirm the leader.
// Raft still commits, but the third node must get its vote only after the refusal has ended.
func TestVoteWaitsForConfirmation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, oneCopy)
		leader, confirmed := nodes[0], &nodes[1].membership.leader.confirmed
		zero := replicaOf(t, leader, 0).Group
		setConfirmedTerm := func(term uint64) {
			confirmed.mu.Lock()
			defer confirmed.mu.Unlock()
			confirmed.last.term = term
		}
		setConfirmedTerm(zero.Term() + 1)
		succeed(t, zero.AddMember(within(t, time.Minute), "n3", false))
		r, err := leader.Registry()
		succeed(t, err)
		if err := leader.membership.reconcile(zero, r); !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("got %v, want a failed confirmation", err)
		}
		if voters := currentVoters(t, leader, 0); len(voters) != 2 {
			t.Errorf("an unconfirmed leader has changed the voters to %v", voters)
		}
		setConfirmedTerm(zero.Term())
		awaitVoters(t, nodes...)
	})
}

// TestVotesAvoidDoubtfulNodes checks to which nodes n2 would move no vote. It must avoid a node to which its
// link is broken, and all nodes once it has no serving lease, because its view may then be stale.
func TestVotesAvoidDoubtfulNodes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, block := linkedCluster(t)
		n2 := nodes[1]
		ms := n2.membership
		awaitAvoided := func(what string, want ...cluster.NodeID) {
			t.Helper()
			eventually(t, what, func() bool {
				r, err := n2.Registry()
				succeed(t, err)
				var avoided []cluster.NodeID
				for _, n := range ms.describe(replicaOf(t, n2, 0).Group, r, r.Nodes(), nil, ms.health.healthyView()).Nodes {
					if n.Avoided {
						avoided = append(avoided, n.ID)
					}
				}
				return slices.Equal(avoided, want)
			})
		}
		awaitAvoided("no node of a healthy cluster is avoided")
		block(n2, nodes[2])
		awaitAvoided("the node behind the broken link is avoided", "n3")
		ms.health.lease.revoke()
		awaitAvoided("all nodes are avoided without a serving lease", "n1", "n2", "n3")
	})
}

// missingVoters returns the groups for which a node reports that problem.
func missingVoters(n *testNode) (groups []string) {
	for _, p := range n.Status().Details {
		if p.Kind == problem.VotersMissing {
			groups = append(groups, p.Subject)
		}
	}
	return groups
}

// TestJoinReturnsWithVoters counts the voters of group 0 and of main as soon as each join has returned.
// No join may use up its wait for voters that cannot come.
func TestJoinReturnsWithVoters(t *testing.T) {
	for pools, want := range map[string][][2]int{
		"aaaaa": {{1, 1}, {3, 3}, {3, 3}, {5, 5}},
		"abba":  {{1, 1}, {3, 1}, {3, 1}},
	} {
		simulate(t, func(t *testing.T) {
			founder := pooledCluster(t, pools[:1])[0]
			for i, voters := range want {
				n := startNode(t, cluster.NodeID(fmt.Sprint("n", i+2)), t.TempDir(), loopback.Any(), inPool(string(pools[i+1])))
				began := time.Now()
				succeed(t, n.Join(within(t, time.Minute), founder.addr))
				if took := time.Since(began); took >= voteWait {
					t.Errorf("%s: the join of %s took %v", pools, n.Self(), took)
				}
				if got := [2]int{len(currentVoters(t, founder, 0)), len(currentVoters(t, founder, 1))}; got != voters {
					t.Errorf("%s: after the join of %s, the groups have %v voters, want %v", pools, n.Self(), got, voters)
				}
				if groups := slices.Concat(missingVoters(founder), missingVoters(n)); len(groups) > 0 {
					t.Errorf("%s: after the join of %s, the groups %v are reported", pools, n.Self(), groups)
				}
			}
		})
	}
}

// TestJoinWithoutVotes keeps group 0 at two voters, because the second refuses to confirm the leader.
// The join and its repetition must wait and then succeed, and health must name the group until it has three.
func TestJoinWithoutVotes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := append(startCluster(t, 2, oneCopy), startNode(t, "n3", t.TempDir(), loopback.Any()))
		setConfirmedTerm := func(term uint64) {
			for _, n := range nodes[1:] {
				confirmed := &n.membership.leader.confirmed
				confirmed.mu.Lock()
				confirmed.last.term = term
				confirmed.mu.Unlock()
			}
		}
		setConfirmedTerm(1000)
		for range 2 {
			began := time.Now()
			succeed(t, nodes[2].Join(within(t, time.Hour), nodes[0].addr))
			if took := time.Since(began); took < voteWait || took > 2*voteWait {
				t.Errorf("the join took %v", took)
			}
		}
		for _, n := range nodes {
			if groups := missingVoters(n); !slices.Contains(groups, "0") {
				t.Errorf("%s reports the groups %v, want group 0", n.Self(), groups)
			}
		}
		setConfirmedTerm(0)
		eventually(t, "the problem has ended", func() bool { return len(missingVoters(nodes[0])) == 0 })
		awaitVoters(t, nodes...)
	})
}

// TestMovesMissNoVoters watches health while the votes of a lost node move, and while a volume moves to a larger pool.
func TestMovesMissNoVoters(t *testing.T) {
	watch := func(t *testing.T, n *testNode, done func() bool) {
		t.Helper()
		for ctx := within(t, 5*time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
			succeed(t, ctx.Err())
			if groups := missingVoters(n); len(groups) > 0 {
				t.Fatalf("the groups %v are reported", groups)
			}
		}
	}
	t.Run("votes", func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			nodes := startCluster(t, 4, oneCopy, inRacks("abcc"))
			nodes[1].stop(t)
			watch(t, nodes[0], func() bool { return votingRacks(t, nodes[0], 0) == "acc" && votingRacks(t, nodes[0], 1) == "acc" })
		})
	})
	t.Run("volume", func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			nodes := pooledCluster(t, "abbb")
			for _, n := range nodes {
				attach(t, n)
			}
			succeed(t, nodes[0].MoveVolume(within(t, time.Minute), 1, "b", false))
			watch(t, nodes[1], func() bool {
				r, err := nodes[1].Registry()
				succeed(t, err)
				info, _ := r.Volume(1)
				return info.Pool == "b" && info.Move.Phase == registry.MoveNone
			})
		})
	})
}
