package impact

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A site is the nodes and disks of a cluster, with group 0.
type site struct {
	member.Status
	stores []repair.Store
}

// newSite has a node for each letter, which names its rack. The first nodes vote.
func newSite(racks string, disks, voters int) (s site) {
	s.Groups = make([]member.GroupStatus, 1)
	for i, rack := range racks {
		n := member.NodeStatus{ID: cluster.NodeID(fmt.Sprint("n", i+1)), Rack: string(rack), State: "up", Roles: "meta,data,nfs"}
		s.Nodes = append(s.Nodes, n)
		s.Groups[0].Members = append(s.Groups[0].Members, member.MemberStatus{Node: n.ID, Voter: i < voters})
		for range disks {
			s.stores = append(s.stores, repair.Store{ID: cluster.StoreID(len(s.stores) + 1), Node: n.ID, Rack: n.Rack, Up: true, Capacity: 1 << 40})
		}
	}
	return s
}

// TestRandomLayouts takes each rack out of random layouts. Writes must stop exactly if the real planner then has no
// set for them. The data must agree with repair's rule for pools, and the quorum with a count of the rack's votes.
func TestRandomLayouts(t *testing.T) {
	rng := rand.New(rand.NewPCG(testtier.Seed(t), 0))
	seen := map[string]bool{}
	for range 100 {
		racks := []byte("ab")
		for range 1 + rng.IntN(5) {
			racks = append(racks, "aaabcd"[rng.IntN(6)])
		}
		rng.Shuffle(len(racks), func(i, j int) { racks[i], racks[j] = racks[j], racks[i] })
		voters := min(len(racks), 5)
		s := newSite(string(racks), 1+rng.IntN(2), voters)
		copies := 1 + rng.IntN(3)
		policy := cluster.Replication{Copies: uint8(copies), MinCopies: uint8(rng.IntN(copies + 1))}
		in := repair.Input{Stores: s.stores, Minimums: []cluster.Replication{policy}, Codes: []cluster.Code{{K: 2, M: 1}, {K: 4, M: 2}}}
		in.Sets = repair.NewPlan(&in).Put
		c := NewLayout(s.Status, s.stores).whole
		c.Policies = []Policy{{Replication: policy}}
		for i := range in.Sets {
			set := &in.Sets[i]
			set.ID = cluster.ReplicaSetID(i + 1)
			c.Sets = append(c.Sets, Set{ID: set.ID, Members: set.Members, Copies: set.Copies, Code: set.Code})
		}
		rackOf := map[cluster.StoreID]string{}
		for _, d := range s.stores {
			rackOf[d.ID] = d.Rack
		}
		for _, rack := range racksOf(s.Nodes) {
			o := c.Without(Rack(rack))
			compare := func(what string, got, want bool) {
				seen[fmt.Sprint(what, want)] = true
				if got != want {
					t.Fatalf("racks %s with %d disks and %+v, without %s: %s is %v", racks, len(s.stores), policy, rack, what, got)
				}
			}
			compare("lost quorum", len(o.Quorums) > 0, 2*strings.Count(string(racks[:voters]), rack) >= voters)
			compare("stopped writes", len(o.Writes) > 0, !plansWrites(in, rack, policy))
			for _, set := range in.Sets {
				named := slices.ContainsFunc(o.Unreadable, func(x Set) bool { return x.ID == set.ID })
				compare("unreadable data", named, slices.Contains(repair.VitalPools(&set, rackOf), rack))
			}
		}
	}
	if len(seen) != 6 {
		t.Errorf("the layouts cover only %v", seen)
	}
}

// plansWrites reports whether the planner has a set for a policy once a rack is down.
func plansWrites(in repair.Input, rack string, r cluster.Replication) bool {
	in.Stores = slices.Clone(in.Stores)
	for i := range in.Stores {
		in.Stores[i].Up = in.Stores[i].Rack != rack
	}
	need := r.MinCopies
	if need == 0 {
		need = min(2, r.Copies)
	}
	isDown := func(id cluster.StoreID) bool { return !in.Stores[id-1].Up }
	return slices.ContainsFunc(slices.Concat(in.Sets, repair.NewPlan(&in).Put), func(s repair.Set) bool {
		suits := s.Code.IsZero() && s.Copies == r.Copies && len(s.Members) >= int(need)
		return suits && !slices.ContainsFunc(s.Members, isDown)
	})
}

