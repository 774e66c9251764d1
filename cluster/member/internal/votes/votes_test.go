package votes

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// parse reads nodes of the form NAME/RACK@POOL, in the order of their joining. The marks after a node are
// * for a voter, ! for down, # for lost, ? for avoided, - for not eligible and ~ for removed. The first node leads.
func parse(text string) Group {
	g := Group{}
	for i, word := range strings.Fields(text) {
		has := func(marks string) bool { return strings.ContainsAny(word, marks) }
		rest, pool, _ := strings.Cut(strings.TrimRight(word, "*!#?-~"), "@")
		name, rack, _ := strings.Cut(rest, "/")
		id := cluster.NodeID(name)
		if i == 0 {
			g.Leader = id
		}
		if has("*") {
			g.Voters = append(g.Voters, id)
		}
		if !has("~") {
			g.Nodes = append(g.Nodes, Node{
				ID: id, Rack: rack, Pool: pool, Joined: cluster.Time(i),
				Eligible: !has("-"), Current: !has("!#"), Avoided: has("?"), Lost: has("#"),
			})
		}
	}
	return g
}

func (g *Group) apply(s Step) {
	switch s.Action {
	case Promote:
		g.Voters = append(g.Voters, s.Node)
	case Demote:
		g.Voters = slices.DeleteFunc(g.Voters, func(id cluster.NodeID) bool { return id == s.Node })
	case Transfer:
		g.Leader = s.Node
	}
}

// TestSteps compares all steps until a group rests: + is a promotion, - a demotion and > a transfer.
func TestSteps(t *testing.T) {
	for _, x := range []struct {
		name, nodes, want string
		change            func(*Group)
	}{
		{"two nodes have one voter", "a* b", "", nil},
		{"four nodes have three", "a* b c d", "+b +c", nil},
		{"six nodes have five", "a* b* c* d e f", "+d +e", nil},
		{"the number stays odd", "a* b c!", "", nil},
		{"data nodes do not vote", "a* b- c-", "", nil},
		{"vacancies spread over racks", "a/1* b/1 c/2 d/3", "+c +d", nil},
		{"a removed voter is replaced", "a* b* c*~ d", "+d", nil},
		{"an avoided node is the last resort", "a* b? c? d", "+d +b", nil},
		{"a rack loses its majority", "a/1* b/1* c/1* d/2* e/2* f/2 g/3", "+g -c", nil},
		{"the leader keeps its vote", "b/1* a/1* c/2* d/3", "+d -a", nil},
		{"two racks cannot do better", "a/1* b/1* c/2* d/2", "", nil},
		{"nodes without racks share none", "a* b* c* d/1", "", nil},
		{"no move to a lagging node", "a/1* b/1* c/2* d/3!", "", nil},
		{"no move to an avoided node", "a/1* b/1* c/2* d/3?", "", nil},
		{"no move while a voter is down", "a/1* b/1* c/2*! d/3", "", nil},
		{"pools lose their majority", "a@1* b@1* c@1* d@1* e@1* f@2 g@2 h@3 i@3", "+f -e +h -d +g -c", nil},
		{"pools come before racks", "a/1@1* b/2@1* c/3@2* d/3@3", "+d -b", nil},
		{"a lost voter goes first", "a* b* c*# d", "-c +d", nil},
		{"it stays without a successor", "a* b* c*# d?", "", nil},
		{"a lost rack is replaced", "a/1* b/1* c/2* d/3*# e/3*# f/1 g/2", "-d +g -e +f", nil},
		{"a failed successor is demoted", "a/1* b/1* c/2* d/3*!", "-d", nil},
		{"a former voter awaits its successor", "a* b* c! d*-", "", nil},
		{"and is then demoted", "a* b* c d*-", "+c -d", nil},
		{"unless the quorum needs it", "a* b*! c*! d*-", "", nil},
		{"a leader hands off first", "d*- a*", ">a -d", nil},
		{"without meta nodes the voters stay", "a*- b*-", "", nil},
		{"the third voter stays", "a* b* c*-", "", nil},
		{"except after a move to a small pool", "a* b*- c*-", "-c -b", func(g *Group) { g.Arrived = true }},
		{"the older of two stays", "b* a*", "-a", nil},
		{"two await a replacement", "a* b*", "", func(g *Group) { g.AwaitsNode = true }},
	} {
		g := parse(x.nodes)
		if x.change != nil {
			x.change(&g)
		}
		var steps []string
		for s := Next(g); s.Action != "" && len(steps) < 20; s = Next(g) {
			steps = append(steps, map[Action]string{Promote: "+", Demote: "-", Transfer: ">"}[s.Action]+string(s.Node))
			g.apply(s)
		}
		if got := strings.Join(steps, " "); got != x.want {
			t.Errorf("%s: got %q, want %q", x.name, got, x.want)
		}
	}
}

// A world is a random cluster with several groups, which share its nodes.
type world struct {
	*testing.T
	rng    *rand.Rand
	nodes  []Node
	groups []Group
}

func newWorld(t *testing.T, rng *rand.Rand) *world {
	w := &world{T: t, rng: rng, groups: make([]Group, 1+rng.IntN(3))}
	racks, pools := 1+rng.IntN(5), 1+rng.IntN(4)
	for i := range 3 + rng.IntN(8) {
		w.nodes = append(w.nodes, Node{
			ID: cluster.NodeID(fmt.Sprint("n", i)), Rack: fmt.Sprint(rng.IntN(racks)), Pool: fmt.Sprint(rng.IntN(pools)),
			Eligible: true, Current: true,
		})
	}
	for i := range w.groups {
		g := Group{ID: cluster.GroupID(i), Nodes: w.nodes, Load: w.load}
		for _, k := range rng.Perm(len(w.nodes))[:Size(len(w.nodes))] {
			g.Voters = append(g.Voters, w.nodes[k].ID)
		}
		w.groups[i] = g
	}
	return w
}

