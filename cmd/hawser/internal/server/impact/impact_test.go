package impact

import (
	"cmp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
)

// TestSafeCoded: a node may stop as long as every set of a code keeps as many
// shards as it takes, and every other set a copy.
func TestSafeCoded(t *testing.T) {
	coded := Form{Code: cluster.Code{K: 4, M: 2}}
	for _, c := range []struct {
		name  string
		nodes string // of stores 1, 2, …; in capitals: it is down
		sets  []Set
		stop  string
		want  string // empty: it may
	}{
		{"all are up", "abcdef", []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2, 3, 4, 5, 6}, Form: coded}}, "a", ""},
		{"one is down", "aBcdef", []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2, 3, 4, 5, 6}, Form: coded}}, "a", ""},
		{"two are down", "aBCdef", []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2, 3, 4, 5, 6}, Form: coded}}, "a", "1 replica sets, such as 1, would be unreadable (no copy, or too few shards"},
		{"two are down, and it has none", "aBCdefg", []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2, 3, 4, 5, 6}, Form: coded}}, "g", ""},
		{"three are down: it can't be read as it is", "aBCDefg", []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2, 3, 4, 5, 6}, Form: coded}}, "g", ""},
		{"two of its stores", "aabbcc", []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2, 3, 4, 5, 6}, Form: coded}}, "a", ""},
		{"two of its stores, and one is down", "aabbcC", []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2, 3, 4, 5, 6}, Form: coded}}, "a", "too few shards"},
		{"copies", "aBC", []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2, 3}}}, "a", "would be unreadable (no copy"},
	} {
		p := &Cluster{Stores: map[cluster.StoreID]member.StoreView{}, Sets: c.sets}
		for i, r := range c.nodes {
			name := strings.ToLower(string(r))
			v := member.StoreView{Node: cluster.NodeID(name), Up: name == string(r)}
			v.ID = cluster.StoreID(i + 1)
			p.Stores[v.ID] = v
			p.Status.Nodes = append(p.Status.Nodes, member.NodeStatus{ID: v.Node})
		}
		got := strings.Join(p.Without(Node(cluster.NodeID(c.stop))).Reasons(), "; ")
		if c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestLateHeartbeatDoesNotMakeStoreRemovable(t *testing.T) {
	for store, needed := range map[member.StoreView]bool{{ID: 1, Up: true}: true, {ID: 1, Late: true}: true, {ID: 1}: false} {
		p := &Cluster{
			Stores: map[cluster.StoreID]member.StoreView{1: store, 2: {ID: 2, Up: true}},
			Sets:   []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2}}},
		}
		if got := p.DiskRemoval(1); (len(got) > 0) != needed {
			t.Errorf("%+v: got the reasons %q", store, got)
		}
	}
}

func TestSafeCountsOnlyWorkingNodes(t *testing.T) {
	for _, c := range []struct {
		sick, catchingUp string // of node b
		reasons          int    // against stopping a: the quorum, and the address
	}{{"", "", 0}, {"disk full", "", 2}, {"", "lost log entries", 1}} {
		p := &Cluster{Status: member.Status{
			Nodes: []member.NodeStatus{{ID: "a", State: "up"}, {ID: "b", State: "up", FrontEnd: true, Sick: c.sick}, {ID: "c", State: "up"}},
			Groups: []member.GroupStatus{{Members: []member.MemberStatus{
				{Node: "a", Voter: true}, {Node: "b", Voter: true, CatchingUp: c.catchingUp}, {Node: "c", Voter: true},
			}}},
			Identities: []member.IdentityStatus{{Address: "192.0.2.1/24", Node: "a"}},
		}}
		if got := p.Without(Node("a")).Reasons(); len(got) != c.reasons {
			t.Errorf("%+v: got %q", c, got)
		}
		if got := p.Without(Node("b")).Reasons(); len(got) != 0 {
			t.Errorf("%+v: stopping b: got %q, want no reason", c, got)
		}
	}
}

// TestSafeNamesUnusableFrontEnd stops a node whose only alternative does not count as a front-end. The reason must
// name that node and the remedy if it is up, because health may report nothing.
func TestSafeNamesUnusableFrontEnd(t *testing.T) {
	for state, named := range map[string]bool{"up": true, "down": false} {
		p := &Cluster{Status: member.Status{
			Nodes:      []member.NodeStatus{{ID: "a", State: "up", FrontEnd: true}, {ID: "b", State: state, NFSAddr: ":2049"}},
			Identities: []member.IdentityStatus{{Address: "192.0.2.1/24", Node: "a"}},
		}}
		got := p.Without(Node("a")).Reasons()
		if len(got) != 1 || strings.Contains(got[0], "on node b and that is repaired, move it back") != named {
			t.Errorf("with node b %s: got %q", state, got)
		}
	}
}

// TestSafeGivesEachReasonOnce stops a node while another is down. The groups with the same voters must share one reason.
func TestSafeGivesEachReasonOnce(t *testing.T) {
	three := []member.MemberStatus{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}}
	p := &Cluster{Status: member.Status{
		Nodes:  []member.NodeStatus{{ID: "a", State: "up"}, {ID: "b", State: "up"}, {ID: "c", State: "down"}},
		Groups: []member.GroupStatus{{ID: 0, Members: three}, {ID: 1, Members: three}, {ID: 2, Members: three[:1]}, {ID: 3, Members: three}},
	}}
	const want = "group 0 would lose quorum: 1 of its 3 voters would be left ([c] are down, cut off or cannot vote), " +
		"and the same holds for 2 other groups\ngroup 2 would lose quorum: 0 of its 1 voters would be left"
	if got := strings.Join(p.Without(Node("a")).Reasons(), "\n"); got != want {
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
		p := &Cluster{CutOff: func(stopped ...cluster.NodeID) ids { return c.cutOff[cmp.Or(stopped...)] }, Status: member.Status{
			Nodes:  []member.NodeStatus{{ID: "a", State: "up"}, {ID: "b", State: "up"}, {ID: "c", State: "up"}},
			Groups: []member.GroupStatus{{Members: []member.MemberStatus{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}}}},
		}}
		for node, want := range c.want {
			if got := strings.Join(p.Without(Node(node)).Reasons(), "; "); want == "" && got != "" || !strings.Contains(got, want) {
				t.Errorf("%s: stopping %s: got %q, want %q", c.name, node, got, want)
			}
		}
	}
}

// TestSafeDoesNotCountOnMissingCopies gives a set of two stores one that lacks copies, or may. The
// other must not stop, but that one may.
func TestSafeDoesNotCountOnMissingCopies(t *testing.T) {
	for _, condition := range []member.StoreCondition{{Incomplete: true}, {Unverified: true}} {
		p := &Cluster{
			Stores: map[cluster.StoreID]member.StoreView{1: {ID: 1, Up: true}, 2: {ID: 2, Up: true, StoreCondition: condition}},
			Sets:   []Set{{Volume: "v", ID: 1, Count: 1, Members: []cluster.StoreID{1, 2}}},
		}
		if got := p.Without(Disk(1)).Reasons(); len(got) != 2 || !strings.HasPrefix(got[0], "disk 2") {
			t.Errorf("%+v: without the complete store: %q", condition, got)
		}
		if got := p.Without(Disk(2)).Reasons(); len(got) != 0 {
			t.Errorf("%+v: without the other store: %q", condition, got)
		}
	}
}
