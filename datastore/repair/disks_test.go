package repair

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func writeClasses(out *strings.Builder, m *model) {
	sets, stores := map[string]int{}, map[string]map[cluster.StoreID]bool{}
	for i := range m.in.Sets {
		s := &m.in.Sets[i]
		if s.State != Writable {
			continue
		}
		k := fmt.Sprintf("%v copies=%d of %d", s.Disk, s.Copies, len(s.Members))
		if !s.Code.IsZero() {
			k = fmt.Sprintf("%v ec=%v", s.Disk, s.Code)
		}
		sets[k]++
		if stores[k] == nil {
			stores[k] = map[cluster.StoreID]bool{}
		}
		for _, id := range s.Members {
			stores[k][id] = true
			j := slices.IndexFunc(m.in.Stores, func(st Store) bool { return st.ID == id })
			if !s.Disk.Suits(m.in.Stores[j].Disk) {
				fmt.Fprintf(out, "%s: store %d is of class %v\n", show(s), id, m.in.Stores[j].Disk)
			}
		}
	}
	for _, k := range slices.Sorted(maps.Keys(sets)) {
		fmt.Fprintf(out, "%s: %d sets on %v\n", k, sets[k], slices.Sorted(maps.Keys(stores[k])))
	}
}

func TestDisksFit(t *testing.T) {
	const six = "1 n1 ssd\n2 n2 ssd\n3 n3 ssd\n4 n1 hdd\n5 n2 hdd\n6 n3 hdd\n7 n4\n8 n5"
	for _, c := range []struct {
		name   string
		stores string
		disk   cluster.DiskClass
		copies uint8
		err    string // empty: they fit
	}{
		{"a node for each copy", six, cluster.SSD, 3, ""},
		{"whichever", "1 n1", cluster.AnyDisk, 3, ""},
		{"one is down", strings.Replace(six, "1 n1 ssd", "1 n1 ssd down", 1), cluster.SSD, 3, ""},
		{"one is lost", strings.Replace(six, "1 n1 ssd", "1 n1 ssd lost", 1), cluster.SSD, 3, "3 copies of class ssd would be on the 2 disks"},
		{"one is drained", strings.Replace(six, "1 n1 ssd", "1 n1 ssd draining", 1), cluster.SSD, 3, "on 2 nodes, and are less safe there"},
		{"enough for two copies", strings.Replace(six, "1 n1 ssd", "1 n1 ssd lost", 1), cluster.SSD, 2, ""},
		{"none", "1 n1\n2 n2 hdd", cluster.SSD, 1, "there is no disk of class ssd, of the 2"},
		{"stores enough, nodes not", "1 n1 ssd\n2 n1 ssd\n3 n1 ssd\n4 n2\n5 n3", cluster.SSD, 2, "on 1 nodes"},
		{"one node is all there is", "1 n1 ssd\n2 n1 ssd\n3 n1 ssd", cluster.SSD, 3, ""},
		{"all that there is", "1 n1 ssd\n2 n2 ssd", cluster.SSD, 3, ""},
		{"fewer than all that there is", "1 n1 ssd\n2 n2 hdd", cluster.SSD, 3, "are less safe"},
	} {
		switch err := DisksFit(readStores(c.stores), c.disk, c.copies); {
		case err == nil && c.err != "":
			t.Errorf("%s: fits", c.name)
		case err != nil && (c.err == "" || !strings.Contains(err.Error(), c.err) || !errors.Is(err, cluster.EINVAL)):
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestDiskClasses: whatever stores there are, of whichever classes, and however
// those change, plans come to an end; then sets that can be written to have members
// of their class alone, every set that can have such has them, no move has made
// anything else of a set, and a store is in a set of its class.
func TestDiskClasses(t *testing.T) { rapid.Check(t, checkDiskClasses) }

// seeDiskClasses returns what is wrong with a settled model.
func seeDiskClasses(in *Input) error {
	stores := map[cluster.StoreID]*Store{}
	for i := range in.Stores {
		stores[in.Stores[i].ID] = &in.Stores[i]
	}
	used := map[[2]uint32]bool{} // class, store: it is in a writable set of its class
	for i := range in.Sets {
		s := &in.Sets[i]
		room := false // for a member of its class that it lacks
		for j := range in.Stores {
			st := &in.Stores[j]
			room = room || st.takes() && st.Up && !st.Full && s.Disk.Suits(st.Disk) && !s.has(st.ID)
		}
		for _, id := range s.Members {
			if s.State == Writable {
				used[[2]uint32{uint32(s.Disk), uint32(id)}] = true
			}
			if s.Disk.Suits(stores[id].Disk) {
				continue
			}
			if s.State == Writable {
				return fmt.Errorf("%s is written to, and store %d is of class %v", show(s), id, stores[id].Disk)
			}
			up := slices.ContainsFunc(s.Members, func(id cluster.StoreID) bool { return stores[id].Up })
			if s.Used && room && up && s.Code.IsZero() {
				return fmt.Errorf("%s keeps store %d of class %v, and there are others", show(s), id, stores[id].Disk)
			}
		}
	}
	for _, c := range in.Disks {
		for id, st := range stores {
			if st.takes() && c.Suits(st.Disk) && !used[[2]uint32{uint32(c), uint32(id)}] {
				return fmt.Errorf("store %d is in no set of class %v", id, c)
			}
		}
	}
	return nil
}

func checkDiskClasses(t *rapid.T) {
	m := &model{next: 1}
	m.in.Disks = []cluster.DiskClass{cluster.SSD, cluster.HDD}
	if rapid.Bool().Draw(t, "coded") {
		m.in.Codes = []cluster.Code{{K: 2, M: 1}}
	}
	class := rapid.SampledFrom([]string{"ssd", "hdd", ""})
	nodes := rapid.IntRange(1, 6).Draw(t, "nodes")
	for i := range rapid.IntRange(1, 6).Draw(t, "stores") {
		s := Store{ID: cluster.StoreID(i + 1), Node: cluster.NodeID(fmt.Sprint("n", i%nodes)), Up: true, Capacity: 100}
		s.is(class.Draw(t, "class"))
		m.in.Stores = append(m.in.Stores, s)
	}
	settle := func(when string) {
		was := map[cluster.ReplicaSetID]Set{}
		for i := range m.in.Sets {
			was[m.in.Sets[i].ID] = m.in.Sets[i]
		}
		for i := 0; ; i++ {
			if p := NewPlan(&m.in); !m.step(p) {
				break
			}
			if i == 400 {
				t.Fatal(when, ": no end of steps")
			}
		}
		for i := range m.in.Sets {
			s := &m.in.Sets[i]
			if w, ok := was[s.ID]; ok && (w.Disk != s.Disk || w.Code != s.Code) {
				t.Fatalf("%s: %s was %s", when, show(s), show(&w))
			}
		}
		if err := seeDiskClasses(&m.in); err != nil {
			t.Fatal(when, ": ", err)
		}
	}
	settle("at first")
	for i := range m.in.Sets {
		m.in.Sets[i].Used = rapid.Bool().Draw(t, "used")
	}
	for range 3 {
		s := &m.in.Stores[rapid.IntRange(0, len(m.in.Stores)-1).Draw(t, "one")]
		if !s.is(rapid.SampledFrom([]string{"down", "draining", "full", "ssd", "hdd", "ssd", "hdd", "back"}).Draw(t, "is")) {
			s.Up, s.Draining, s.Full = true, false, false
		}
		settle("then")
	}
}

// TestDiskRule: without the rule a set gets members of other classes.
func TestDiskRule(t *testing.T) {
	testtier.Mutation(t)
	m := &model{next: 1}
	m.in.Disks = []cluster.DiskClass{cluster.SSD}
	m.in.Stores = readStores("1 n1 ssd\n2 n2 ssd\n3 n3 hdd\n4 n4 hdd")
	settled := func() error {
		for m.step(NewPlan(&m.in)) {
		}
		return seeDiskClasses(&m.in)
	}
	if err := settled(); err != nil {
		t.Fatal(err)
	}
	mutation.Break(mutation.MembersOnClass)
	defer mutation.Restore()
	m.in.Sets, m.next = nil, 1
	if err := settled(); err == nil {
		t.Error("sets for ssd have members of class hdd, and it is not seen")
	}
}

// TestClassNeeded: a move goes on as long as its member's disk is of another class,
// and the new one's of the set's.
func TestClassNeeded(t *testing.T) {
	set := Set{ID: 1, Members: []cluster.StoreID{1, 2}, Copies: 2, Disk: cluster.SSD}
	for _, c := range []struct {
		stores string
		reason Reason
		want   bool
	}{
		{"1 n1 hdd\n2 n2 ssd\n3 n3 ssd", Class, true},
		{"1 n1 ssd\n2 n2 ssd\n3 n3 ssd", Class, false},
		{"1 n1 lost\n2 n2 ssd\n3 n3 ssd", Class, true},
		{"1 n1 hdd\n2 n2 ssd\n3 n3 hdd", Class, false},
		{"1 n1 lost\n2 n2 ssd\n3 n3 hdd", Lost, false},
		{"1 n1 lost\n2 n2 ssd\n3 n3 ssd", Lost, true},
	} {
		in := Input{Sets: []Set{set}, Stores: readStores(c.stores)}
		if got := Needed(&in, &Move{Set: set, Reason: c.reason, From: 1, To: 3}); got != c.want {
			t.Errorf("%q, %v: %v", c.stores, c.reason, got)
		}
	}
}

// TestExcusedStoreEndsRepair checks that the repair of a store that turns out to be opening continues
// only for a set that cannot lose another member.
func TestExcusedStoreEndsRepair(t *testing.T) {
	set := Set{ID: 1, Members: []cluster.StoreID{1, 2, 3}, Copies: 3}
	for stores, want := range map[string]bool{
		"1 n1 excused\n2 n2":      false,
		"1 n1 excused\n2 n2 down": true,
		"1 n1 lost\n2 n2":         true,
		"1 n1\n2 n2 down":         false,
	} {
		in := Input{Sets: []Set{set}, Stores: readStores(stores + "\n3 n3\n4 n4")}
		if got := Needed(&in, &Move{Set: set, Reason: Lost, From: 1, To: 4}); got != want {
			t.Errorf("%q: got %v", stores, got)
		}
	}
}
