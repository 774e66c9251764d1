package links

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

type ids = []cluster.NodeID

func names(n int) (nodes ids) {
	for i := range n {
		nodes = append(nodes, cluster.NodeID(fmt.Sprint("n", i+1)))
	}
	return nodes
}

// pattern returns the links among nodes whose bits are set.
func pattern(nodes ids, bits uint64) (broken []Link) {
	for _, from := range nodes {
		for _, to := range nodes {
			if from == to {
				continue
			}
			if bits&1 != 0 {
				broken = append(broken, Link{from, to})
			}
			bits >>= 1
		}
	}
	return broken
}

func isolate(nodes ids, id cluster.NodeID, except ...cluster.NodeID) (broken []Link) {
	for _, other := range nodes {
		if other != id && !slices.Contains(except, other) {
			broken = append(broken, Link{id, other}, Link{other, id})
		}
	}
	return broken
}

// views exchanges reports over the working links, and returns each node's graph.
func views(nodes, voters ids, broken []Link) map[cluster.NodeID]*Graph {
	var now time.Time
	own, tables := map[cluster.NodeID]Report{}, map[cluster.NodeID]Table{}
	for _, id := range nodes {
		r := Report{Node: id, Version: 1}
		for _, link := range broken {
			if link.From == id {
				r.Unreachable = append(r.Unreachable, link.To)
			}
		}
		own[id], tables[id] = r, Table{}
	}
	send := func(from, to cluster.NodeID) {
		tables[to].Receive(now, time.Second, Message{own[from], tables[from].RelayTo(now, to)}, func(id cluster.NodeID) bool { return id != to })
	}
	for range nodes {
		for _, from := range nodes {
			for _, to := range nodes {
				if from != to && !slices.Contains(broken, Link{from, to}) {
					send(from, to)
					send(to, from)
				}
			}
		}
	}
	graphs := map[cluster.NodeID]*Graph{}
	for _, id := range nodes {
		graphs[id] = NewGraph(nodes, voters, own[id], tables[id].Current(now))
	}
	return graphs
}

// checkConvergence follows the transfers from every leader that Raft would keep, each decided on
// that leader's own graph. If a majority can talk, they must end at nodes that are linked with a
// quorum and with every node that may hold an address.
func checkConvergence(t *testing.T, nodes ids, broken []Link) {
	t.Helper()
	reaches := func(a, b cluster.NodeID) bool { return !slices.Contains(broken, Link{a, b}) }
	linked := func(a, b cluster.NodeID) bool { return reaches(a, b) && reaches(b, a) }
	quorum := func(id cluster.NodeID, works func(a, b cluster.NodeID) bool) bool {
		return len(slices.DeleteFunc(slices.Clone(nodes), func(other cluster.NodeID) bool { return !works(id, other) })) > len(nodes)/2
	}
	majority := false
	for set := range 1 << len(nodes) {
		var members ids
		for i, id := range nodes {
			if set>>i&1 != 0 {
				members = append(members, id)
			}
		}
		majority = majority || len(members) > len(nodes)/2 && !slices.ContainsFunc(broken, func(l Link) bool {
			return slices.Contains(members, l.From) && slices.Contains(members, l.To)
		})
	}
	if !majority {
		return
	}
	graphs := views(nodes, nodes, broken)
	var leaders ids
	for _, leader := range nodes {
		if !quorum(leader, reaches) {
			continue
		}
		for hops := 0; ; hops++ {
			next := graphs[leader].Successors(leader, 1, nodes)
			if len(next) == 0 {
				break
			}
			if hops == 3 || !reaches(leader, next[0]) {
				t.Fatalf("%v: transfer %d goes from %s to %s", broken, hops+1, leader, next[0])
			}
			leader = next[0]
		}
		if !quorum(leader, linked) {
			t.Fatalf("%v: %s stays the leader without a linked quorum", broken, leader)
		}
		leaders = append(leaders, leader)
	}
	for _, zero := range leaders {
		g := graphs[zero]
		for _, holder := range nodes {
			if g.Rank(holder) >= g.Rank(zero) && slices.ContainsFunc(leaders, func(l cluster.NodeID) bool { return !linked(holder, l) }) {
				t.Fatalf("%v: %s may hold addresses, but is not linked with all of the leaders %v", broken, holder, leaders)
			}
		}
	}
}

