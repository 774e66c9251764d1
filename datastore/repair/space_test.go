package repair

import (
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestRepairOfFullCluster loses disks of clusters that are nearly full, and checks how far repair
// gets, how full it makes a disk, and on how many nodes clients can still write.
func TestRepairOfFullCluster(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, perNode, lost int
		code                 cluster.Code
		fill                 float64
		removed, awaited     bool

		repaired  bool
		highest   float64
		withSpace int
	}{
		"a failed disk at 84%":         {nodes: 4, perNode: 5, lost: 1, fill: 0.84, repaired: true, highest: 92, withSpace: 4},
		"a failed disk at 88%":         {nodes: 4, perNode: 5, lost: 1, fill: 0.88, repaired: true, highest: 96, withSpace: 4},
		"a removed disk at 88%":        {nodes: 4, perNode: 5, lost: 1, fill: 0.88, removed: true, repaired: true, highest: 96, withSpace: 4},
		"a removed disk at 90%":        {nodes: 4, perNode: 5, lost: 1, fill: 0.90, removed: true, repaired: true, highest: 96},
		"a disk that may return":       {nodes: 4, perNode: 5, lost: 1, fill: 0.88, awaited: true, highest: 89, withSpace: 4},
		"one of three nodes is down":   {nodes: 3, perNode: 2, lost: 2, fill: 0.75, highest: 82, withSpace: 2},
		"one of three nodes, removed":  {nodes: 3, perNode: 2, lost: 2, fill: 0.63, removed: true, highest: 82, withSpace: 2},
		"one of four nodes at 67%":     {nodes: 4, perNode: 2, lost: 2, fill: 0.67, repaired: true, highest: 92, withSpace: 3},
		"one of four nodes at 71%":     {nodes: 4, perNode: 2, lost: 2, fill: 0.71, highest: 83, withSpace: 3},
		"a repair that cannot finish":  {nodes: 4, perNode: 2, lost: 2, fill: 0.80, removed: true, highest: 83, withSpace: 3},
		"endangered data takes it all": {nodes: 4, perNode: 2, lost: 2, fill: 0.71, code: cluster.Code{K: 2, M: 1}, repaired: true, highest: 96},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, c.nodes, c.perNode, c.code, c.fill)
			var lost uint64
			for i := range c.lost {
				lost += s.in.Stores[i].Space.Stored
				s.in.Stores[i].Awaited = c.awaited
			}
			s.lose(c.lost, c.removed)
			waits := s.finish()
			// In a full cluster, some third copies may have to share a node until there is space.
			waits = slices.DeleteFunc(waits, func(w Wait) bool { return w.Reason == Domain && c.fill >= 0.9 })
			if repaired := len(waits) == 0; repaired != c.repaired {
				t.Errorf("these sets wait: %+v", waits)
			}
			if len(waits) > 0 && !strings.Contains(waits[0].Why, "iB of space is missing") {
				t.Errorf("the reason is %q", waits[0].Why)
			}
			if _, highest := s.fills(); highest > c.highest {
				t.Errorf("a disk is %.1f%% full", highest)
			}
			if s.copied > lost+lost/10 {
				t.Errorf("%d bytes were copied for %d", s.copied, lost)
			}
			withSpace := varietyOf(filter(s.in.Stores, func(d *disk) bool { return d.Up && d.Space.Free >= d.Space.ClientFloor+siteDisk/100 }))
			if withSpace.nodes < c.withSpace {
				t.Errorf("clients have space on %d nodes", withSpace.nodes)
			}
		})
	}
}

// TestFullDiskIsReplaced drains a disk that is fuller than ordinary moves would make its replacement.
func TestFullDiskIsReplaced(t *testing.T) {
	s := newSite(t, 3, 1, cluster.Code{}, 0.915)
	s.in.Stores[0].Draining = true
	s.addDisk(s.in.Stores[0].Node)
	if waits := s.finish(); len(waits) > 0 {
		t.Errorf("these sets wait: %+v", waits)
	}
}

// TestBalancingUnblocksDrain drains a disk of a full cluster, whose empty disks are in one node and cannot take
// all of its sets. Balancing must make room for the rest.
func TestBalancingUnblocksDrain(t *testing.T) {
	s := newSite(t, 6, 2, cluster.Code{K: 2, M: 1}, 0.915)
	s.in.Stores[0].Draining = true
	s.addDisk(s.in.Stores[2].Node)
	s.addDisk(s.in.Stores[2].Node)
	if waits := s.finish(); len(waits) == 0 {
		t.Fatal("the drain needs no balancing")
	}
	s.in.Balance = true
	if waits := s.finish(); len(waits) > 0 {
		t.Errorf("with balancing, these sets wait: %+v", waits)
	}
}

