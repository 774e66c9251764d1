package repair

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	_ "github.com/hawserfs/hawser/internal/testutil/fixedseed"
)

func TestCodeFits(t *testing.T) {
	four := cluster.Code{K: 4, M: 2}
	for _, c := range []struct {
		name   string
		stores string
		code   cluster.Code
		err    string // empty: it fits
	}{
		{"a node for each shard", "1 n1\n2 n2\n3 n3\n4 n4\n5 n5\n6 n6", four, ""},
		{"one node is down", "1 n1\n2 n2\n3 n3 down\n4 n4\n5 n5\n6 n6", four, ""},
		{"one is lost", "1 n1\n2 n2\n3 n3 lost\n4 n4\n5 n5\n6 n6", four, "the 5 disks on 5 nodes that are neither lost nor drained can hold 5"},
		{"one is drained", "1 n1\n2 n2\n3 n3 draining\n4 n4\n5 n5\n6 n6", four, "on 5 nodes"},
		{"two disks on each of three nodes", "1 n1\n2 n1\n3 n2\n4 n2\n5 n3\n6 n3", four, ""},
		{"three disks on each of two nodes", "1 n1\n2 n1\n3 n1\n4 n2\n5 n2\n6 n2", four, "can hold 4"},
		{"a node with many disks, and few others", "1 n1\n2 n1\n3 n1\n4 n1\n5 n1\n6 n2\n7 n3\n8 n4", four, "can hold 5"},
		{"a node with many disks, and enough others", "1 n1\n2 n1\n3 n1\n4 n1\n5 n1\n6 n2\n7 n3\n8 n4\n9 n5", four, ""},
		{"all on one node", "1 n1\n2 n1\n3 n1", cluster.Code{K: 2, M: 1}, "can hold 1"},
		{"no code", "1 n1", cluster.Code{K: 1, M: 1}, "unsupported erasure code 1+1"},
	} {
		switch err := CodeFits(readStores(c.stores), c.code); {
		case err == nil && c.err != "":
			t.Errorf("%s: fits", c.name)
		case err != nil && (c.err == "" || !strings.Contains(err.Error(), c.err) || !errors.Is(err, cluster.EINVAL)):
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestCodedSets: whatever stores there are, plans come to an end; the sets of a code
// then are ones that writers may go to, as spread as any can be, every store is in
// some, and if there are enough stores that are up, one has only such.
func TestCodedSets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &model{next: 1}
		code := cluster.Code{K: rapid.Uint8Range(2, 6).Draw(t, "k"), M: rapid.Uint8Range(1, 4).Draw(t, "m")}
		m.in.Codes = []cluster.Code{code}
		nodes := rapid.IntRange(1, 12).Draw(t, "nodes")
		racks := rapid.IntRange(0, 4).Draw(t, "racks")
		for i := range rapid.IntRange(1, 20).Draw(t, "stores") {
			node := i
			if i >= nodes {
				node = rapid.IntRange(0, nodes-1).Draw(t, "node")
			}
			s := Store{ID: cluster.StoreID(i + 1), Node: cluster.NodeID(fmt.Sprint("n", node)), Up: true, Capacity: 100}
			if racks > 0 {
				s.Rack = fmt.Sprint("r", (node*node+node)/2%racks)
			}
			m.in.Stores = append(m.in.Stores, s)
		}
		settle := func(when string) {
			for i := 0; ; i++ {
				if p := NewPlan(&m.in); !m.step(p) {
					break
				}
				if i == 50 {
					t.Fatal(when, ": no end of steps")
				}
			}
			checkCoded(t, when, &m.in, code)
		}
		settle("at first")
		for range 3 {
			s := &m.in.Stores[rapid.IntRange(0, len(m.in.Stores)-1).Draw(t, "one")]
			if !s.is(rapid.SampledFrom([]string{"down", "lost", "draining", "full", "back"}).Draw(t, "is")) {
				s.Up, s.Lost, s.Draining, s.Full = true, false, false, false
			}
			settle("then")
		}
	})
}

func checkCoded(t *rapid.T, when string, in *Input, code cluster.Code) {
	var all, up []Store
	stores := map[cluster.StoreID]*disk{}
	for i := range in.Stores {
		s := &in.Stores[i]
		stores[s.ID] = s
		if s.takes() {
			all = append(all, *s)
			if s.Up && !s.Full {
				up = append(up, *s)
			}
		}
	}
	best := least(all, code)
	for i := range all {
		if m := spread(all, code, &all[i], nil); (m == nil) != (best < 0) || m != nil && sharing(m) != best {
			t.Fatalf("%s: beginning with store %d the members share %v, not %d", when, all[i].ID, m, best)
		}
	}
	in1, whole := map[cluster.StoreID]bool{}, false
	for i := range in.Sets {
		s := &in.Sets[i]
		if s.Code != code || s.State != Writable {
			continue
		}
		var members []*disk
		nodes := map[cluster.NodeID]int{}
		isUp := true
		for _, id := range s.Members {
			d := stores[id]
			members = append(members, d)
			in1[id] = true
			isUp = isUp && d.Up && !d.Full
			if nodes[d.Node]++; nodes[d.Node] > int(code.M) || !d.takes() {
				t.Fatalf("%s: %s: store %d may not be a member", when, show(s), id)
			}
		}
		whole = whole || isUp
		if n := sharing(members); n > best && (!isUp || n > least(up, code)) {
			t.Fatalf("%s: %s: the members share %d, and need not more than %d", when, show(s), n, best)
		}
	}
	for i := range all {
		if best >= 0 && !in1[all[i].ID] {
			t.Fatalf("%s: store %d is in no set", when, all[i].ID)
		}
	}
	if !whole && CodeFits(up, code) == nil {
		t.Fatalf("%s: no set has only members that are up", when)
	}
}
