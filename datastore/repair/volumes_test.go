package repair_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const diskBytes = 20e12

// An estate is some volumes with three copies on shared disks, under the real planner. Moves take no time.
type estate struct {
	stores  []repair.Store
	volumes []*repair.Input
	random  *rand.Rand
	moved   uint64
}

func (e *estate) addNode(disks int) {
	node := cluster.NodeID(fmt.Sprint("n", len(e.stores)))
	for range disks {
		e.stores = append(e.stores, repair.Store{
			ID: cluster.StoreID(len(e.stores) + 1), Node: node, Up: true, Capacity: diskBytes, Measured: true,
			Space: repair.Space{Free: diskBytes, ClientFloor: 0.08 * diskBytes, RepairFloor: 0.04 * diskBytes},
		})
	}
}

func (e *estate) store(id cluster.StoreID, bytes int64) {
	d := &e.stores[id-1]
	d.Space.Stored = uint64(int64(d.Space.Stored) + bytes)
	d.Space.Free = diskBytes - d.Space.Stored
	d.Fill, d.NoRoom = uint8(100*d.Space.Stored/diskBytes), d.Space.Free < d.Space.ClientFloor
}

func (e *estate) plan(v *repair.Input) repair.Plan {
	repair.MarkAhead(e.stores)
	for v.Stores = e.stores; ; {
		p := repair.NewPlan(v)
		if len(p.Put) == 0 {
			return p
		}
		for _, s := range p.Put {
			if s.ID == 0 {
				v.Sets = append(v.Sets, repair.Set{})
				s.ID = cluster.ReplicaSetID(len(v.Sets))
			}
			v.Sets[s.ID-1] = s
		}
	}
}

// write adds bytes to a volume. Like a client, it gives each piece to the emptiest of a few sets.
func (e *estate) write(v *repair.Input, bytes uint64) {
	const piece = diskBytes / 10000
	v.Bytes += bytes
	e.plan(v)
	var open []cluster.ReplicaSetID
	for _, s := range v.Sets {
		if !s.Closed && s.State == repair.Writable && len(s.Members) == 3 {
			open = append(open, s.ID)
		}
	}
	stored := func(s *repair.Set) (sum uint64) {
		for _, id := range s.Members {
			sum += e.stores[id-1].Space.Stored
		}
		return sum
	}
	for range bytes / piece {
		s := &v.Sets[open[e.random.IntN(len(open))]-1]
		for range 12 {
			if other := &v.Sets[open[e.random.IntN(len(open))]-1]; stored(other)+0.015*diskBytes < stored(s) {
				s = other
			}
		}
		s.Used, s.Counted, s.Bytes = true, true, s.Bytes+piece
		for _, id := range s.Members {
			e.store(id, piece)
		}
		if s.Bytes > repair.SetLimit(diskBytes) {
			closed := *s
			closed.ID, closed.Closed, closed.Bytes, s.Bytes = cluster.ReplicaSetID(len(v.Sets)+1), true, s.Bytes-piece, piece
			v.Sets = append(v.Sets, closed)
		}
	}
}

// rebalance lets the volumes move in turn until none has a move left.
func (e *estate) rebalance(t *testing.T) {
	for rounds, moving := 0, true; moving; rounds++ {
		if rounds == 3000 {
			t.Fatal("the moves do not end")
		}
		moving = false
		for _, v := range e.volumes {
			v.Balance = true
			p := e.plan(v)
			v.Balanced = p.Balanced
			for _, m := range p.Moves {
				v.Sets[m.Set.ID-1].Members = m.Members()
				e.store(m.From, -int64(m.Set.Bytes))
				e.store(m.To, int64(m.Set.Bytes))
				e.moved, moving = e.moved+m.Set.Bytes, true
			}
			v.Balance = false
		}
	}
}

func (e *estate) fills() (lowest, highest uint8) {
	byFill := func(a, b repair.Store) int { return int(a.Fill) - int(b.Fill) }
	return slices.MinFunc(e.stores, byFill).Fill, slices.MaxFunc(e.stores, byFill).Fill
}

// yearlyRisk returns the chance that independent failures lose data within a year, given the hours that the
// repair of a disk and of a node takes. Data is lost if each member of a set fails, alone or with its
// node. Many sets share such a triple of failures, and each triple counts once.
func (e *estate) yearlyRisk(diskHours, nodeHours float64) (risk float64) {
	const failureRate = 0.02 // of disks and of nodes, in a year
	seen := map[[3]string]bool{}
	for _, v := range e.volumes {
		for _, s := range v.Sets {
			for withNode := 0; withNode < 8 && s.Used; withNode++ { // a bit for each member
				var failures [3]string
				var away [3]float64 // the share of the time for which each is being repaired
				for i, id := range s.Members {
					failures[i], away[i] = fmt.Sprint(id), failureRate*diskHours/(365*24)
					if withNode>>i&1 == 1 {
						failures[i], away[i] = string(e.stores[id-1].Node), failureRate*nodeHours/(365*24)
					}
				}
				slices.Sort(failures[:])
				if !seen[failures] {
					risk += failureRate * (away[0]*away[1] + away[0]*away[2] + away[1]*away[2])
				}
				seen[failures] = true
			}
		}
	}
	return risk
}

