package member

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/votes"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// nodes reads "n1 n2/r1 n3! n4-": a rack after the slash, ! for a node that is down, and - for a
// node that may not vote.
func nodes(text string) (out []votes.Node) {
	for w := range strings.FieldsSeq(text) {
		name, rack, _ := strings.Cut(strings.Trim(w, "-!"), "/")
		out = append(out, votes.Node{ID: cluster.NodeID(name), Rack: rack, Eligible: !strings.Contains(w, "-"), Current: !strings.Contains(w, "!")})
	}
	return out
}

// Nodes that start with d hold no replica. The first member leads.
func TestPlanShrink(t *testing.T) {
	for _, x := range []struct{ name, nodes, members, want string }{
		{"a data-only node leaves", "n1 n2 n3 d-", "n1* n2* n3* d", "remove d"},
		{"not with two other copies", "n1 n2 n3! d-", "n1* n2* n3* d", ""},
		{"a former meta node awaits its successor", "n1 n2 n3! d-", "n1* n2* n3 d*", ""},
		{"and is then demoted", "n1 n2 n3 d-", "n1* n2* n3* d*", "demote d"},
		{"unless the quorum needs it", "n1 n2! n3! d-", "n1* n2* n3* d*", ""},
		{"a leader hands off first", "n1 d-", "d* n1*", "transfer leadership n1"},
		{"without meta nodes the voters stay", "n1- d-", "n1* d*", ""},
		{"a surplus voter that is down goes", "n1 n2! n3 n4", "n1* n2* n3* n4*", "demote n2"},
		{"racks stay spread", "n1/a n2/a n3/b n4/c", "n1* n2* n3* n4*", "demote n2"},
		{"the third voter stays without a successor", "n1 n2 d-", "n1* n2* d*", ""},
		{"two voters stay", "n1 n2", "n1* n2*", ""},
	} {
		var members []group.Member
		holders := map[cluster.NodeID]bool{}
		for w := range strings.FieldsSeq(x.members) {
			id, voter := strings.CutSuffix(w, "*")
			members, holders[cluster.NodeID(id)] = append(members, group.Member{ID: cluster.NodeID(id), Voter: voter}), id[0] != 'd'
		}
		g := votes.Group{ID: 1, Leader: members[0].ID, Voters: votersOf(members), Nodes: nodes(x.nodes), AwaitsNode: true}
		step := planMembers(g, nil, members, holders, table{})
		if got := strings.TrimSpace(step.what + " " + string(step.node)); got != x.want {
			t.Errorf("%s: got %q, want %q", x.name, got, x.want)
		}
	}
}

// even reports whether n nodes have counts that differ by at most two. Racks and
// voter sets can rule out the moves that would close that gap.
func even(counts map[cluster.NodeID]int, n int) bool {
	all := slices.Sorted(maps.Values(counts))
	return len(all) == n && all[n-1]-all[0] <= 2
}

func TestPlanBalanceConverges(t *testing.T) {
	all := nodes("a/1 b/2 c/3 d/1 e/2 f/3 g/1 h/2 i/3 down/4! data/4-")
	groups := make([]seating, 27)
	for i := range groups {
		groups[i] = seating{id: cluster.GroupID(i + 1), leader: "a", voters: []cluster.NodeID{"a", "b", "c", "d", "e"}, nodes: all}
	}
	if _, step := planBalance(groups); step.what != "" {
		t.Errorf("groups with new leaders are changed: %v", step)
	}
	for i := range groups {
		groups[i].settled = true
	}
	for range 500 {
		id, step := planBalance(groups)
		for step.what != "" {
			g := &groups[id-1]
			switch step.what {
			case transferLead:
				g.leader = step.node
			case promoteMember:
				g.voters = append(g.voters, step.node)
			case demoteMember:
				g.voters = slices.DeleteFunc(g.voters, func(v cluster.NodeID) bool { return v == step.node })
			}
			load, _ := countSeats(groups)
			next := votes.Next(votes.Group{
				ID: g.id, Leader: g.leader, Voters: g.voters, Nodes: g.nodes,
				Load: func() votes.Load { return load },
			})
			step = memberStep{string(next.Action), next.Node}
		}
		if id == 0 {
			if votes, leads := countSeats(groups); !even(votes, 9) || !even(leads, 9) {
				t.Errorf("votes %v, leaderships %v", votes, leads)
			}
			return
		}
	}
	t.Error("the moves do not end")
}

