// Package jobtest gives the tests of background jobs a volume's state machine without Raft.
package jobtest

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A Volume is a state machine in memory. It is safe for concurrent use.
type Volume struct {
	machine *fsm.Machine
	mu      sync.Mutex
	index   uint64
}

// NewVolume returns a volume that is not formatted yet. Its consistency is checked when the test ends.
func NewVolume(t testing.TB) *Volume {
	t.Helper()
	m, err := fsm.Open(fsm.Options{Dir: "state", FS: vfs.NewMem(), Core: volume.New(), CacheBytes: 16 << 20, MemTableBytes: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	v := &Volume{machine: m}
	t.Cleanup(func() {
		volume.Check(v.View(), func(p volume.Problem) { t.Error(p) })
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return v
}

// View reads the current state.
func (v *Volume) View() volume.View { return volume.View{Reader: v.machine.Reader()} }

// Now returns the machine's time.
func (v *Volume) Now() cluster.Time { return cluster.Time(time.Now().UnixNano()) }

// Index returns the log index of the last command.
func (v *Volume) Index() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.index
}

// Skip advances the log index, as a recovery does.
func (v *Volume) Skip(indexes uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.index += indexes
}

// Apply executes a command and returns its result. It calls envelope with the command's
// log index, while no other command runs.
func (v *Volume) Apply(c fsm.Body, envelope func(index uint64) fsm.Envelope) ([]byte, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.index++
	entry := cluster.Entry{Index: v.index, Term: 1, Command: fsm.AppendCommand(nil, envelope(v.index), c)}
	return fsm.SplitResult(bytes.Clone(v.machine.Apply([]cluster.Entry{entry})[0]))
}

// A Proposer turns a function that executes a command into the methods that jobs call.
type Proposer func(fsm.Body) ([]byte, error)

// Commit executes a command that has no result.
func (p Proposer) Commit(_ context.Context, c fsm.Body) error {
	_, err := p(c)
	return err
}

// ImportObjects executes c and returns its encoded outcomes.
func (p Proposer) ImportObjects(_ context.Context, c volume.ImportObjects) ([]byte, error) {
	return p(c)
}

// PutJob stores a job record and returns its new version.
func (p Proposer) PutJob(_ context.Context, j volume.Job) (volume.Job, error) {
	result, err := p(volume.PutJob{Job: j})
	if err != nil {
		return j, err
	}
	return volume.DecodeJob(result)
}

// PutJobWithSums commits volume.RecordSums with a job's record.
func (p Proposer) PutJobWithSums(_ context.Context, j volume.Job, sums []volume.BlobSums) (volume.Job, error) {
	result, err := p(volume.RecordSums{Blobs: sums, Progress: &volume.PutJob{Job: j}})
	if err != nil {
		return j, err
	}
	return volume.DecodeJob(result)
}
