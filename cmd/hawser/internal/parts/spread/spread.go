// Package spread plans the moves that distribute floating addresses evenly.
package spread

import (
	"cmp"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
)

// A Move hands an address off to another node.
type Move struct {
	Address string         `json:"address"`
	From    cluster.NodeID `json:"from"`
	To      cluster.NodeID `json:"to"`
	Clients int            `json:"clients"`
}

// Plan distributes addresses over nodes, which must not be empty. Its goals, in order:
// addresses are at home, each group is even, the totals are even, and few addresses move.
// Of a group's addresses on one node, those with the fewest clients move.
func Plan(addresses []member.IdentityStatus, nodes []cluster.NodeID) []Move {
	addresses = slices.Clone(addresses)
	slices.SortStableFunc(addresses, func(a, b member.IdentityStatus) int { return cmp.Compare(b.Clients, a.Clients) })
	moves := []Move{}
	move := func(a member.IdentityStatus, to int) {
		if a.Node != nodes[to] {
			moves = append(moves, Move{Address: a.Address, From: a.Node, To: nodes[to], Clients: a.Clients})
		}
	}
	t, groups := newTable(len(addresses), len(nodes)), map[string]int{}
	var free, leaving []member.IdentityStatus
	for _, a := range addresses {
		if _, ok := groups[a.Group]; !ok {
			groups[a.Group], t.cells = len(t.cells), append(t.cells, make([]cell, len(nodes)))
		}
		row := t.cells[groups[a.Group]]
		if home := slices.Index(nodes, a.Home); home >= 0 {
			row[home].pinned++
			t.totals[home]++
			move(a, home)
			continue
		}
		if n := slices.Index(nodes, a.Node); n >= 0 {
			row[n].current++
		}
		free = append(free, a)
	}
	for _, a := range free {
		t.add(groups[a.Group])
	}
	for _, a := range free {
		if row, n := t.cells[groups[a.Group]], slices.Index(nodes, a.Node); n >= 0 && row[n].target > 0 {
			row[n].target--
		} else {
			leaving = append(leaving, a)
		}
	}
	for _, a := range leaving {
		row := t.cells[groups[a.Group]]
		n := slices.IndexFunc(row, func(c cell) bool { return c.target > 0 })
		row[n].target--
		move(a, n)
	}
	return moves
}

// A cell counts one group's addresses on one node. Current and target exclude those that
// are pinned to their home.
type cell struct{ pinned, current, target int64 }

// A table finds the targets as a minimum-cost flow from groups to nodes. An address costs
// more the fuller its cell and its node are, and 1 more if it has to move.
type table struct {
	cells                    [][]cell // by group and node
	totals                   []int64  // by node
	groupWeight, totalWeight int64    // each outweighs all the lesser goals
}

func newTable(addresses, nodes int) *table {
	w := int64(addresses + 1)
	return &table{totals: make([]int64, nodes), groupWeight: w * w, totalWeight: w}
}

// cost returns the cost of the nth address in a cell.
func (t *table) cost(c cell, nth int64) int64 {
	cost := t.groupWeight * (c.pinned + nth)
	if nth > c.current {
		cost++
	}
	return cost
}

// add places one more address of a group along the cheapest path (Bellman-Ford), on which
// it may displace addresses of other groups.
func (t *table) add(group int) {
	type label struct {
		cost int64
		from int
	}
	unreached := label{cost: math.MaxInt64}
	groups, nodes := slices.Repeat([]label{unreached}, len(t.cells)), slices.Repeat([]label{unreached}, len(t.totals))
	groups[group].cost = 0
	for changed := true; changed; {
		changed = false
		relax := func(to *label, via label, from int, cost int64) {
			if via != unreached && via.cost+cost < to.cost {
				*to, changed = label{via.cost + cost, from}, true
			}
		}
		for g, row := range t.cells {
			for n, c := range row {
				relax(&nodes[n], groups[g], g, t.cost(c, c.target+1))
				if c.target > 0 {
					relax(&groups[g], nodes[n], n, -t.cost(c, c.target))
				}
			}
		}
	}
	n := 0
	for other := range nodes {
		if nodes[other].cost+t.totalWeight*t.totals[other] < nodes[n].cost+t.totalWeight*t.totals[n] {
			n = other
		}
	}
	t.totals[n]++
	for {
		g := nodes[n].from
		if t.cells[g][n].target++; g == group {
			return
		}
		n = groups[g].from
		t.cells[g][n].target--
	}
}