func (w *world) load() Load {
	load := Load{}
	for _, g := range w.groups {
		for _, id := range g.Voters {
			load[id]++
		}
	}
	return load
}

// voting returns the voters that satisfy a condition.
func (g *Group) voting(keep func(Node) bool) []Node {
	return slices.DeleteFunc(slices.Clone(g.Nodes), func(n Node) bool { return !keep(n) || !slices.Contains(g.Voters, n.ID) })
}

func isCurrent(n Node) bool { return n.Current }

// margin returns how many more voters may fail. It is negative without a quorum.
func (g *Group) margin() int { return len(g.voting(isCurrent)) - len(g.Voters)/2 - 1 }

// step lets a random leader change one vote of a group, and checks the change. It reports whether there was one.
func (w *world) step(g *Group) bool {
	before, working := g.margin(), g.voting(isCurrent)
	if before < 0 {
		return false
	}
	g.Leader = working[w.rng.IntN(len(working))].ID
	s := Next(*g)
	moving := slices.ContainsFunc(w.groups, func(o Group) bool { return len(o.Voters)%2 == 0 })
	if s.Action == "" && !moving {
		s = Balance(g.Nodes, g.Voters, w.load())
	}
	if s.Action == Transfer {
		g.apply(s)
		s = Next(*g)
	}
	g.apply(s)
	switch surplus := len(g.Voters) - Size(len(w.nodes)); {
	case s.Action == Transfer, s.Node == g.Leader:
		w.Fatalf("%v changes the leader again: %+v", s, g)
	case s.Action == Promote && len(g.voting(isCurrent)) != len(working)+1:
		w.Fatalf("%v adds no working voter: %+v", s, g)
	case len(g.voting(isCurrent)) < min(len(working), len(g.Voters)):
		w.Fatalf("%v takes a working voter and leaves a failed one: %+v", s, g)
	case g.margin() < before:
		w.Fatalf("%v lets the group survive fewer failures: %+v", s, g)
	case surplus < -1 || surplus > 1:
		w.Fatalf("%v moves a second vote: %+v", s, g)
	}
	return s.Action != ""
}

// run takes up to limit steps in random groups, or all steps if limit is negative. No state may repeat.
func (w *world) run(limit int) {
	seen := map[string]bool{}
	for ; limit != 0; limit-- {
		var state strings.Builder
		for _, g := range w.groups {
			fmt.Fprint(&state, slices.Sorted(slices.Values(g.Voters)))
		}
		if seen[state.String()] {
			w.Fatalf("the votes move in a circle: %+v", w.groups)
		}
		seen[state.String()] = true
		if !slices.ContainsFunc(w.rng.Perm(len(w.groups)), func(i int) bool { return w.step(&w.groups[i]) }) {
			return
		}
	}
}

// setFaults gives each node a fault with a probability.
func (w *world) setFaults(probability float64) {
	for i := range w.nodes {
		n := &w.nodes[i]
		n.Current = w.rng.Float64() >= probability
		n.Lost = !n.Current && w.rng.IntN(3) > 0
		n.Avoided = w.rng.Float64() < probability
	}
}

// survives reports whether voters keep a quorum without any one pool, and without any one rack.
func survives(voters []Node) (pool, rack bool) {
	pools, racks := map[string]int{}, map[string]int{}
	pool, rack = true, true
	for _, n := range voters {
		pools[n.Pool]++
		racks[n.Rack]++
		pool = pool && 2*pools[n.Pool] < len(voters)
		rack = rack && 2*racks[n.Rack] < len(voters)
	}
	return pool, rack
}

// checkBest tries all sets of voters. None may survive a loss that g does not, with pools before racks.
func (w *world) checkBest(g Group) {
	if len(g.Voters) != Size(len(w.nodes)) {
		w.Fatalf("wrong number of voters: %+v", g)
	}
	pool, rack := survives(g.voting(isCurrent))
	if pool && rack {
		return
	}
	for mask := range uint(1) << len(w.nodes) {
		if bits.OnesCount(mask) != len(g.Voters) {
			continue
		}
		var set []Node
		for i, n := range w.nodes {
			if mask>>i&1 == 1 {
				set = append(set, n)
			}
		}
		if otherPool, otherRack := survives(set); otherPool && !pool || otherPool == pool && otherRack && !rack {
			w.Fatalf("%+v would be better than the voters of %+v", set, g)
		}
	}
}

// TestConverges takes random clusters through faults that interrupt moves, with a new
// leader for each step. The votes must come to rest, leave lost nodes, and end as safe as any choice could be.
func TestConverges(t *testing.T) {
	rng := rand.New(rand.NewPCG(uint64(testtier.Seed(t)), 0))
	for range testtier.Pick(500, 20_000) {
		w := newWorld(t, rng)
		w.run(rng.IntN(3) - 1)
		for range rng.IntN(4) {
			w.setFaults(0.25)
			w.run(rng.IntN(4))
		}
		w.run(-1)
		for _, g := range w.groups {
			spare := slices.ContainsFunc(w.nodes, func(n Node) bool { return n.Current && !n.Avoided && !slices.Contains(g.Voters, n.ID) })
			if spare && g.margin() >= 0 && len(g.voting(isLost)) > 0 {
				t.Fatalf("a lost node still votes: %+v", g)
			}
		}
		w.setFaults(0)
		w.run(-1)
		for _, g := range w.groups {
			w.checkBest(g)
		}
		w.checkBest(Group{Nodes: w.nodes, Voters: First(w.nodes)})
	}
}