func wantText(t *testing.T, name, got, want string) {
	t.Helper()
	if want == "" && got != "" || !strings.Contains(got, want) {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

// TestClassWarning checks the manual's table of classes and racks, on nodes with two disks.
func TestClassWarning(t *testing.T) {
	narrow := cluster.Class{Copies: 3, Code: cluster.Code{K: 4, M: 2}}
	wide := cluster.Class{Copies: 3, Code: cluster.Code{K: 8, M: 3}}
	for _, c := range []struct {
		racks string
		class cluster.Class
		want  string
	}{
		{"abcabc", wide, "ec=8+3 in volume v is unreadable whenever rack a or b or c is down"},
		{"abcabc", wide, "needs 4 racks"},
		{"abcdabcd", wide, ""},
		{"aaaaaa", wide, ""},
		{"abcabc", narrow, ""},
		{"aaaabc", narrow, "whenever rack a is down"},
		{"abc", cluster.Class{Copies: 1}, ""},
		{"aaabbb", cluster.Class{Copies: 2}, ""},
		{"aaabbb", cluster.Class{Copies: 3}, ""},
		{"aab", cluster.Class{Copies: 3, MinCopies: 3}, "min_copies=3 in volume v wait whenever rack a is down"},
	} {
		s := newSite(c.racks, 2, 3)
		wantText(t, c.racks, ClassWarning(s.Nodes, s.stores, registry.Volume{Name: "v"}, c.class), c.want)
	}
}

// TestRackRisks checks the risks for quorums and addresses. A node that is down must not change them.
func TestRackRisks(t *testing.T) {
	risks := func(s site) string { return strings.Join(NewLayout(s.Status, s.stores).RackRisks(), "; ") }
	for racks, want := range map[string]string{"aaabbbccc": "the whole cluster stops whenever rack a is down", "abcabc": "", "aaaaa": ""} {
		s := newSite(racks, 1, 5)
		s.Nodes[4].State = "down"
		wantText(t, racks, risks(s), want)
	}
	s := newSite("abc", 1, 3)
	s.Volumes = []member.VolumeStatus{{ID: 1, Name: "v"}}
	s.Groups = append(s.Groups, member.GroupStatus{ID: 1, Members: s.Groups[0].Members[1:2]})
	s.Identities = []member.IdentityStatus{{Address: "10.0.0.1/24", Node: "n1"}}
	s.Nodes[1].Roles, s.Nodes[2].Roles = "meta", "meta"
	wantText(t, "one voter", risks(s), "volume v stops whenever rack b is down")
	wantText(t, "one front-end", risks(s), "address 10.0.0.1/24 is unavailable whenever rack a is down")
}

// TestLostRackIsOneProblem gives the nodes of the racks aaabbc a state each: up (.), down (d), unreachable (u),
// or down for maintenance (m). Only a rack without a running node may replace the problems of its nodes.
func TestLostRackIsOneProblem(t *testing.T) {
	for states, want := range map[string]string{
		"ddd...": "[rack-down a]",
		"uud...": "[rack-down a]",
		"mdd...": "[rack-down a]",
		"mmm...": "[]",
		"dd....": "[node-down n1 node-down n2]",
		"d..dd.": "[node-down n1 rack-down b]",
		".....d": "[node-down n6]",
	} {
		s := newSite("aaabbc", 1, 5)
		for i, state := range states {
			if kind, ok := map[rune]problem.Kind{'d': problem.NodeDown, 'u': problem.NodeUnreachable}[state]; ok {
				s.Report(kind.New(string(s.Nodes[i].ID), "missing"))
			}
			if state == 'd' || state == 'm' {
				s.Nodes[i].State = "down"
			}
		}
		ReportLostRacks(&s.Status)
		var got []string
		for _, p := range s.Details {
			got = append(got, string(p.Kind), p.Subject)
		}
		wantText(t, states, fmt.Sprint(got), want)
		if !slices.Equal(s.Problems, s.Details.Texts()) {
			t.Errorf("%s: the texts %q differ from the problems", states, s.Problems)
		}
	}
}

// TestClassWarningIgnoresConditions fills or loses the disks of some racks, in a small and a large cluster.
// The warnings must be those of the healthy cluster.
func TestClassWarningIgnoresConditions(t *testing.T) {
	classes := []cluster.Class{{Copies: 3}, {Copies: 3, Code: cluster.Code{K: 4, M: 2}}, {Copies: 3, Code: cluster.Code{K: 8, M: 3}}}
	conditions := map[string]func(*repair.Store){
		"full": func(d *repair.Store) { d.Full, d.NoRoom, d.Measured, d.Ahead, d.Fill = true, true, true, true, 99 },
		"lost": func(d *repair.Store) { d.Up, d.Lost = false, true },
	}
	for _, disks := range []int{2, 12} {
		s := newSite("abcabc", disks, 3)
		for name, impair := range conditions {
			stores := slices.Clone(s.stores)
			for _, rack := range []string{"a", "b", "c"} {
				for i := range stores {
					if stores[i].Rack == rack {
						impair(&stores[i])
					}
				}
				for _, class := range classes {
					want := ClassWarning(s.Nodes, s.stores, registry.Volume{Name: "v"}, class)
					if got := ClassWarning(s.Nodes, stores, registry.Volume{Name: "v"}, class); got != want {
						t.Errorf("%d disks, %s up to rack %s: got %q, want %q", len(stores), name, rack, got, want)
					}
				}
			}
		}
	}
}