// TestRepairAddsNoCombination checks that the sets of one combination all get the same new member.
func TestRepairAddsNoCombination(t *testing.T) {
	s := newSite(t, 6, 6, cluster.Code{}, 0.5)
	before := s.combinations()
	s.lose(1, false)
	s.finish()
	if after := s.combinations(); after > before {
		t.Errorf("%d combinations have become %d", before, after)
	}
}

// TestRebalanceOntoNewNode checks that a rebalance of a full cluster ends within five points, and
// moves little besides what the new node receives.
func TestRebalanceOntoNewNode(t *testing.T) {
	s := newSite(t, 4, 3, cluster.Code{}, 0.88)
	for range 3 {
		s.addDisk("new")
	}
	s.in.Balance = true
	s.finish()
	lowest, highest := s.fills()
	if highest-lowest > 5 {
		t.Errorf("the disks are %.1f to %.1f%% full", lowest, highest)
	}
	if disks := float64(s.copied) / siteDisk; disks > 1.1*3*highest/100 {
		t.Errorf("it has moved the capacity of %.1f disks", disks)
	}
}

// TestMovesAreLimitedByDisk loses a node, and checks the limits for targets and sources, the spread
// over nodes, and an explicit limit.
func TestMovesAreLimitedByDisk(t *testing.T) {
	s := newSite(t, 6, 6, cluster.Code{}, 0.5)
	s.lose(6, false)
	moves := s.plan().Moves
	in, out, nodes := map[cluster.StoreID]int{}, map[cluster.StoreID]int{}, map[cluster.NodeID]int{}
	for _, m := range moves {
		node := s.in.Stores[m.To-1].Node
		in[m.To]++
		nodes[node]++
		for _, id := range m.Set.Members {
			out[id] += oneIf(id != m.From)
		}
		overused := slices.ContainsFunc(m.Set.Members, func(id cluster.StoreID) bool { return out[id] > readsPerDisk })
		if in[m.To] > 1 || overused || nodes[node] > len(moves)/5+2 {
			t.Fatalf("the move %+v exceeds a limit", m)
		}
	}
	if len(moves) < 15 {
		t.Errorf("30 disks receive only %d moves", len(moves))
	}
	s.in.Parallel = 4
	if n := len(s.plan().Moves); n != 4 {
		t.Errorf("a limit of 4 gives %d moves", n)
	}
}

// TestLeadersSpareTheSameDisks gives two leaders slightly different figures for equally full disks.
// If they spared different disks of a node, each would fill the disk that the other has spared.
func TestLeadersSpareTheSameDisks(t *testing.T) {
	s := newSite(t, 3, 2, cluster.Code{}, 0.5)
	spared := func(emptier int) (ids []cluster.StoreID) {
		for i := range s.in.Stores {
			d := &s.in.Stores[i]
			d.Space.Free = d.floor(headroomLimit) + uint64(oneIf(i%2 == emptier))<<20
		}
		q := newQueue(newPlanner(&s.in), nil)
		for l, last := range q.spaceOf(cluster.AnyDisk).last {
			if last {
				ids = append(ids, l.ID)
			}
		}
		slices.Sort(ids)
		return ids
	}
	first := spared(0)
	second := spared(1)
	if len(first) != 3 || !slices.Equal(first, second) {
		t.Errorf("one leader spares the disks %v, and the other %v", first, second)
	}
}

// TestUnaskedMovesSpareLastSpace gives each disk only the clients' headroom. A set with two copies on
// one node, and a set that lacks its third copy, must not take that headroom.
func TestUnaskedMovesSpareLastSpace(t *testing.T) {
	s := newSite(t, 3, 1, cluster.Code{}, 0.5)
	s.addDisk(s.in.Stores[0].Node)
	for i := range s.in.Stores {
		d := &s.in.Stores[i]
		d.Space.Free = d.floor(headroomLimit)
		d.Space.Stored = 0
	}
	s.in.Stores[3].Full = true
	for _, members := range [][]cluster.StoreID{{1, 2, 4}, {1, 2}} {
		s.in.Sets = []Set{{ID: 1, Members: members, Copies: 3, Used: true, Closed: true, Counted: true, Blobs: 1, Bytes: siteDisk / 100}}
		if plan := NewPlan(&s.in); len(plan.Moves) > 0 || len(plan.Waits) != 1 {
			t.Errorf("the set on %v gives the moves %+v and the waits %+v", members, plan.Moves, plan.Waits)
		}
	}
}