// TestNewNodeGetsItsShare adds a node to six nodes with 24 disks that are 85% full. However many volumes there
// are, the disks must become even, little else may move, and the risk of a loss must stay within bounds.
func TestNewNodeGetsItsShare(t *testing.T) {
	testtier.FullOnly(t)
	const nodes, disks, fill, steps = 6, 24, 0.85, 10
	var risks []float64
	for _, count := range []int{1, 40} {
		e := &estate{random: rand.New(rand.NewPCG(1, 1))}
		for range nodes {
			e.addNode(disks)
		}
		for i := range count {
			e.volumes = append(e.volumes, &repair.Input{Seed: uint64(i + 1)})
		}
		for range steps {
			for _, v := range e.volumes {
				e.write(v, uint64(fill*nodes*disks*diskBytes/3/steps/float64(count)))
			}
		}
		e.addNode(disks)
		e.rebalance(t)
		lowest, highest := e.fills()
		shares := float64(e.moved) / (fill * nodes / (nodes + 1) * disks * diskBytes)
		risks = append(risks, e.yearlyRisk(3.6, 24))
		t.Logf("%d volumes: the disks are %d to %d%% full; %.2f times the node's share has moved; the yearly risk is %.1e",
			count, lowest, highest, shares, risks[len(risks)-1])
		if highest-lowest > 5 || shares > 1.2 {
			t.Errorf("%d volumes are not balanced well", count)
		}
	}
	if risks[1] > 10*risks[0] {
		t.Errorf("many volumes raise the risk %.1f times", risks[1]/risks[0])
	}
}

// addToRack adds a node to a rack.
func (e *estate) addToRack(rack rune, disks int) {
	e.addNode(disks)
	for i := len(e.stores) - disks; i < len(e.stores); i++ {
		e.stores[i].Rack = string(rack)
	}
}

// rewrite deletes at least so many bytes of a volume, in halves of random sets, and writes as many.
func (e *estate) rewrite(v *repair.Input, bytes uint64) (written uint64) {
	for written < bytes {
		s := &v.Sets[e.random.IntN(len(v.Sets))]
		half := s.Bytes / 2
		s.Bytes -= half
		written += half
		for _, id := range s.Members {
			e.store(id, -int64(half))
		}
	}
	v.Bytes -= written
	e.write(v, written)
	return written
}

// spreadInRacks returns the greatest difference between the fills of two disks in one rack.
func (e *estate) spreadInRacks() (most int) {
	for _, a := range e.stores {
		for _, b := range e.stores {
			if a.Rack == b.Rack {
				most = max(most, int(a.Fill)-int(b.Fill))
			}
		}
	}
	return most
}

// TestUnequalRacksRest has racks whose fills must differ widely, so that balancing stays enabled. Rewriting all
// data must move none, and a new disk in the fullest rack must get its share.
func TestUnequalRacksRest(t *testing.T) {
	testtier.FullOnly(t)
	const disks, volumes, steps = 12, 3, 10
	const step = 0.75 * disks * diskBytes / volumes / steps
	for _, racks := range []string{"abbccc", "abcddd"} { // the rack of each node
		e := &estate{random: rand.New(rand.NewPCG(1, 1))}
		for _, rack := range racks {
			e.addToRack(rack, disks)
		}
		for i := range volumes {
			e.volumes = append(e.volumes, &repair.Input{Seed: uint64(i + 1)})
		}
		for range steps {
			for _, v := range e.volumes {
				e.write(v, step)
			}
		}
		e.rebalance(t)
		e.moved = 0
		var written uint64
		for range 2 * steps {
			for _, v := range e.volumes {
				written += e.rewrite(v, step/2)
			}
			e.rebalance(t)
		}
		if e.moved > 0 || e.spreadInRacks() > 5 {
			t.Errorf("%s: writing %d GB has moved %d GB, and left a spread of %d in a rack", racks, written/1e9, e.moved/1e9, e.spreadInRacks())
		}
		e.moved = 0
		e.addToRack('a', 1)
		e.rebalance(t)
		shares := float64(e.moved) / float64(e.stores[len(e.stores)-1].Space.Stored)
		t.Logf("%s: a new disk has moved %.2f times its share, and left a spread of %d in a rack", racks, shares, e.spreadInRacks())
		if e.spreadInRacks() > 4 || shares > 1.2 {
			t.Errorf("%s: the new disk is not balanced well", racks)
		}
	}
}
