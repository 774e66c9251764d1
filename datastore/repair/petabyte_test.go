package repair

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const (
	siteDisk      = 20e12 // bytes
	siteDiskSpeed = 150e6 // bytes per second, for reads and writes together
	siteTick      = 300   // seconds; a finished move is replaced only at the next tick
)

// A site simulates the disks and the network under the real planner, with one volume, the default
// settings and no clients.
type site struct {
	t       testing.TB
	in      Input
	code    cluster.Code
	perNode int
	copied  uint64
}

// newSite returns a site whose disks are equally full on average.
func newSite(t testing.TB, nodes, perNode int, code cluster.Code, fill float64) *site {
	s := &site{t: t, in: Input{Seed: 1, Bytes: 1e15}, code: code, perNode: perNode}
	if !code.IsZero() {
		s.in.Codes = []cluster.Code{code}
	}
	for i := range nodes * perNode {
		s.addDisk(cluster.NodeID(fmt.Sprint("n", i/perNode)))
	}
	s.plan()
	s.write(fill)
	return s
}

func (s *site) addDisk(node cluster.NodeID) {
	s.in.Stores = append(s.in.Stores, Store{
		ID: cluster.StoreID(len(s.in.Stores) + 1), Node: node, Up: true, Capacity: siteDisk, Measured: true,
		Space: Space{Free: siteDisk, ClientFloor: 0.08 * siteDisk, RepairFloor: 0.04 * siteDisk},
	})
}

// takesWrites reports whether clients write the site's class to a set.
func (s *site) takesWrites(set *Set) bool {
	return !set.Closed && set.State == Writable && set.Code == s.code && len(set.Members) >= 3
}

// write fills the empty site. Like clients, it gives less to the sets whose members are fuller.
func (s *site) write(fill float64) {
	open := slices.DeleteFunc(slices.Clone(s.in.Sets), func(set Set) bool { return !s.takesWrites(&set) })
	for i := range open {
		open[i].Bytes = siteDisk
	}
	for range 20 {
		stored := make([]float64, len(s.in.Stores)+1)
		for _, set := range open {
			for _, id := range set.Members {
				stored[id] += float64(set.Bytes)
			}
		}
		for i, set := range open {
			factor := 0.0
			for _, id := range set.Members {
				factor += fill * siteDisk / stored[id] / float64(len(set.Members))
			}
			open[i].Bytes = uint64(factor * float64(set.Bytes))
		}
	}
	for _, set := range open {
		set.Used, set.Counted = true, true
		for size := SetLimit(siteDisk); set.Bytes > size; set.Bytes -= size {
			closed := set
			closed.ID, closed.Closed, closed.Bytes = cluster.ReplicaSetID(len(s.in.Sets)+1), true, size
			s.in.Sets = append(s.in.Sets, closed)
		}
		s.in.Sets[set.ID-1] = set
	}
	s.measure()
}

// measure derives the stores' space from the sets and the running moves.
func (s *site) measure() {
	stored := make([]uint64, len(s.in.Stores)+1)
	for i := range s.in.Sets {
		for _, id := range s.in.Sets[i].Members {
			stored[id] += s.in.Sets[i].Bytes
		}
	}
	for _, m := range s.in.Busy {
		stored[m.To] += m.Set.Bytes
	}
	for i := range s.in.Stores {
		d := &s.in.Stores[i]
		if stored[d.ID] > siteDisk-d.Space.RepairFloor {
			s.t.Fatalf("disk %d is above the repair watermark, with %d bytes", d.ID, stored[d.ID])
		}
		d.Space.Stored, d.Space.Free = stored[d.ID], siteDisk-stored[d.ID]
		d.Fill, d.NoRoom = uint8(100*stored[d.ID]/siteDisk), d.Space.Free < d.Space.ClientFloor
	}
	MarkAhead(s.in.Stores)
}

// plan returns the first plan that changes no sets.
func (s *site) plan() Plan {
	s.measure()
	for {
		p := NewPlan(&s.in)
		if len(p.Put) == 0 {
			return p
		}
		for _, set := range p.Put {
			if set.ID == 0 {
				s.in.Sets = append(s.in.Sets, Set{})
				set.ID = cluster.ReplicaSetID(len(s.in.Sets))
			}
			s.in.Sets[set.ID-1] = set
		}
	}
}

