package repair

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
)

// TestNoSetComesToDependOnNode loses and drains disks of random clusters, whose free space is often on one node.
// While two nodes are up, no move may put all copies on one node, and no writable set may have them there.
func TestNoSetComesToDependOnNode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &model{next: 100, in: Input{Balance: true}}
		nodeOf := map[cluster.StoreID]int{}
		for node := range rapid.IntRange(2, 4).Draw(t, "nodes") {
			fill := rapid.SampledFrom([]int{10, 85, 93, 97}).Draw(t, "fill")
			for i := range rapid.IntRange(1, 3).Draw(t, "disks") {
				state := ""
				if i > 0 { // each node keeps a disk
					state = rapid.SampledFrom([]string{"ssd", "removed", "lost", "draining"}).Draw(t, "state")
				}
				id := len(m.in.Stores) + 1
				m.in.Stores = append(m.in.Stores, readStores(fmt.Sprintf("%d n%d %s 1000 fill=%d", id, node, state, fill))...)
				nodeOf[cluster.StoreID(id)] = node
			}
		}
		anyStore := rapid.Map(rapid.IntRange(1, len(nodeOf)), func(id int) cluster.StoreID { return cluster.StoreID(id) })
		for id := range cluster.ReplicaSetID(5) {
			copies := rapid.IntRange(2, 3).Draw(t, "copies")
			members := rapid.SliceOfNDistinct(anyStore, 2, copies, rapid.ID).Draw(t, "members")
			m.in.Sets = append(m.in.Sets, Set{ID: id + 1, Members: members, Copies: uint8(copies), Used: true, Bytes: 5})
		}
		onOneNode := func(members []cluster.StoreID) bool {
			return len(members) > 1 && !slices.ContainsFunc(members, func(id cluster.StoreID) bool { return nodeOf[id] != nodeOf[members[0]] })
		}
		for steps, more := 0, true; more; steps++ {
			p := NewPlan(&m.in)
			for _, x := range p.Moves {
				if onOneNode(x.Members()) && len(x.Members()) == int(x.Set.Copies) {
					t.Fatalf("the move %+v puts all copies on one node", x)
				}
			}
			more = m.step(p)
			if steps == 200 {
				t.Fatal("the steps do not end")
			}
		}
		for _, s := range m.in.Sets {
			usable := !slices.ContainsFunc(s.Members, func(id cluster.StoreID) bool { return !m.in.Stores[id-1].Up })
			if s.State == Writable && usable && onOneNode(s.Members) {
				t.Fatalf("clients can write to %s", show(&s))
			}
		}
	})
}
