package repair

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster"
)

// is puts a store into a state that is told by a word, if it is one.
func (s *Store) is(word string) bool {
	switch word {
	case "down":
		s.Up = false
	case "lost":
		s.Up, s.Lost = false, true
	case "readable":
		s.Up, s.Lost, s.Readable = false, true, true
	case "removed":
		s.Up, s.Lost, s.Removed = false, true, true
	case "slow":
		s.Slow = true
	case "awaited":
		s.Up, s.Lost, s.Awaited = false, true, true
	case "excused":
		s.Up, s.Excused = false, true
	case "draining":
		s.Draining = true
	case "full":
		s.Full = true
	case "ssd", "hdd":
		s.Disk, _ = cluster.ParseDiskClass(word)
	default:
		return false
	}
	return true
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// readStores reads lines like "3 n2/r1 down draining ssd 40 fill=85": number, node, rack, states and capacity.
// A store with a fill, in percent, is measured and has the default watermarks. "surplus=5" and
// "foreign=5" say how much of that fill no set needs, and how much is not Hawser's. "fs=1" is its file system.
func readStores(text string) (stores []Store) {
	for line := range strings.Lines(text) {
		w := strings.Fields(line)
		if len(w) == 0 {
			continue
		}
		id, _ := strconv.Atoi(w[0])
		node, rack, _ := strings.Cut(w[1], "/")
		s := Store{ID: cluster.StoreID(id), Node: cluster.NodeID(node), Rack: rack, Up: true, Capacity: 100}
		for _, x := range w[2:] {
			if fill, ok := strings.CutPrefix(x, "fill="); ok {
				percent, _ := strconv.ParseFloat(fill, 64)
				s.Measured = true
				s.setStored(uint64(percent / 100 * float64(s.Capacity)))
			} else if id, ok := strings.CutPrefix(x, "fs="); ok {
				s.FileSystem, _ = strconv.ParseUint(id, 10, 64)
			} else if part, percent, ok := strings.Cut(x, "="); ok {
				n, _ := strconv.ParseUint(percent, 10, 64)
				s.setPart(part, n*s.Capacity/100)
			} else if !s.is(x) {
				s.Capacity, _ = strconv.ParseUint(x, 10, 64)
			}
		}
		stores = append(stores, s)
	}
	return stores
}

// setPart declares a part of a store's fill to be surplus or foreign.
func (s *Store) setPart(part string, bytes uint64) {
	if part == "surplus" {
		s.Space.Surplus = int64(bytes)
	} else {
		s.Space.Stored -= bytes
	}
}

// setStored derives the space of a measured store from its data.
func (s *Store) setStored(bytes uint64) {
	s.Space = Space{Stored: bytes, Free: s.Capacity - bytes, ClientFloor: s.Capacity * 8 / 100, RepairFloor: s.Capacity * 4 / 100}
	s.Fill, s.NoRoom, s.Full = uint8(100*bytes/s.Capacity), s.Space.Free < s.Space.ClientFloor, s.Space.Free < s.Space.RepairFloor
}

// readSets reads lines like "7: 1 2 3 copies=3 used read-only begun=4 bytes=10 disk=ssd".
func readSets(t *testing.T, text string) (sets []Set) {
	for line := range strings.Lines(text) {
		head, rest, ok := strings.Cut(line, ":")
		if !ok {
			continue
		}
		id, _ := strconv.Atoi(strings.TrimSpace(head))
		s := Set{ID: cluster.ReplicaSetID(id), Epoch: 1}
		for w := range strings.FieldsSeq(rest) {
			name, value, _ := strings.Cut(w, "=")
			n, _ := strconv.Atoi(value)
			switch name {
			case "copies":
				s.Copies = uint8(n)
			case "used":
				s.Used = true
			case "closed":
				s.Closed = true
			case "read-only":
				s.State = ReadOnly
			case "retired":
				s.State = Retired
			case "begun":
				begun, shard, _ := strings.Cut(value, "/") // "begun=4/2": of shard 2
				id, _ := strconv.Atoi(begun)
				n, _ := strconv.Atoi(shard)
				s.Begun, s.BegunShard = cluster.StoreID(id), uint8(n)
			case "code":
				var err error
				if s.Code, err = cluster.ParseCode(value); err != nil {
					t.Fatal(err)
				}
				s.Copies = 1
			case "disk":
				var err error
				if s.Disk, err = cluster.ParseDiskClass(value); err != nil {
					t.Fatal(err)
				}
			case "bytes":
				s.Bytes, s.Used = uint64(n), true
			default:
				m, err := strconv.Atoi(name)
				if err != nil {
					t.Fatalf("%q", w)
				}
				s.Members = append(s.Members, cluster.StoreID(m))
			}
		}
		if s.Copies == 0 {
			s.Copies = uint8(len(s.Members))
		}
		sets = append(sets, s)
	}
	return sets
}

func show(s *Set) string {
	text := fmt.Sprintf("set %d %v copies=%d", s.ID, s.Members, s.Copies)
	if !s.Code.IsZero() {
		text = fmt.Sprintf("set %d %v code=%v", s.ID, s.Members, s.Code)
	}
	if s.Disk != cluster.AnyDisk {
		text += " disk=" + s.Disk.String()
	}
	if s.State != Writable {
		text += " " + [...]string{"", "read-only", "retired"}[s.State]
	}
	return text
}

// A model is sets and stores in which plans are carried out.
type model struct {
	in   Input
	next cluster.ReplicaSetID
}

// step carries out what a plan says; moves succeed at once. It reports whether
// there was anything.
func (m *model) step(p Plan) bool {
	for _, s := range p.Put {
		if s.ID == 0 {
			m.next++
			s.ID, s.Epoch = m.next, 1
			m.in.Sets = append(m.in.Sets, s)
			continue
		}
		*m.set(s.ID) = s
	}
	if len(p.Put) > 0 {
		return true
	}
	for i := range p.Moves {
		s := m.set(p.Moves[i].Set.ID)
		s.Members = p.Moves[i].Members()
		m.store(p.Moves[i].From, -int64(s.Bytes))
		m.store(p.Moves[i].To, int64(s.Bytes))
		s.State, s.Begun = Writable, 0
	}
	return len(p.Moves) > 0
}

// store adds bytes to a store, if it is measured.
func (m *model) store(id cluster.StoreID, bytes int64) {
	if s := indexStores(m.in.Stores)[id]; s != nil && s.Measured {
		s.setStored(uint64(max(0, int64(s.Space.Stored)+bytes)))
	}
}

func (m *model) set(id cluster.ReplicaSetID) *Set {
	return &m.in.Sets[slices.IndexFunc(m.in.Sets, func(s Set) bool { return s.ID == id })]
}

func (m *model) load(t *testing.T, d *datadriven.TestData) {
	switch d.Cmd {
	case "stores":
		m.in.Stores = readStores(d.Input)
	case "codes":
		m.in.Codes = nil
		for w := range strings.FieldsSeq(d.Input) {
			c, err := cluster.ParseCode(w)
			if err != nil {
				t.Fatal(err)
			}
			m.in.Codes = append(m.in.Codes, c)
		}
	case "disks":
		m.in.Disks = nil
		for w := range strings.FieldsSeq(d.Input) {
			c, err := cluster.ParseDiskClass(w)
			if err != nil {
				t.Fatal(err)
			}
			m.in.Disks = append(m.in.Disks, c)
		}
	case "sets":
		m.in.Sets = readSets(t, d.Input)
		m.in.Busy, m.in.Pause, m.next = nil, nil, 100
	default:
		d.Fatalf(t, "no such command")
	}
}

// TestPlan runs scripts: stores, codes and sets are given, "plan" prints the next
// steps, "settle" carries steps out until there are none and prints what was
// done to sets with blobs and what is left.
func TestPlan(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		m := &model{in: Input{Parallel: 2}}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var out strings.Builder
			m.in.Balance = d.HasArg("balance")
			if d.HasArg("parallel") {
				d.ScanArgs(t, "parallel", &m.in.Parallel)
			}
			switch d.Cmd {
			case "busy":
				var set, from, to int
				d.ScanArgs(t, "set", &set)
				d.ScanArgs(t, "from", &from)
				d.ScanArgs(t, "to", &to)
				m.in.Busy = append(m.in.Busy, Move{Set: *m.set(cluster.ReplicaSetID(set)), Reason: Lost, From: cluster.StoreID(from), To: cluster.StoreID(to)})
			case "needed":
				for i := range m.in.Busy {
					fmt.Fprintln(&out, Needed(&m.in, &m.in.Busy[i]))
				}
			case "pause":
				var set int
				d.ScanArgs(t, "set", &set)
				m.in.Pause = map[cluster.ReplicaSetID]string{cluster.ReplicaSetID(set): "it has failed"}
			case "plan":
				p := NewPlan(&m.in)
				writePlan(&out, &p, !d.HasArg("moves"))
			case "space":
				writeSpace(&out, &m.in)
			case "settle":
				for i := 0; ; i++ {
					p := NewPlan(&m.in)
					for j := range p.Moves {
						if len(p.Put) == 0 {
							x := &p.Moves[j]
							fmt.Fprintf(&out, "%d: set %d %v: %d to %d gives %v\n", i, x.Set.ID, x.Reason, x.From, x.To, x.Members())
						}
					}
					if !m.step(p) {
						writePlan(&out, &p, true)
						break
					}
					if i == 200 {
						d.Fatalf(t, "no end of steps")
					}
				}
				for i := range m.in.Sets {
					if m.in.Sets[i].Used {
						fmt.Fprintln(&out, show(&m.in.Sets[i]))
					}
				}
			case "count":
				// How many sets there are that can be written, by copies and members.
				n := map[string]int{}
				for i := range m.in.Sets {
					if s := &m.in.Sets[i]; !s.Code.IsZero() {
						n[fmt.Sprintf("code=%v %s", s.Code, [...]string{"writable", "read-only", "retired"}[s.State])]++
					} else if s.State == Writable {
						n[fmt.Sprintf("copies=%d of %d members", s.Copies, len(s.Members))]++
					} else {
						n["others"]++
					}
				}
				for _, k := range []string{"copies=1 of 1 members", "copies=2 of 1 members", "copies=2 of 2 members", "copies=3 of 1 members", "copies=3 of 2 members", "copies=3 of 3 members", "others"} {
					if n[k] > 0 {
						fmt.Fprintf(&out, "%s: %d\n", k, n[k])
					}
					delete(n, k)
				}
				for _, k := range slices.Sorted(maps.Keys(n)) {
					fmt.Fprintf(&out, "%s: %d\n", k, n[k])
				}
			case "bunched":
				// The writable sets, with or without data, that have two members on one node.
				for i := range m.in.Sets {
					s := &m.in.Sets[i]
					if _, most := nodesOf(newPlanner(&m.in).members(s)); most > 1 && s.State == Writable {
						fmt.Fprintln(&out, show(s))
					}
				}
			case "of":
				// How many writable sets of each class of disks there are, on how many
				// stores, by copies; and what is wrong with any.
				writeClasses(&out, m)
			case "coded":
				// The writable sets of codes, in how many of them each store has a data
				// and a parity shard, and what is wrong with any.
				writeCoded(&out, m)
			case "each":
				// In how many writable sets of three each store is.
				n := map[cluster.StoreID]int{}
				for i := range m.in.Sets {
					if s := &m.in.Sets[i]; s.State == Writable && len(s.Members) == 3 {
						for _, id := range s.Members {
							n[id]++
						}
					}
				}
				for i := range m.in.Stores {
					fmt.Fprintf(&out, "%d:%d ", m.in.Stores[i].ID, n[m.in.Stores[i].ID])
				}
			default:
				m.load(t, d)
			}
			return out.String()
		})
	})
}

