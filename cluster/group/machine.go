package group

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/readlease"
)

// A machine adapts the state machine to Raft, which calls it from one goroutine.
type machine struct {
	id        cluster.GroupID
	onApply   func(cluster.GroupID, cluster.Entry, []byte) // may be nil
	sm        cluster.StateMachine
	log       *logStore
	snaps     *snapshotStore
	applied   *applied
	gate      *leaseGate
	holder    *readlease.Holder
	committed func()          // called when new entries are committed
	last      uint64          // index of the last entry that was seen
	entries   []cluster.Entry // reused
	refused   error           // once set, no more entries are applied
}

var _ raft.BatchingFSM = (*machine)(nil)

// Apply applies one entry.
func (m *machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies commands and configurations and returns the commands' results. Raft omits
// the entries that are not for the state machine, so the indexes may have gaps.
//
// Entries are applied only once they are on this member's disk (see tail.go). If the disk keeps
// failing until the member stops, they are not applied and their results are errors.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	if m.refused == nil && mutation.ApplyDurable.Holds() {
		m.refused = m.log.tail.waitSynced(logs[len(logs)-1].Index)
	}
	if m.refused != nil {
		for i := range results {
			results[i] = m.refused
		}
		return results
	}
	m.gate.wait(logs[len(logs)-1].Index)
	m.committed()
	begin := 0
	for i, l := range logs {
		if l.Index <= m.last {
			panic(fmt.Sprintf("bug: Raft applies index %d after %d", l.Index, m.last))
		}
		m.last = l.Index
		switch l.Type {
		case raft.LogCommand:
			m.entries = append(m.entries, cluster.Entry{Index: l.Index, Term: l.Term, Command: l.Data})
		case raft.LogConfiguration:
			m.run(results[begin:i])
			m.sm.StoreConfiguration(l.Index, l.Term, l.Data)
			begin = i + 1
		default:
			panic(fmt.Sprintf("bug: Raft applies an entry of type %v", l.Type))
		}
	}
	m.run(results[begin:])
	m.applied.set(m.last)
	return results
}

// run applies the gathered entries.
func (m *machine) run(results []any) {
	if len(m.entries) == 0 {
		return
	}
	last := m.entries[len(m.entries)-1].Index
	for i, r := range m.sm.Apply(m.entries) {
		results[i] = r
		if m.onApply != nil {
			m.onApply(m.id, m.entries[i], r)
		}
	}
	if at, _ := m.sm.Applied(); at < last {
		panic(fmt.Sprintf("bug: the state machine is at index %d after applying %d", at, last))
	}
	clear(m.entries)
	m.entries = m.entries[:0]
}

// Snapshot is never called: the compactor replaces the library's snapshots.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }

// Restore replaces the state with the received snapshot that Raft has just opened with
// snapshotStore.Open. It refuses a snapshot that is not newer than the state: the leader may
// have sent it long ago, and going back would lose entries that were acknowledged since.
func (m *machine) Restore(r io.ReadCloser) error {
	defer r.Close()
	in := m.snaps.takeOpened()
	if in == nil {
		return fmt.Errorf("bug: no received snapshot to restore")
	}
	defer in.remove()
	if m.refused != nil {
		return m.refused
	}
	if err := m.snaps.acceptable(in.meta.Index); err != nil {
		return err
	}
	m.holder.Reconfigured(in.meta.Index) // Raft appends nothing during a restore
	if err := m.sm.Restore(in.dir); err != nil {
		return fmt.Errorf("cannot restore the snapshot at index %d: %w", in.meta.Index, err)
	}
	index, _ := m.sm.Applied()
	if index != in.meta.Index {
		panic(fmt.Sprintf("bug: the state machine is at index %d after restoring a snapshot at %d", index, in.meta.Index))
	}
	m.log.raiseDurable(index)
	m.last = index
	m.applied.set(index)
	return nil
}