func TestBalance(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		n1, ctx := votingCluster(t, 3, threeCopies)[0], within(t, time.Hour)
		for i := range 3 {
			_, err := n1.CreateVolume(ctx, fmt.Sprint("v", i), cluster.Class{Copies: 1})
			succeed(t, err)
		}
		succeed(t, startNode(t, "n4", t.TempDir(), loopback.Any()).Join(ctx, n1.addr))
		time.Sleep(settleAfter * 3 / 2)
		before := n1.groups.seatings(nil, table{})
		if votes, leads := countSeats(before); !even(votes, 4) || votes["n4"] != 3 || len(leads) < 3 {
			t.Errorf("votes %v, leaderships %v", votes, leads)
		}
		time.Sleep(5 * balanceEvery)
		if after := n1.groups.seatings(nil, table{}); fmt.Sprint(after) != fmt.Sprint(before) {
			t.Errorf("a balanced cluster changed from %v to %v", before, after)
		}
	})
}

// TestPlanBalanceLeavesSenders checks that the leaderships are spread around those that have
// followed their senders.
func TestPlanBalanceLeavesSenders(t *testing.T) {
	groups := make([]seating, 3)
	for i := range groups {
		groups[i] = seating{id: cluster.GroupID(i + 1), leader: "a", sender: "a", voters: []cluster.NodeID{"a", "b", "c"}, nodes: nodes("a b c"), settled: true}
	}
	if id, step := planBalance(groups); step.what != "" {
		t.Errorf("group %d leaves its sender: %v", id, step)
	}
	groups[2].sender = ""
	if id, step := planBalance(groups); id != 3 || step.what != transferLead {
		t.Errorf("got %v in group %d, want a transfer of group 3", step, id)
	}
}

// sendChanges commits 3,200 commands of a new writer of n to the first volume.
func sendChanges(t *testing.T, n *testNode) {
	t.Helper()
	ctx, g := within(t, time.Hour), replicaOf(t, n, 1).Group
	result, err := propose(ctx, g, &fsm.OpenWriter{Node: n.Self(), Nonce: uint64(time.Now().UnixNano())})
	succeed(t, err)
	writer, err := fsm.DecodeOpenWriter(result)
	succeed(t, err)
	var wg sync.WaitGroup
	for lane := range uint16(200) {
		wg.Go(func() {
			for seq := range uint64(16) {
				cmd := fsm.AppendCommand(nil, fsm.Envelope{Writer: writer, Lane: lane, Seq: seq + 1, Time: g.Now()}, volume.DropStates{})
				if _, _, err := g.Propose(ctx, cmd); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

// TestLeaderFollowsSender checks that a volume's leadership moves to the node that sends its
// changes, but neither again within followAfter nor once the volume is idle.
func TestLeaderFollowsSender(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		all := votingCluster(t, 3, threeCopies)
		leads := func(n *testNode) bool { return replicaOf(t, n, 1).Group.IsLeader() }
		time.Sleep(3 * balanceEvery)
		followers := slices.DeleteFunc(slices.Clone(all), leads)

		sendChanges(t, followers[0])
		time.Sleep(3 * balanceEvery)
		if !leads(followers[0]) {
			t.Fatal("the sender does not lead")
		}
		sendChanges(t, followers[1])
		time.Sleep(followAfter + 3*balanceEvery)
		if !leads(followers[0]) {
			t.Fatal("the leadership has moved again too soon, or after the volume became idle")
		}
		sendChanges(t, followers[1])
		time.Sleep(3 * balanceEvery)
		if !leads(followers[1]) {
			t.Fatal("the second sender does not lead")
		}
	})
}

// TestLeaderAvoidsUnfitSender checks that a sender does not lead while it is draining or has a broken
// link, and that it does once it is fit again.
func TestLeaderAvoidsUnfitSender(t *testing.T) {
	testtier.FullOnly(t)
	for _, fault := range []string{"draining", "link"} {
		t.Run(fault, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				all, lan := lanCluster(t)
				leads := func(n *testNode) bool { return replicaOf(t, n, 1).Group.IsLeader() }
				time.Sleep(3 * balanceEvery)
				followers := slices.DeleteFunc(slices.Clone(all), leads)
				sender := followers[0]
				setFault := func(on bool) {
					switch {
					case fault == "draining":
						succeed(t, sender.DrainFrontEnd(t.Context(), sender.Self(), on))
					case on:
						lan.SetLink(sender.ip(), followers[1].ip(), memnet.Lose)
					default:
						lan.SetLink(sender.ip(), followers[1].ip(), memnet.Working)
					}
				}
				setFault(true)
				time.Sleep(15 * time.Second)
				term := replicaOf(t, sender, 1).Group.Stats().Term
				sendChanges(t, sender)
				time.Sleep(3 * balanceEvery)
				if got := replicaOf(t, sender, 1).Group.Stats().Term; got != term || leads(sender) {
					t.Fatalf("the leadership has moved: term %d follows %d", got, term)
				}
				setFault(false)
				time.Sleep(2 * settleAfter)
				if !leads(sender) {
					t.Fatal("the sender does not lead although it is fit")
				}
			})
		})
	}
}
