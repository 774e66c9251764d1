package adapter

import (
	"reflect"
	"testing"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A setMachine is a volume's state machine with a cache of its sets.
type setMachine struct {
	*testing.T
	*fsm.Machine
	fs    pebblevfs.FS
	cache *SetCache
	reads int
	index uint64
}

func newSetMachine(t *testing.T) *setMachine {
	m := &setMachine{T: t, fs: pebblevfs.NewMem()}
	var err error
	if m.Machine, err = fsm.Open(fsm.Options{Dir: "vol", FS: m.fs, Core: volume.New()}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Machine.Close(); err != nil {
			t.Error(err)
		}
	})
	m.cache = NewSetCache(func() volume.View {
		m.reads++
		return volume.View{Reader: m.Reader()}
	})
	m.Listen(m.cache.Event)
	return m
}

func (m *setMachine) do(b fsm.Body) []byte {
	m.Helper()
	m.index++
	r := m.Apply([]cluster.Entry{{Index: m.index, Term: 1, Command: fsm.AppendCommand(nil, fsm.Envelope{Time: 1}, b)}})
	body, err := fsm.SplitResult(r[0])
	if err != nil {
		m.Fatal(err)
	}
	return body
}

func (m *setMachine) set(s volume.ReplicaSet) volume.ReplicaSet {
	m.Helper()
	r, err := volume.DecodePutReplicaSetResult(m.do(volume.PutReplicaSet{Set: s}))
	if err != nil {
		m.Fatal(err)
	}
	return r.Set
}

// want checks the epochs of the sets, by id.
func (m *setMachine) want(copies uint8, epochs map[cluster.ReplicaSetID]uint32) {
	m.Helper()
	got := map[cluster.ReplicaSetID]uint32{}
	for _, s := range m.cache.Writable(copies) {
		got[s.ID] = s.Epoch
	}
	if !reflect.DeepEqual(got, epochs) {
		m.Errorf("sets and epochs %v, want %v", got, epochs)
	}
}

// TestCache: the sets are those of the state, and are read only when they
// have changed.
func TestCache(t *testing.T) {
	type sets = map[cluster.ReplicaSetID]uint32
	m := newSetMachine(t)
	m.do(volume.Format{HashKey: [16]byte{1}, Class: cluster.Class{Copies: 2}, Mode: 0o755})
	m.want(2, sets{})
	one := m.set(volume.ReplicaSet{Members: []cluster.StoreID{1, 2}, Copies: 2})
	m.want(2, sets{one.ID: 1})
	two := m.set(volume.ReplicaSet{Members: []cluster.StoreID{3}, Copies: 1})
	m.want(2, sets{one.ID: 1})
	m.want(1, sets{two.ID: 1})

	// Other commands don't matter.
	reads := m.reads
	for range 10 {
		m.do(volume.Create{Dir: cluster.RootIno, Name: string(rune('a' + m.index)), Type: cluster.TypeRegular, Gen: 1})
		m.want(2, sets{one.ID: 1})
	}
	if m.reads != reads {
		t.Errorf("read %d times, though nothing changed", m.reads-reads)
	}

	one.State = volume.ReadOnly
	one = m.set(one)
	m.want(2, sets{})
	one.State = volume.Writable
	one = m.set(one)
	m.want(2, sets{one.ID: 3})
}

// TestCacheRestored: a state that replaces this one has other sets.
func TestCacheRestored(t *testing.T) {
	type sets = map[cluster.ReplicaSetID]uint32
	leader := newSetMachine(t)
	leader.do(volume.Format{HashKey: [16]byte{1}, Class: cluster.Class{Copies: 1}, Mode: 0o755})
	s := leader.set(volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 1})
	if _, err := leader.Checkpoint("checkpoint"); err != nil {
		t.Fatal(err)
	}
	m := newSetMachine(t)
	m.want(1, sets{})
	if _, err := pebblevfs.Clone(leader.fs, m.fs, "checkpoint", "checkpoint"); err != nil {
		t.Fatal(err)
	}
	if err := m.Restore("checkpoint"); err != nil {
		t.Fatal(err)
	}
	m.want(1, sets{s.ID: 1})
}

// TestPlaces: a set keeps its place while others can't be written to; sets of other
// kinds, and such for when a store is down, are beside them.
func TestPlaces(t *testing.T) {
	m := newSetMachine(t)
	m.do(volume.Format{HashKey: [16]byte{1}, Class: cluster.Class{Copies: 2}, Mode: 0o755})
	want := func(places map[cluster.ReplicaSetID][2]uint32) {
		t.Helper()
		got := map[cluster.ReplicaSetID][2]uint32{}
		for _, s := range m.cache.Writable(2) {
			got[s.ID] = [2]uint32{s.Place, s.Places}
		}
		if !reflect.DeepEqual(got, places) {
			t.Errorf("places %v, want %v", got, places)
		}
	}
	one := m.set(volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 2})
	want(map[cluster.ReplicaSetID][2]uint32{1: {0, 1}}) // there is no wider one
	m.set(volume.ReplicaSet{Members: []cluster.StoreID{1, 2}, Copies: 2})
	third := m.set(volume.ReplicaSet{Members: []cluster.StoreID{2, 3}, Copies: 2})
	m.set(volume.ReplicaSet{Members: []cluster.StoreID{1, 3}, Copies: 2, Disk: cluster.SSD})
	m.set(volume.ReplicaSet{Members: []cluster.StoreID{1, 3}, Copies: 2})
	want(map[cluster.ReplicaSetID][2]uint32{1: {0, 0}, 2: {0, 3}, 3: {1, 3}, 4: {0, 1}, 5: {2, 3}})
	third.State = volume.ReadOnly
	third = m.set(third)
	want(map[cluster.ReplicaSetID][2]uint32{1: {0, 0}, 2: {0, 3}, 4: {0, 1}, 5: {2, 3}})
	third.State = volume.Retired
	m.set(third)
	one.State = volume.ReadOnly
	m.set(one)
	want(map[cluster.ReplicaSetID][2]uint32{2: {0, 2}, 4: {0, 1}, 5: {1, 2}})
}

// TestBreadth checks that each set, even a reduced one, knows how many stores its kind uses.
func TestBreadth(t *testing.T) {
	m := newSetMachine(t)
	m.do(volume.Format{HashKey: [16]byte{1}, Class: cluster.Class{Copies: 2}, Mode: 0o755})
	version := m.cache.Version()
	m.do(volume.PutReplicaSets{Sets: []volume.ReplicaSet{
		{Members: []cluster.StoreID{1, 2}, Copies: 2},
		{Members: []cluster.StoreID{2, 3}, Copies: 2},
		{Members: []cluster.StoreID{1}, Copies: 2},
		{Members: []cluster.StoreID{4}, Copies: 1},
	}})
	sets := m.cache.Writable(2)
	if len(sets) != 3 || sets[0].Breadth != 3 || sets[2].Breadth != 3 || m.cache.Version() == version {
		t.Errorf("the sets are %+v, and the version went from %d to %d", sets, version, m.cache.Version())
	}
}
