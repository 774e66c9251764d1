package smallmodel

import (
	"fmt"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
)

// The size of the model.
const (
	stores   = 3
	maxBlobs = 3 // blob ids
	maxTasks = 4
	maxPulls = 2
	maxStray = 3
)

// A copyOf encodes a store's copy of a blob: the set and epoch with which it was stored, and its
// content variant. It is 0 if there is no copy.
type copyOf uint8

func newCopy(m segment.Meta, variant uint8) copyOf {
	if m.Set == 0 || m.Set > 7 || m.Epoch > 15 {
		panic(fmt.Sprintf("a copy of set %d, epoch %d has no number", m.Set, m.Epoch))
	}
	return copyOf(m.Set)<<4 | copyOf(m.Epoch) | copyOf(variant)<<7
}

func (c copyOf) meta() segment.Meta {
	return segment.Meta{Set: cluster.ReplicaSetID(c >> 4 & 7), Epoch: uint32(c & 15)}
}

func (c copyOf) variant() uint8 { return uint8(c >> 7) }

// A row holds a store's copies.
type row [maxBlobs]copyOf

// The status bits of a store.
const (
	destroyed uint8 = 1 << iota // its disk is permanently lost
	away                        // the leader cannot reach it
	forgotten                   // it has been unreachable for so long that it counts as lost
	draining                    // it is being drained
)

// A phase is the stage of a front-end's write.
type phase uint8

const (
	idle phase = iota
	putting
	committing
	fencedOff // it has learned that it is fenced
)

// A front is a front-end with one write at a time.
type front struct {
	phase   phase
	done    uint8 // completed operations
	next    uint8 // counter of the next blob, from 1
	low     uint8 // blob counters below this are final
	seq     uint8 // sequence number of its last commit
	sentLow uint8 // the value of low that the last commit carries
	marks   uint8 // commands that only report its low-water mark
	blob    uint8 // number of the current blob
	set     uint8 // the set that the blob is written to
	epoch   uint8 // the set's epoch when the write began
	members uint8 // the set's members at that time, as a bit mask of stores
	have    uint8 // the members that have the blob
	variant uint8
}

// A pull is a store's node fetching a blob.
type pull struct {
	task  uint32 // 0 if the slot is unused
	owner uint8  // the task that waits for it, from 1, or 0 for none
}

// A state is one state of the whole model.
type state struct {
	fsm      uint16
	rows     [stores]row
	disks    [stores]uint8
	fronts   [fronts]front
	tasks    [maxTasks]uint32
	pulls    [maxPulls]pull
	strays   [maxStray]uint16 // delayed messages that nothing waits for, sorted; 0 is an empty slot
	executed uint8            // bit mask of executed operations
	acked    uint8            // bit mask of operations acknowledged to a client
	fenced   uint8            // writers that are known to be fenced, as bits
	budget   Budget           // the remaining budget
}

// A Budget limits the faults on any path of the search.
type Budget struct {
	Faults  uint8 // total of Away, Destroy and Stray
	Away    uint8 // stores that become unreachable for the leader, by a partition or a crash
	Destroy uint8 // disks that are permanently lost
	Stray   uint8 // messages that are late, repeated, or executed without an answer
	Drain   uint8 // times that a drain is started or canceled
	Fence   uint8 // writers that are fenced although they may be alive
}

func (s *state) append(dst []byte) []byte {
	dst = append(dst, byte(s.fsm), byte(s.fsm>>8), s.executed, s.acked, s.fenced)
	for i := range s.rows {
		for _, c := range s.rows[i] {
			dst = append(dst, byte(c))
		}
		dst = append(dst, s.disks[i])
	}
	for i := range s.fronts {
		f := &s.fronts[i]
		dst = append(dst, byte(f.phase), f.done, f.next, f.low, f.seq, f.sentLow, f.marks, f.blob, f.set, f.epoch, f.members, f.have, f.variant)
	}
	for _, t := range s.tasks {
		dst = append(dst, byte(t), byte(t>>8), byte(t>>16))
	}
	for _, p := range s.pulls {
		dst = append(dst, byte(p.task), byte(p.task>>8), byte(p.task>>16), p.owner)
	}
	for _, x := range s.strays {
		dst = append(dst, byte(x), byte(x>>8))
	}
	b := &s.budget
	return append(dst, b.Faults, b.Away, b.Destroy, b.Stray, b.Drain, b.Fence)
}

// describe formats a state for a trace.
func (m *Model) describe(s *state) string {
	var b strings.Builder
	f := &m.machine.states[s.fsm]
	for _, set := range f.sets {
		fmt.Fprintf(&b, "set %d %v epoch %d %s; ", set.ID, set.Members, set.Epoch, [...]string{"writable", "read-only", "retired"}[set.State])
	}
	fmt.Fprintf(&b, "file: %s; ", m.name(f.file))
	for i := range s.rows {
		fmt.Fprintf(&b, "store %d:", i+1)
		for j, c := range s.rows[i] {
			if c != 0 {
				fmt.Fprintf(&b, " %s@%d.%d", m.name(m.blobs[j]), c.meta().Set, c.meta().Epoch)
			}
		}
		for j, word := range []string{"destroyed", "away", "forgotten", "draining"} {
			if s.disks[i]&(1<<j) != 0 {
				b.WriteString(" " + word)
			}
		}
		b.WriteString("; ")
	}
	return b.String()
}

// name returns a blob's name in traces: its writer's letter and its counter.
func (m *Model) name(id cluster.BlobID) string {
	if id == 0 {
		return "-"
	}
	return fmt.Sprintf("%c%d", 'a'+byte(id.Writer())-1, id.Counter())
}
