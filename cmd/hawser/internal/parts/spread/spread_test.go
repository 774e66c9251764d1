package spread

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
)

var nodes = []cluster.NodeID{"n1", "n2", "n3"}

// score counts misplaced addresses, pairs of a group on one node, all pairs on one node, and moves.
func score(before, after []member.IdentityStatus) []int {
	s := make([]int, 4)
	for i, a := range after {
		if !slices.Contains(nodes, a.Node) || slices.Contains(nodes, a.Home) && a.Node != a.Home {
			s[0]++
		}
		for j := range i {
			if a.Node == after[j].Node {
				if s[2]++; a.Group == after[j].Group {
					s[1]++
				}
			}
		}
		if a.Node != before[i].Node {
			s[3]++
		}
	}
	return s
}

func bestScore(before, after []member.IdentityStatus, from int) (best []int) {
	if from == len(after) {
		return score(before, after)
	}
	for _, after[from].Node = range nodes {
		if s := bestScore(before, after, from+1); best == nil || slices.Compare(s, best) < 0 {
			best = s
		}
	}
	return best
}

func TestPlanMatchesExhaustiveSearch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	anyNode := func() cluster.NodeID { return []cluster.NodeID{"n1", "n1", "n2", "n3", "drained"}[r.IntN(5)] }
	for range 200 {
		before := make([]member.IdentityStatus, r.IntN(7))
		for i := range before {
			before[i] = member.IdentityStatus{Address: string(rune('a' + i)), Group: "xy"[r.IntN(3):], Node: anyNode()}
			if r.IntN(5) == 0 {
				before[i].Home = anyNode()
			}
		}
		after, moves := slices.Clone(before), Plan(before, nodes)
		for _, m := range moves {
			after[m.Address[0]-'a'].Node = m.To
		}
		if got, want := score(before, after), bestScore(before, slices.Clone(before), 0); !slices.Equal(got, want) || len(moves) != want[3] {
			t.Fatalf("%+v: moves %v score %v, want %v", before, moves, got, want)
		}
		if again := Plan(after, nodes); len(again) > 0 {
			t.Fatalf("%+v: a second plan moves %v", before, again)
		}
	}
}

func TestBusiestAddressStays(t *testing.T) {
	got := Plan([]member.IdentityStatus{{Address: "a", Node: "n1", Clients: 1}, {Address: "b", Node: "n1", Clients: 9}}, nodes[:2])
	if want := []Move{{"a", "n1", "n2", 1}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