// writeSpace prints each need's row of spacePolicy, how full it may make each candidate, and the plan's moves.
func writeSpace(out *strings.Builder, in *Input) {
	names := map[purpose]string{
		forEndangered: "endangered data", forRemovedDisk: "a removed disk", forFailedDisk: "a failed disk", forRequest: "a request",
		forRepair: "a repair", forBalance: "balance", forLittleGain: "little gain",
	}
	p := newPlanner(in)
	needs := p.look()
	q := newQueue(p, needs)
	for i := range needs {
		n := &needs[i]
		a := q.allowance(n)
		fmt.Fprintf(out, "set %d is for %s, and %d bytes are missing; it may fill", n.set.ID, names[a.purpose], a.missing)
		for _, c := range q.targets(n) {
			fmt.Fprintf(out, " %d:%d%%", c.ID, 100-100*c.floor(a.limit(c))/c.Capacity)
		}
		fmt.Fprintln(out)
	}
	plan := NewPlan(in)
	writePlan(out, &plan, false)
}

func writeCoded(out *strings.Builder, m *model) {
	data, parity := map[cluster.StoreID]int{}, map[cluster.StoreID]int{}
	stores := map[cluster.StoreID]*Store{}
	for i := range m.in.Stores {
		stores[m.in.Stores[i].ID] = &m.in.Stores[i]
	}
	sets, up := 0, 0
	for i := range m.in.Sets {
		s := &m.in.Sets[i]
		if s.Code.IsZero() || s.State != Writable {
			continue
		}
		sets++
		isUp := true
		nodes, racks := map[cluster.NodeID]int{}, map[string]int{}
		for j, id := range s.Members {
			st := stores[id]
			isUp = isUp && st.Up && !st.Full
			if nodes[st.Node]++; nodes[st.Node] > int(s.Code.M) {
				fmt.Fprintf(out, "%s: too many on node %s\n", show(s), st.Node)
			}
			if racks[st.Rack]++; st.Rack != "" && racks[st.Rack] == int(s.Code.M)+1 {
				fmt.Fprintf(out, "%s: too many in rack %s\n", show(s), st.Rack)
			}
			if j < int(s.Code.K) {
				data[id]++
			} else {
				parity[id]++
			}
		}
		if isUp {
			up++
		}
	}
	fmt.Fprintf(out, "%d sets, %d with all members up:", sets, up)
	for i := range m.in.Stores {
		id := m.in.Stores[i].ID
		fmt.Fprintf(out, " %d:%d+%d", id, data[id], parity[id])
	}
	fmt.Fprintln(out)
}

func writePlan(out *strings.Builder, p *Plan, puts bool) {
	for i := range p.Put {
		if puts {
			fmt.Fprintf(out, "put %s\n", show(&p.Put[i]))
		}
	}
	for i := range p.Moves {
		m := &p.Moves[i]
		fmt.Fprintf(out, "move set %d %v: %d to %d\n", m.Set.ID, m.Reason, m.From, m.To)
	}
	for _, id := range p.Interrupt {
		fmt.Fprintf(out, "interrupt set %d\n", id)
	}
	for _, w := range p.Waits {
		why := w.Why
		if why == "" {
			why = "its turn"
		}
		fmt.Fprintf(out, "wait set %d %v of %d: %s\n", w.Set, w.Reason, w.From, why)
	}
}
