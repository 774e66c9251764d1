package member

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/votes"
)

// TestPlanMembers: each node is "n1:900", how far it says it has the group
// whose leader is at 5000; "-" if it does not run it, "!" if it is down, "x" if
// it is removed.
func TestPlanMembers(t *testing.T) {
	plan := func(nodes []registry.Node, members []group.Member, tab table, applied uint64) memberStep {
		g := votes.Group{ID: 7, Voters: votersOf(members), Nodes: candidates(nodes, tab, 7, applied)}
		return planMembers(g, nodes, members, planHolders(nodes, nil), tab)
	}
	for _, x := range []struct{ name, nodes, members, want string }{
		{"alone", "n1:5000", "n1*", ""},
		{"a new node gets a copy", "n1:5000 n2:-", "n1*", "add n2"},
		{"also one that is down", "n1:5000 n2:!", "n1*", "add n2"},
		{"two have one voter", "n1:5000 n2:5000", "n1* n2", ""},
		{"three vote", "n1:5000 n2:5000 n3:5000", "n1* n2 n3", "promote n2"},
		{"the third follows", "n1:5000 n2:5000 n3:5000", "n1* n2* n3", "promote n3"},
		{"a little behind is near enough", "n1:5000 n2:4000 n3:4000", "n1* n2 n3", "promote n2"},
		{"one that is behind does not vote", "n1:5000 n2:5000 n3:3999", "n1* n2* n3", ""},
		{"nor one that never said how far it is", "n1:5000 n2:5000 n3:-", "n1* n2* n3", ""},
		{"nor one that is down", "n1:5000 n2:5000 n3:!", "n1* n2* n3", ""},
		{"until two can there is one voter", "n1:5000 n2:5000 n3:-", "n1* n2 n3", ""},
		{"a down voter stays", "n1:5000 n2:! n3:5000 n4:5000", "n1* n2* n3* n4", ""},
		{"a removed node goes", "n1:5000 n2:x n3:5000", "n1* n2* n3*", "remove n2"},
		{"after its place is taken", "n1:5000 n2:x n3:5000 n4:5000", "n1* n2* n3* n4", "promote n4"},
		{"a removed voter stays while the quorum needs it", "n1:x n2:5000 n3:! n4:-", "n1* n2* n3* n4", ""},
		{"and goes once its successor votes", "n1:x n2:5000 n3:! n4:5000", "n1* n2* n3* n4*", "remove n1"},
		{"the only voter stays", "n1:x n2:-", "n1* n2", ""},
		{"the latest removal goes first", "n1:x n2:5000 n3:x", "n1* n2* n3*", "remove n3"},
		{"a removed node is not added", "n1:5000 n2:x", "n1*", ""},
	} {
		t.Run(x.name, func(t *testing.T) {
			var nodes []registry.Node
			tab := table{Up: map[cluster.NodeID]bool{}, Applied: map[cluster.NodeID]map[cluster.GroupID]uint64{}}
			for w := range strings.FieldsSeq(x.nodes) {
				name, state, _ := strings.Cut(w, ":")
				n := registry.Node{ID: cluster.NodeID(name), Roles: registry.AllRoles}
				tab.Up[n.ID] = true
				applied := map[cluster.GroupID]uint64{7: 5000}
				switch state {
				case "-":
					applied = map[cluster.GroupID]uint64{0: 5000}
				case "!":
					tab.Up[n.ID] = false
				case "x":
					n.State, n.Since, tab.Up[n.ID] = registry.NodeRemoved, cluster.Time(len(nodes)), false
				default:
					var at uint64
					fmt.Sscan(state, &at)
					applied[7] = at
				}
				tab.Applied[n.ID] = applied
				nodes = append(nodes, n)
			}
			var members []group.Member
			for w := range strings.FieldsSeq(x.members) {
				members = append(members, group.Member{ID: cluster.NodeID(strings.Trim(w, "*")), Voter: strings.HasSuffix(w, "*")})
			}
			got := plan(nodes, members, tab, 5000)
			if s := strings.TrimSpace(got.what + " " + string(got.node)); s != x.want {
				t.Errorf("got %q, want %q", s, x.want)
			}
		})
	}
	// A small group: nobody is far behind, and still one must have been heard.
	nodes := []registry.Node{{ID: "n1", Roles: registry.AllRoles}, {ID: "n2", Roles: registry.AllRoles}, {ID: "n3", Roles: registry.AllRoles}}
	tab := table{Up: map[cluster.NodeID]bool{"n1": true, "n2": true, "n3": true}}
	if got := plan(nodes, []group.Member{{ID: "n1", Voter: true}, {ID: "n2"}, {ID: "n3"}}, tab, 10); got.what != "" {
		t.Errorf("a node that was never heard is made a voter: %+v", got)
	}
}

// TestRemovedLeaderHandsOff removes the only voter while its successor runs group 0 but not the volume.
// The successor must take the volume over when it returns, also if it was promoted in its absence.
func TestRemovedLeaderHandsOff(t *testing.T) {
	t.Run("lagging", func(t *testing.T) { removeOnlyVoter(t, caughtUp+1) })
	t.Run("promoted", func(t *testing.T) { removeOnlyVoter(t, 0) })
}

// removeOnlyVoter runs TestRemovedLeaderHandsOff with a successor that misses a number of commands.
func removeOnlyVoter(t *testing.T, missed int) {
	simulate(t, func(t *testing.T) {
		nodes, ctx := startCluster(t, 2, threeCopies), within(t, 5*time.Minute)
		n1, n2 := nodes[0], nodes[1]
		succeed(t, replicaOf(t, n2, 1).Group.Close())
		v, err := n1.Volume(1)
		succeed(t, err)
		var wg sync.WaitGroup
		for i := range missed {
			wg.Go(func() {
				if _, err := propose(ctx, v.Group, &fsm.OpenWriter{Node: "n1", Nonce: 1}); err != nil {
					t.Errorf("command %d: %v", i, err)
				}
			})
		}
		wg.Wait()
		succeed(t, n1.RemoveNode(ctx, "n1"))
		time.Sleep(5 * time.Second)
		if n1.Valid() {
			t.Error("the removed node still has a serving lease")
		}
		n2.stop(t)
		n2 = startNode(t, "n2", n2.dir, n2.addr)
		eventually(t, "n1 has left every group", func() bool { return n2.membership.checkRemoved(ctx, "n1") == nil })
		n1.stop(t)
		succeed(t, n2.Ready(ctx))
	})
}