func TestLeadersAndAddressesConverge(t *testing.T) {
	for bits := range uint64(64) {
		checkConvergence(t, names(3), pattern(names(3), bits))
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		checkConvergence(t, names(5), pattern(names(5), random.Uint64()&random.Uint64()))
		checkConvergence(t, names(5), pattern(names(5), random.Uint64()))
	}
}

func TestHighestRank(t *testing.T) {
	three, nine := names(3), names(9)
	for _, c := range []struct {
		name   string
		nodes  ids
		broken []Link
		want   ids
	}{
		{"intact", three, nil, three},
		{"one node is down", three, isolate(three, "n1"), three[1:]},
		{"one node cannot be called", three, []Link{{"n2", "n1"}, {"n3", "n1"}}, three[1:]},
		{"one direction of one link", three, []Link{{"n1", "n2"}}, three[2:]},
		{"one link of a large cluster", nine, []Link{{"n1", "n2"}}, nine[2:]},
		{"a node with one link left does not draw all work to its neighbour", nine, isolate(nine, "n1", "n2"), nine[1:]},
	} {
		g := views(c.nodes, three, c.broken)["n3"]
		got := slices.DeleteFunc(slices.Clone(c.nodes), func(id cluster.NodeID) bool { return g.Rank(id) < g.Rank("n3") })
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestUnfitVoterIsNoSuccessor(t *testing.T) {
	nodes := names(3)
	for _, c := range []struct {
		hub  Report
		want ids
	}{{Report{}, ids{"n3"}}, {Report{Sick: true}, nil}, {Report{Abstains: []cluster.GroupID{1}}, nil}} {
		c.hub.Node = "n3"
		g := NewGraph(nodes, nodes, Report{Node: "n1", Unreachable: ids{"n2"}}, []Report{{Node: "n2"}, c.hub})
		if got := g.Successors("n1", 1, nodes); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v, want %v", c.hub, got, c.want)
		}
	}
}

func TestCutOff(t *testing.T) {
	nodes := names(3)
	g := views(nodes, nodes, []Link{{"n1", "n2"}})["n3"]
	if now, leaf, hub := g.CutOff(), g.Without("n1").CutOff(), g.Without("n3").CutOff(); now != nil || leaf != nil || !slices.Equal(hub, nodes[:2]) {
		t.Errorf("cut off now: %v, without n1: %v, without n3: %v", now, leaf, hub)
	}
	if got := views(nodes, nodes, isolate(nodes, "n1"))["n3"].Without("n2").CutOff(); got != nil {
		t.Errorf("no link between running nodes is broken, but %v are cut off", got)
	}
}

func TestSettler(t *testing.T) {
	nodes := names(3)
	graph := func(broken ...Link) *Graph { return views(nodes, nodes, broken)["n3"] }
	half, other, down := graph(Link{"n2", "n1"}), graph(Link{"n2", "n3"}), graph(isolate(nodes, "n1")...)
	var s Settler
	for _, step := range []struct {
		ms   time.Duration
		g    *Graph
		want bool
	}{
		{0, graph(), true},
		// The nodes notice one after the other that n1 has stopped.
		{100, half, false},
		{900, down, false},
		{1800, down, false},
		{1900, down, true},
		// It returns, but n2 still cannot call it.
		{3000, half, false},
		{7900, half, false},
		{8000, half, true},
		{8100, graph(), true},
		// Links flap.
		{9000, half, false},
		{9900, other, false},
		{10800, half, false},
		{11700, other, false},
		{12000, half, true},
	} {
		if got := s.Observe(time.Unix(1, 0).Add(step.ms*time.Millisecond), step.g, time.Second); got != step.want {
			t.Errorf("at %d ms: settled is %v", step.ms, got)
		}
	}
}

func TestTableOrdersReports(t *testing.T) {
	table, start := Table{}, time.Unix(1, 0)
	for _, step := range []struct {
		second       time.Duration
		relayed      bool
		version, now int64 // received, and current afterwards
	}{
		{0, false, 10, 10},
		{1, false, 9, 10},
		{2, true, 11, 11},
		{5, true, 11, 0}, // a copy does not revive an expired report
		{5, false, 3, 3}, // the node has restarted with an earlier clock
	} {
		now, m := start.Add(step.second*time.Second), Message{Own: Report{Node: "n1", Version: step.version}}
		if step.relayed {
			m = Message{Own: Report{Node: "stranger", Version: 1}, Relayed: []Report{m.Own}}
		}
		table.Receive(now, 3*time.Second, m, func(id cluster.NodeID) bool { return id == "n1" })
		var got int64
		for _, r := range table.Current(now) {
			got += r.Version
		}
		if got != step.now {
			t.Errorf("%+v: version %d is current", step, got)
		}
	}
}

func TestGoldenMessage(t *testing.T) {
	checkGolden(t, "v6", Message{
		Own:     Report{Node: "n1", Version: 7, Unreachable: ids{"n2"}, Sick: true, Abstains: []cluster.GroupID{0, 2}},
		Relayed: []Report{{Node: "n2", Version: 9, Unreachable: ids{"n1", "n3"}}},
	})
	checkGolden(t, "v7", Message{Own: Report{
		Node: "n1", Version: 7, Unreachable: ids{"n2"}, Narrow: ids{"n2"}, Lossy: ids{"n3"}, Flapping: ids{"n4"},
		Stalled: []cluster.GroupID{0, 2}, Resumed: true,
	}})
}

func checkGolden(t *testing.T, set string, want Message) {
	t.Helper()
	golden, err := os.ReadFile("../../../../testdata/golden/" + set + "/links.json")
	if err != nil {
		t.Fatal(err)
	}
	var got Message
	if err := json.Unmarshal(golden, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if encoded, err := json.Marshal(want); err != nil || !bytes.Equal(encoded, bytes.TrimSpace(golden)) {
		t.Errorf("encoded %s, %v", encoded, err)
	}
}

// TestNews checks which reports a node of a large cluster relays, and which nodes it takes to have stopped.
func TestNews(t *testing.T) {
	table, start := Table{}, time.Unix(1, 0)
	receive := func(second time.Duration, reports ...Report) {
		for _, r := range reports {
			r.Version = 1
			table.Receive(start.Add(second*time.Second), 5*time.Second, Message{Own: r}, func(cluster.NodeID) bool { return true })
		}
	}
	receive(0, Report{Node: "dead", Sick: true})
	receive(6, Report{Node: "v1", Unreachable: ids{"dead", "far"}}, Report{Node: "v2", Unreachable: ids{"dead"}},
		Report{Node: "a", Unreachable: ids{"b"}}, Report{Node: "b"}, Report{Node: "sick", Sick: true}, Report{Node: "well"})
	own, now := Report{Node: "self"}, start.Add(7*time.Second)
	var authors ids
	for _, r := range table.News(own, now.Add(-2*time.Second)) {
		authors = append(authors, r.Node)
	}
	slices.Sort(authors)
	if want := (ids{"a", "b", "sick"}); !slices.Equal(authors, want) {
		t.Errorf("relays the reports of %v, want %v", authors, want)
	}
	if got := table.WithStopped(own, ids{"v1", "v2", "dead"}, now).Unreachable; !slices.Equal(got, ids{"dead"}) {
		t.Errorf("%v have stopped, want only the node that no voter reaches", got)
	}
}
