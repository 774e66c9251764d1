package smallmodel

import (
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// copies is how many members a set has.
const copies = 2

// A Break disables a rule of the design, to show that the search detects its absence.
type Break uint32

// The rules that can be disabled outside the packages that enforce them.
const (
	BreakCopies   Break = 1 << iota // a commit does not wait for all members
	BreakNewID                      // a blob id is used again
	BreakSequence                   // a command whose outcome is unknown is sent under a new number
	BreakAck                        // a write is acknowledged before its commit
	BreakFence                      // a writer is considered fenced without being fenced
	BreakCollect                    // orphans are deleted though their writer may still commit them
	BreakFinish                     // blobs are declared final before the outcome is known
	BreakChoose                     // blobs are put to sets that are not writable
	BreakFill                       // a new member is reported to have blobs that it lacks
	BreakMoved                      // copies are deleted although they were stored again after being listed
	BreakLate                       // a late pull overwrites a copy from a later epoch
)

// Config defines the components of a model and the events that may happen.
type Config struct {
	Writes [fronts]uint8 // operations of each front-end
	IDs    [fronts]uint8 // blob ids that it may use for them
	Sets   [][]cluster.StoreID
	// Tasks lists the jobs that the leader runs, and any node that believes it is the leader.
	Tasks    []string // "orphans", "garbage", "repair"
	Budget   Budget
	MaxEpoch uint32 // sets are not changed beyond it; at most 9
	// Written starts the search after the first front-end has completed one write.
	Written bool
	// Rest, if not 0, checks that every Rest-th state settles once the faults stop (see
	// settle.go).
	Rest  int
	Break Break
	// Outcomes skips the checks of the rules themselves and checks only their consequences.
	Outcomes bool
}

// A Model is the state space that a search explores.
type Model struct {
	cfg        Config
	machine    *machine
	blobs      []cluster.BlobID
	kinds      []taskKind
	tasks      []*task // from 1
	taskIDs    map[string]uint32
	resumed    map[resumeKey]resumed
	messages   []message // from 1
	messageIDs map[message]uint16
	commands   map[frontCommand]command
	commits    map[command]commit
	sets       map[string]command
	fences     [fronts]command
	bad        string // the violation caused by the current step, if any
}

// A frontCommand holds the parameters of a front-end's command.
type frontCommand struct {
	front, seq, sentLow, blob, set, epoch, variant uint8
	mark                                           bool
}

// A commit describes a command that makes a blob visible.
type commit struct {
	frontCommand
	op uint8
}

func newModel(c Config) *Model {
	m := &Model{
		cfg: c, tasks: []*task{nil}, taskIDs: map[string]uint32{}, resumed: map[resumeKey]resumed{},
		messages: []message{{}}, messageIDs: map[message]uint16{}, commands: map[frontCommand]command{}, commits: map[command]commit{}, sets: map[string]command{},
	}
	for i := range fronts {
		for n := range c.IDs[i] {
			m.blobs = append(m.blobs, cluster.MakeBlobID(cluster.WriterID(i+1), uint32(n+1)))
		}
		m.fences[i] = encode(fsm.Envelope{Time: 1}, &fsm.FenceWriter{Writer: cluster.WriterID(i + 1)})
	}
	if len(m.blobs) > maxBlobs || len(c.Tasks) > maxTasks || c.Budget.Stray > maxStray {
		panic("more than the model has room for")
	}
	for _, t := range c.Tasks {
		m.kinds = append(m.kinds, map[string]taskKind{"orphans": findOrphans, "garbage": dropGarbage, "repair": repairSets}[t])
	}
	m.machine = newMachine(m.blobs, c.Sets, copies)
	return m
}

func (m *Model) first() state {
	s := state{budget: m.cfg.Budget}
	for i := range s.fronts {
		s.fronts[i] = front{next: 1, low: 1}
	}
	for m.cfg.Written && s.executed == 0 {
		from, taken := s, false
		(&stepper{m, &from, func(next *state, _ func() string) {
			if !taken {
				s, taken = *next, true
			}
		}}).front(0)
	}
	return s
}

// number returns a blob's number, from 1.
func (m *Model) number(id cluster.BlobID) uint8 { return uint8(slices.Index(m.blobs, id) + 1) }

// message returns a message's number, from 1.
func (m *Model) message(q message) uint16 {
	id, ok := m.messageIDs[q]
	if !ok {
		id = uint16(len(m.messages))
		m.messages = append(m.messages, q)
		m.messageIDs[q] = id
	}
	return id
}

// command returns the command for a front-end's current state.
func (m *Model) command(i int, f *front, mark bool) command {
	k := frontCommand{front: uint8(i + 1), mark: mark, seq: f.marks, sentLow: f.low}
	if !mark {
		k = frontCommand{front: uint8(i + 1), seq: f.seq, sentLow: f.sentLow, blob: f.blob, set: f.set, epoch: f.epoch, variant: f.variant}
	}
	c, ok := m.commands[k]
	if ok {
		return c
	}
	env := fsm.Envelope{Writer: cluster.WriterID(i + 1), Seq: uint64(k.seq), LowWater: uint32(k.sentLow), Time: 1}
	if mark {
		env.Lane = 1
		// Every command carries its writer's low-water mark. This one has no other effect.
		c = encode(env, volume.Punch{Ino: theFile, Off: 1 << 20, Len: 1})
	} else {
		id := m.blobs[f.blob-1]
		c = encode(env, volume.CommitExtents{
			Ino:     theFile,
			Blobs:   []volume.NewBlob{{ID: id, Set: cluster.ReplicaSetID(f.set), Epoch: uint32(f.epoch), Len: blobLen, CRC: sumOf(id, f.variant)}},
			Extents: []volume.NewExtent{{Len: blobLen, Blob: id}},
		})
		m.commits[c] = commit{k, uint8(i)*4 + f.done}
	}
	m.commands[k] = c
	return c
}

func (m *Model) putSet(s volume.ReplicaSet) command {
	k := fmt.Sprint(s)
	c, ok := m.sets[k]
	if !ok {
		c = encode(fsm.Envelope{Time: 1}, volume.PutReplicaSet{Set: s})
		m.sets[k] = c
	}
	return c
}

func (m *Model) collected(set cluster.ReplicaSetID, blobs []cluster.BlobID) command {
	return encode(fsm.Envelope{Time: 1}, volume.Collected{Set: set, Blobs: blobs})
}

func split(answer any) ([]byte, error) {
	r, ok := answer.(commandResult)
	if !ok {
		return nil, cluster.EAGAIN
	}
	return fsm.SplitResult([]byte(r))
}

// missf records a violated rule, unless Config.Outcomes is set.
func (m *Model) missf(format string, args ...any) {
	if m.bad == "" && !m.cfg.Outcomes {
		m.bad = fmt.Sprintf(format, args...)
	}
}

// failf records an outcome that must never occur.
func (m *Model) failf(format string, args ...any) {
	if m.bad == "" {
		m.bad = fmt.Sprintf(format, args...)
	}
}

// execute delivers a message and returns the reply.
func (m *Model) execute(s *state, q *message) any {
	if q.store != 0 && s.disks[q.store-1]&destroyed != 0 {
		return done(false)
	}
	switch q.kind {
	case sendPut:
		return m.put(s, q)
	case sendCommand:
		return m.executeCommand(s, q.cmd)
	case sendDelete:
		for _, b := range q.blobs {
			if b != 0 {
				m.drop(s, q.store, b-1)
			}
		}
		return done(true)
	case sendDeleteMoved:
		return m.dropMoved(s, q)
	case askSync:
		return done(true)
	case askList:
		return listed(s.rows[q.store-1])
	case askHas:
		return s.rows[q.store-1][q.blobs[0]-1]
	}
	panic("a message that is not executed")
}

func (m *Model) put(s *state, q *message) any {
	b := q.blobs[0] - 1
	for i := range s.rows {
		if c := s.rows[i][b]; c != 0 && c.variant() != q.copy.variant() {
			m.missf("blob %s is put with two contents", m.name(m.blobs[b]))
		}
	}
	c := &s.rows[q.store-1][b]
	if *c != 0 && c.variant() != q.copy.variant() {
		return done(false)
	}
	if *c == 0 {
		*c = q.copy
	}
	return done(true)
}

// drop deletes a copy, and checks that nothing refers to it and nothing ever will.
func (m *Model) drop(s *state, id cluster.StoreID, b uint8) {
	f := &m.machine.states[s.fsm]
	blob := m.blobs[b]
	if s.rows[id-1][b] == 0 {
		return
	}
	i := int(blob.Writer()) - 1
	if s.fenced>>i&1 == 0 && blob.Counter() >= f.lowWater[i] {
		m.missf("store %d deletes blob %s, which its writer may still commit", id, m.name(blob))
	}
	if f.records[b].ID != 0 {
		m.missf("store %d deletes blob %s, which has a record", id, m.name(blob))
	}
	s.rows[id-1][b] = 0
}

// executeCommand applies a command.
func (m *Model) executeCommand(s *state, c command) any {
	from := s.fsm
	to, result := m.machine.apply(from, c)
	s.fsm = to
	x, isFront := m.commits[c]
	if _, err := fsm.SplitResult(result); err != nil || !isFront || to == from {
		return commandResult(result)
	}
	if s.fenced>>(x.front-1)&1 != 0 {
		m.failf("the fenced writer %d has an effect", x.front)
	}
	if s.executed>>x.op&1 != 0 {
		m.failf("operation %d is executed a second time", x.op)
	}
	s.executed |= 1 << x.op
	old := &m.machine.states[from]
	if id := m.blobs[x.blob-1]; id.Counter() < old.lowWater[x.front-1] {
		m.missf("blob %s is committed, which was final", m.name(id))
	}
	if set, _ := old.set(cluster.ReplicaSetID(x.set)); set.Epoch != uint32(x.epoch) || set.State != volume.Writable {
		m.missf("blob %s of epoch %d is committed to set %d of epoch %d, state %d", m.name(m.blobs[x.blob-1]), x.epoch, x.set, set.Epoch, set.State)
	}
	return commandResult(result)
}

// check verifies that every blob with a record is intact on every surviving member, and that at
// least one member survives.
func (m *Model) check(s *state) {
	f := &m.machine.states[s.fsm]
	for b := range f.records {
		r := &f.records[b]
		if r.ID == 0 {
			continue
		}
		set, ok := f.set(r.Set)
		if !ok {
			m.failf("blob %s is on no set", m.name(r.ID))
			continue
		}
		alive := 0
		for _, id := range set.Members {
			if s.disks[id-1]&destroyed != 0 {
				continue
			}
			alive++
			c := s.rows[id-1][b]
			if c == 0 {
				m.failf("blob %s, which is in use, is not durable on store %d of set %d", m.name(r.ID), id, r.Set)
			} else if sumOf(r.ID, c.variant()) != r.CRC {
				m.failf("blob %s, which is in use, has another content on store %d", m.name(r.ID), id)
			}
		}
		if alive == 0 {
			m.failf("blob %s is on no member that survives", m.name(r.ID))
		}
	}
	if f.file != 0 && f.records[m.number(f.file)-1].ID == 0 {
		m.failf("the file refers to blob %s, which has no record", m.name(f.file))
	}
	for i := range fronts {
		if f.fenced[i] && s.fenced>>i&1 == 0 {
			m.failf("writer %d is fenced, and nobody has asked for it", i+1)
		}
	}
}
