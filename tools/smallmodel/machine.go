package smallmodel

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/vfs/adapter"
)

const theGroup cluster.GroupID = 1

// A command is encoded as in the Raft log.
type command string

// machine wraps the volume's real state machine, fsm.Machine with volume.Core. It caches the
// outcomes, so that each command is executed once per state.
//
// Two states are equal if their sets, blobs, extents, delete queues and writers are. Indexes and
// times are ignored, because nothing in the model depends on them.
type machine struct {
	blobs  []cluster.BlobID // all possible blob ids
	init   []command
	states []fsmState
	byKey  map[string]uint16
	next   map[fsmStep]fsmOutcome
	live   map[uint16]*replica // open state machines, by their current state
	order  []uint16            // the keys of live, oldest first
	opened int
	ran    int
}

type fsmStep struct {
	from uint16
	cmd  command
}

type fsmOutcome struct {
	to     uint16
	result string
}

// A replica is an open state machine and its applied index.
type replica struct {
	m     *fsm.Machine
	index uint64
}

// An fsmState is a state, with the results of all queries on it.
type fsmState struct {
	parent uint16
	cmd    command // leads from parent to this state

	sets     []volume.ReplicaSet
	used     map[cluster.ReplicaSetID]bool
	garbage  map[cluster.ReplicaSetID][]collect.Freed
	onSet    map[cluster.ReplicaSetID][]repair.Blob
	records  []volume.Blob // by blob number; ID is 0 if there is no record
	delete   []bool        // the result of Deletable, by blob number
	file     cluster.BlobID
	lowWater [fronts]uint32
	fenced   [fronts]bool

	// Like garbage, onSet and delete, these are the answers of the server's adapters.
	collectSets []collect.Set
	repairSets  []repair.Set
	homes       []collect.Home // by blob number; no members if the blob has no home
}

// fronts is how many front-ends there are.
const fronts = 2

// maxLive bounds the machines that are kept open.
const maxLive = 64

func newMachine(blobs []cluster.BlobID, sets [][]cluster.StoreID, copies uint8) *machine {
	m := &machine{blobs: blobs, byKey: map[string]uint16{}, next: map[fsmStep]fsmOutcome{}, live: map[uint16]*replica{}}
	add := func(b fsm.Body) { m.init = append(m.init, encode(fsm.Envelope{Time: 1}, b)) }
	add(volume.Format{HashKey: [16]byte{1}, Mode: 0o777, Class: cluster.Class{Copies: copies}})
	for i := range fronts {
		add(&fsm.OpenWriter{Node: cluster.NodeID(fmt.Sprintf("n%d", i+1)), Nonce: uint64(i + 1)})
	}
	add(volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 7})
	for _, s := range sets {
		add(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: s, Copies: copies}})
	}
	r := m.open()
	for _, c := range m.init {
		if _, err := fsm.SplitResult(r.apply(c)); err != nil {
			panic(fmt.Sprintf("the first commands fail: %v", err))
		}
	}
	m.add(r, fsmState{})
	return m
}

func encode(env fsm.Envelope, b fsm.Body) command { return command(fsm.AppendCommand(nil, env, b)) }

// theFile is the inode that the front-ends write to.
const theFile = cluster.RootIno + 1

func (m *machine) open() *replica {
	x, err := fsm.Open(fsm.Options{Dir: "v", FS: vfs.NewMem(), Core: volume.New(), CacheBytes: 64 << 10, MemTableBytes: 256 << 10})
	if err != nil {
		panic(err)
	}
	m.opened++
	return &replica{m: x}
}

func (r *replica) apply(c command) []byte {
	r.index++
	return r.m.Apply([]cluster.Entry{{Index: r.index, Term: 1, Command: []byte(c)}})[0]
}

// at returns a replica in state s. The caller owns it.
func (m *machine) at(s uint16) *replica {
	if r := m.live[s]; r != nil {
		delete(m.live, s)
		m.order = slices.DeleteFunc(m.order, func(x uint16) bool { return x == s })
		return r
	}
	var path []command
	for ; s != 0; s = m.states[s].parent {
		path = append(path, m.states[s].cmd)
	}
	r := m.open()
	for _, c := range m.init {
		r.apply(c)
	}
	for _, c := range slices.Backward(path) {
		r.apply(c)
	}
	return r
}

