package backend

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
)

// TestSafeCoded: a node may stop as long as every set of a code keeps as many
// shards as it takes, and every other set a copy.
func TestSafeCoded(t *testing.T) {
	for _, c := range []struct {
		name  string
		nodes string // of stores 1, 2, …; in capitals: it is down
		sets  []usedSet
		stop  string
		want  string // empty: it may
	}{
		{"all are up", "abcdef", []usedSet{{"v", 1, []cluster.StoreID{1, 2, 3, 4, 5, 6}, 4}}, "a", ""},
		{"one is down", "aBcdef", []usedSet{{"v", 1, []cluster.StoreID{1, 2, 3, 4, 5, 6}, 4}}, "a", ""},
		{"two are down", "aBCdef", []usedSet{{"v", 1, []cluster.StoreID{1, 2, 3, 4, 5, 6}, 4}}, "a", "1 replica sets, such as 1, would be unreadable (no copy, or too few shards"},
		{"two are down, and it has none", "aBCdefg", []usedSet{{"v", 1, []cluster.StoreID{1, 2, 3, 4, 5, 6}, 4}}, "g", ""},
		{"three are down: it can't be read as it is", "aBCDefg", []usedSet{{"v", 1, []cluster.StoreID{1, 2, 3, 4, 5, 6}, 4}}, "g", ""},
		{"two of its stores", "aabbcc", []usedSet{{"v", 1, []cluster.StoreID{1, 2, 3, 4, 5, 6}, 4}}, "a", ""},
		{"two of its stores, and one is down", "aabbcC", []usedSet{{"v", 1, []cluster.StoreID{1, 2, 3, 4, 5, 6}, 4}}, "a", "too few shards"},
		{"copies", "aBC", []usedSet{{"v", 1, []cluster.StoreID{1, 2, 3}, 1}}, "a", "would be unreadable (no copy"},
	} {
		p := &clusterState{stores: map[cluster.StoreID]member.StoreView{}, sets: c.sets}
		for i, r := range c.nodes {
			name := strings.ToLower(string(r))
			v := member.StoreView{Node: cluster.NodeID(name), Up: name == string(r)}
			v.ID = cluster.StoreID(i + 1)
			p.stores[v.ID] = v
		}
		got := strings.Join(p.unreadable(func(id cluster.StoreID) bool { return p.stores[id].Node == cluster.NodeID(c.stop) }), "; ")
		if c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestLateHeartbeatDoesNotMakeStoreRemovable(t *testing.T) {
	for store, needed := range map[member.StoreView]bool{{Up: true}: true, {Late: true}: true, {}: false} {
		p := &clusterState{
			stores: map[cluster.StoreID]member.StoreView{1: store, 2: {Up: true}},
			sets:   []usedSet{{"v", 1, []cluster.StoreID{1, 2}, 1}},
		}
		if got := p.withoutStore(1); (len(got) > 0) != needed {
			t.Errorf("%+v: got the reasons %q", store, got)
		}
	}
}

func TestSafeCountsOnlyWorkingNodes(t *testing.T) {
	for _, c := range []struct {
		sick, catchingUp string // of node b
		reasons          int    // against stopping a: the quorum, and the address
	}{{"", "", 0}, {"disk full", "", 2}, {"", "lost log entries", 1}} {
		p := &clusterState{cutOff: func(cluster.NodeID) []cluster.NodeID { return nil }, status: member.Status{
			Nodes: []member.NodeStatus{{ID: "a", State: "up"}, {ID: "b", State: "up", FrontEnd: true, Sick: c.sick}, {ID: "c", State: "up"}},
			Groups: []member.GroupStatus{{Members: []member.MemberStatus{
				{Node: "a", Voter: true}, {Node: "b", Voter: true, CatchingUp: c.catchingUp}, {Node: "c", Voter: true},
			}}},
			Identities: []member.IdentityStatus{{Address: "192.0.2.1/24", Node: "a"}},
		}}
		if got := p.without("a"); len(got) != c.reasons {
			t.Errorf("%+v: got %q", c, got)
		}
		if got := p.without("b"); len(got) != 0 {
			t.Errorf("%+v: stopping b: got %q, want no reason", c, got)
		}
	}
}

// TestSafeNamesUnusableFrontEnd stops a node whose only alternative does not count as a front-end. The reason must
// name that node and the remedy if it is up, because health may report nothing.
func TestSafeNamesUnusableFrontEnd(t *testing.T) {
	for state, named := range map[string]bool{"up": true, "down": false} {
		p := &clusterState{cutOff: func(cluster.NodeID) []cluster.NodeID { return nil }, status: member.Status{
			Nodes:      []member.NodeStatus{{ID: "a", State: "up", FrontEnd: true}, {ID: "b", State: state, NFSAddr: ":2049"}},
			Identities: []member.IdentityStatus{{Address: "192.0.2.1/24", Node: "a"}},
		}}
		got := p.without("a")
		if len(got) != 1 || strings.Contains(got[0], "on node b and that is repaired, move it back") != named {
			t.Errorf("with node b %s: got %q", state, got)
		}
	}
}

// TestSafeGivesEachReasonOnce stops a node while another is down. The groups with the same voters must share one reason.
func TestSafeGivesEachReasonOnce(t *testing.T) {
	three := []member.MemberStatus{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}}
	p := &clusterState{cutOff: func(cluster.NodeID) []cluster.NodeID { return nil }, status: member.Status{
		Nodes:  []member.NodeStatus{{ID: "a", State: "up"}, {ID: "b", State: "up"}, {ID: "c", State: "down"}},
		Groups: []member.GroupStatus{{ID: 0, Members: three}, {ID: 1, Members: three}, {ID: 2, Members: three[:1]}, {ID: 3, Members: three}},
	}}
	const want = "group 0 would lose quorum: 1 of its 3 voters would be left ([c] are down, cut off or cannot vote), " +
		"and the same holds for 2 other groups\ngroup 2 would lose quorum: 0 of its 1 voters would be left"
	if got := strings.Join(p.without("a"), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestSafeCountsOnlyLinkedNodes(t *testing.T) {
	type ids = []cluster.NodeID
	for _, c := range []struct {
		name   string
		cutOff map[cluster.NodeID]ids // by the stopped node
		want   map[cluster.NodeID]string
	}{
		{"a and b are linked only with c", map[cluster.NodeID]ids{"c": {"a", "b"}}, map[cluster.NodeID]string{"a": "", "c": "node a would be cut off"}},
		{"nobody can call a", map[cluster.NodeID]ids{"": {"a"}, "b": {"a"}}, map[cluster.NodeID]string{"a": "", "b": "would lose quorum"}},
	} {
		p := &clusterState{cutOff: func(stopped cluster.NodeID) ids { return c.cutOff[stopped] }, status: member.Status{
			Nodes:  []member.NodeStatus{{ID: "a", State: "up"}, {ID: "b", State: "up"}, {ID: "c", State: "up"}},
			Groups: []member.GroupStatus{{Members: []member.MemberStatus{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}}}},
		}}
		for node, want := range c.want {
			if got := strings.Join(p.without(node), "; "); want == "" && got != "" || !strings.Contains(got, want) {
				t.Errorf("%s: stopping %s: got %q, want %q", c.name, node, got, want)
			}
		}
	}
}

// TestSafeDoesNotCountOnMissingCopies gives a set of two stores one that lacks copies, or may. The
// other must not stop, but that one may.
func TestSafeDoesNotCountOnMissingCopies(t *testing.T) {
	for _, condition := range []member.StoreCondition{{Incomplete: true}, {Unverified: true}} {
		p := &clusterState{
			stores: map[cluster.StoreID]member.StoreView{1: {ID: 1, Up: true}, 2: {ID: 2, Up: true, StoreCondition: condition}},
			sets:   []usedSet{{"v", 1, []cluster.StoreID{1, 2}, 1}},
		}
		if got := p.unreadable(func(id cluster.StoreID) bool { return id == 1 }); len(got) != 2 || !strings.HasPrefix(got[0], "disk 2") {
			t.Errorf("%+v: without the complete store: %q", condition, got)
		}
		if got := p.unreadable(func(id cluster.StoreID) bool { return id == 2 }); len(got) != 0 {
			t.Errorf("%+v: without the other store: %q", condition, got)
		}
	}
}