// nextMoves is plan without the sets for new data, which a repair without clients does not need.
func (s *site) nextMoves() Plan {
	s.measure()
	p := newPlanner(&s.in)
	p.move(p.look())
	return p.plan
}

// lose makes the first disks lost.
func (s *site) lose(disks int, removed bool) {
	for i := range disks {
		d := &s.in.Stores[i]
		d.Up, d.Lost, d.Removed = false, true, removed
	}
}

// speeds returns the bytes that each running move writes in a second. A move shares the rate of
// its target's node, and the speed of each disk that it uses. A shard costs k reads.
func (s *site) speeds() (speeds []float64) {
	k := float64(s.code.Takes())
	into, work := map[cluster.NodeID]float64{}, map[cluster.StoreID]float64{}
	sources := func(m Move) []cluster.StoreID {
		return slices.DeleteFunc(slices.Clone(m.Set.Members), func(id cluster.StoreID) bool { return !s.in.Stores[id-1].Up })
	}
	for _, m := range s.in.Busy {
		into[s.in.Stores[m.To-1].Node]++
		work[m.To]++
		from := sources(m)
		for _, id := range from {
			work[id] += k / float64(len(from))
		}
	}
	for _, m := range s.in.Busy {
		speed := min(float64(pace.NodePullRate(s.perNode))/into[s.in.Stores[m.To-1].Node], pace.DiskPullRate) / k
		for _, id := range append(sources(m), m.To) {
			speed = min(speed, siteDiskSpeed/work[id])
		}
		speeds = append(speeds, speed)
	}
	return speeds
}

// run makes all moves that can be made, and returns their hours and the sets that are left waiting.
func (s *site) run(tick float64) (hours float64, waits []Wait) {
	left := map[cluster.ReplicaSetID]float64{}
	s.plan()
	for {
		p := s.nextMoves()
		for _, m := range p.Moves {
			s.in.Busy = append(s.in.Busy, m)
			s.in.Sets[m.Set.ID-1].State = ReadOnly
			left[m.Set.ID] = float64(m.Set.Bytes)
			s.copied += m.Set.Bytes
		}
		if len(s.in.Busy) == 0 {
			return hours, s.plan().Waits
		}
		speeds, step := s.speeds(), math.Inf(1)
		for i, m := range s.in.Busy {
			step = min(step, tick*math.Ceil(left[m.Set.ID]/speeds[i]/tick))
		}
		hours += step / 3600
		for i, m := range s.in.Busy {
			left[m.Set.ID] -= step * speeds[i]
			if set := &s.in.Sets[m.Set.ID-1]; left[set.ID] <= 0 {
				set.Members, set.State = m.Members(), Writable
			}
		}
		s.in.Busy = slices.DeleteFunc(s.in.Busy, func(m Move) bool { return left[m.Set.ID] <= 0 })
	}
}

// finish is run without the times, which needs far fewer plans.
func (s *site) finish() []Wait {
	_, waits := s.run(1e9)
	return waits
}

// timeRepair loses the first disks of a copy of the site, and returns the hours until all data is repaired.
func (s *site) timeRepair(disks int) float64 {
	c := *s
	c.in.Sets, c.in.Stores = slices.Clone(s.in.Sets), slices.Clone(s.in.Stores)
	node := c.in.Stores[0].Node
	for i := range c.in.Stores {
		if d := &c.in.Stores[i]; disks > 0 && d.Up && d.Node == node {
			d.Up, d.Lost = false, true
			disks--
		}
	}
	hours, waits := c.run(siteTick)
	if len(waits) > 0 {
		s.t.Fatalf("%d sets are not repaired: %s", len(waits), waits[0].Why)
	}
	return hours
}

// combinations counts the distinct combinations of disks that have data, or will get some.
func (s *site) combinations() int {
	seen := map[shape]bool{}
	for i := range s.in.Sets {
		if set := &s.in.Sets[i]; set.Used || s.takesWrites(set) {
			seen[set.shape()] = true
		}
	}
	return len(seen)
}

// fills returns the lowest and the highest percentage of a disk that is up.
func (s *site) fills() (lowest, highest float64) {
	lowest = 100
	for _, d := range s.in.Stores {
		if fill := 100 * float64(d.Space.Stored) / siteDisk; d.Up {
			lowest, highest = min(lowest, fill), max(highest, fill)
		}
	}
	return lowest, highest
}