// keep caches a replica that is in state s.
func (m *machine) keep(s uint16, r *replica) {
	if m.live[s] != nil {
		m.close(r)
		return
	}
	if len(m.order) == maxLive {
		m.close(m.live[m.order[0]])
		delete(m.live, m.order[0])
		m.order = m.order[1:]
	}
	m.live[s] = r
	m.order = append(m.order, s)
}

func (m *machine) close(r *replica) {
	if err := r.m.Close(); err != nil {
		panic(err)
	}
}

func (m *machine) end() {
	for _, r := range m.live {
		m.close(r)
	}
	clear(m.live)
	m.order = nil
}

// apply executes a command in a state.
func (m *machine) apply(from uint16, c command) (to uint16, result []byte) {
	k := fsmStep{from, c}
	o, ok := m.next[k]
	if !ok {
		m.ran++
		r := m.at(from)
		o.result = string(r.apply(c))
		o.to = m.add(r, fsmState{parent: from, cmd: c})
		m.next[k] = o
	}
	return o.to, []byte(o.result)
}

// add returns the number of the state that r is in.
func (m *machine) add(r *replica, s fsmState) uint16 {
	key := m.read(r, &s)
	id, ok := m.byKey[key]
	if !ok {
		if len(m.states) == 1<<16 {
			panic("too many states of the state machine")
		}
		id = uint16(len(m.states))
		m.byKey[key] = id
		m.states = append(m.states, s)
	}
	m.keep(id, r)
	return id
}

// read fills in what readers see, and returns it as a key.
func (m *machine) read(r *replica, s *fsmState) string {
	var k bytes.Buffer
	view := volume.View{Reader: r.m.Reader()}
	// The key covers writers, extents, blob records, members and sets. It includes only the keys
	// of the delete queue, and only the sequence numbers and errnos of lanes.
	r.m.Reader().Ascend(nil, nil, func(key, val []byte) bool {
		switch key[0] {
		case 'E', 'B', 'R', 'P', 'T', 'C':
			fmt.Fprintf(&k, "%x=%x ", key, val)
		case 'G':
			fmt.Fprintf(&k, "%x ", key)
		case 'W':
			if len(key) > 5 {
				val = val[:3] // the one-byte sequence number and the errno; the rest contains times
			}
			fmt.Fprintf(&k, "%x=%x ", key, val)
		}
		return true
	})
	s.sets = view.ReplicaSets()
	s.used, s.garbage, s.onSet = map[cluster.ReplicaSetID]bool{}, map[cluster.ReplicaSetID][]collect.Freed{}, map[cluster.ReplicaSetID][]repair.Blob{}
	current := func() volume.View { return view }
	collectView, repairView := adapter.CollectView(current), adapter.RepairView(current)
	s.collectSets, s.repairSets = collectView.Sets(), repairView.Sets()
	for _, set := range s.repairSets {
		s.used[set.ID] = set.Used
		s.onSet[set.ID] = repairView.Blobs(set.ID, 0, math.MaxInt)
		for _, g := range collectView.Garbage(set.ID, 0, math.MaxInt) {
			g.Index = 0 // indexes are not part of the state
			s.garbage[set.ID] = append(s.garbage[set.ID], g)
		}
	}
	for _, id := range m.blobs {
		b, ok := view.StoredBlob(id)
		if !ok {
			b = volume.Blob{}
		}
		s.records = append(s.records, b)
		s.delete = append(s.delete, collectView.Deletable(id))
		home, _ := collectView.Home(id)
		s.homes = append(s.homes, home)
	}
	view.Extents(theFile, 0, 1<<20, func(e *volume.Extent) bool {
		s.file = e.Blob
		return true
	})
	for i := range fronts {
		w, _ := r.m.Writer(cluster.WriterID(i + 1))
		s.lowWater[i], s.fenced[i] = w.LowWater, w.Fenced
	}
	return k.String()
}

// set returns a replica set as it is in a state.
func (s *fsmState) set(id cluster.ReplicaSetID) (volume.ReplicaSet, bool) {
	for i := range s.sets {
		if s.sets[i].ID == id {
			return s.sets[i], true
		}
	}
	return volume.ReplicaSet{}, false
}

// contentOf returns the content of a blob. A second variant must never be stored under the same
// id.
func contentOf(b cluster.BlobID, variant uint8) []byte {
	p := make([]byte, 16)
	for i := range p {
		p[i] = byte(b>>32)*31 + byte(b)*7 + variant*101 + byte(i)
	}
	return p
}

func sumOf(b cluster.BlobID, variant uint8) uint32 { return checksum.Sum(contentOf(b, variant)) }

const blobLen = 16