// replaceDisks loses random disks in turn. Each is repaired and replaced, and then the site is rebalanced.
func (s *site) replaceDisks(count int) {
	random := rand.New(rand.NewPCG(1, 1))
	for count > 0 {
		d := &s.in.Stores[random.IntN(len(s.in.Stores))]
		if d.Lost {
			continue
		}
		d.Up, d.Lost, d.Removed = false, true, true
		s.finish()
		s.addDisk(d.Node)
		s.in.Balance = true
		s.finish()
		s.in.Balance = false
		count--
	}
}

// failureRate is the yearly chance that a disk fails, and also that a node is lost with its disks.
const failureRate = 0.02

// yearlyRisk bounds the chance that independent failures lose data within a year: that one of three
// members of a combination fails while the other two are being repaired.
func (s *site) yearlyRisk(diskHours, nodeHours float64) float64 {
	w := float64(max(3, s.code.Shards()))
	triples := float64(s.combinations()) * w * (w - 1) * (w - 2) / 6
	away := failureRate * (diskHours + nodeHours) / (365 * 24)
	rate := failureRate
	if nodeHours > 0 {
		rate += failureRate
	}
	return triples * 3 * rate * away * away
}

// TestPetabyte times the repair of a disk and of a node, on nodes with 24 disks that are 70% full.
// On nine nodes it repeats that after five years of replaced disks, and compares the risk of a loss
// with that of a new cluster under release 0.5.
func TestPetabyte(t *testing.T) {
	testtier.FullOnly(t)
	type hours struct{ disk, node float64 }
	for _, c := range []struct {
		name          string
		code          cluster.Code
		most, earlier hours
	}{
		{"copies=3", cluster.Code{}, hours{5, 3 * 24}, hours{13.6, 13 * 24}},
		{"ec=4+2", cluster.Code{K: 4, M: 2}, hours{10, 7 * 24}, hours{75, 53 * 24}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t, 9, 24, c.code, 0.7)
			if testtier.Pick(true, false) {
				if h := s.timeRepair(1); h > c.most.disk {
					t.Errorf("a disk takes %.1f hours", h)
				}
				return
			}
			risks := func(name string, s *site, h hours) (disks, all float64) {
				disks, all = s.yearlyRisk(h.disk, 0), s.yearlyRisk(h.disk, h.node)
				t.Logf("%s: a disk %.1f h, a node %.1f h; %d sets, %d combinations; yearly risk %.1e from disks, %.1e with nodes",
					name, h.disk, h.node, len(s.in.Sets), s.combinations(), disks, all)
				return disks, all
			}
			disksBefore, allBefore := risks("nine nodes with the times of 0.5", s, c.earlier)
			check := func(name string, s *site, most hours) hours {
				h := hours{s.timeRepair(1), s.timeRepair(24)}
				if h.disk > most.disk || h.node > most.node {
					t.Errorf("%s: the hours are %+v, want at most %+v", name, h, most)
				}
				if disks, all := risks(name, s, h); disks > disksBefore || all > allBefore {
					t.Errorf("%s: the risk has risen", name)
				}
				return h
			}
			nine := check("nine nodes", s, c.most)
			if !c.code.IsZero() {
				nine.disk = c.most.disk // the shards of one disk have as many targets in any cluster
			}
			check("thirty nodes", newSite(t, 30, 24, c.code, 0.7), nine)
			s.replaceDisks(int(5 * failureRate * float64(len(s.in.Stores))))
			check("nine nodes after five years", s, c.most)
		})
	}
}

// BenchmarkPetabytePlan plans for thirty nodes, of which one is lost or new.
func BenchmarkPetabytePlan(b *testing.B) {
	for name, change := range map[string]func(*site){
		"idle":   func(*site) {},
		"repair": func(s *site) { s.lose(24, false) },
		"rebalance": func(s *site) {
			s.in.Balance = true
			for range 24 {
				s.addDisk("new")
			}
		},
	} {
		b.Run(name, func(b *testing.B) {
			s := newSite(b, 30, 24, cluster.Code{}, 0.7)
			change(s)
			s.in.Busy = s.plan().Moves
			for b.Loop() {
				NewPlan(&s.in)
			}
		})
	}
}
