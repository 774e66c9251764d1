package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// This file holds the commands that no node proposes any more. Old logs have them, so their
// encodings and their effects must not change.

// AdvanceRestore is the predecessor of StepRestore. Its bound omits the records that it skips.
type AdvanceRestore struct {
	ID uint64
}

// Kind returns KindAdvanceRestore.
func (AdvanceRestore) Kind() fsm.Kind { return KindAdvanceRestore }

// AppendTo appends the command's encoding to dst.
func (c AdvanceRestore) AppendTo(dst []byte) []byte { return codec.AppendUvarint(dst, c.ID) }

func (c *AdvanceRestore) decode(d *codec.Dec) { c.ID = d.Uvarint() }

func applyAdvanceRestore(tx *fsm.Tx, _ *fsm.Envelope, c *AdvanceRestore, dst []byte) ([]byte, cluster.Errno) {
	return dst, advanceRestore(tx, c.ID, nil)
}

// SetSnapshotSchedule is the predecessor of SwapSnapshotSchedule. It replaces any schedule.
type SetSnapshotSchedule struct {
	Schedule SnapshotSchedule
}

// Kind returns KindSetSnapshotSchedule.
func (SetSnapshotSchedule) Kind() fsm.Kind { return KindSetSnapshotSchedule }

// AppendTo appends the command's encoding to dst.
func (c SetSnapshotSchedule) AppendTo(dst []byte) []byte { return appendSchedule(dst, c.Schedule) }

func (c *SetSnapshotSchedule) decode(d *codec.Dec) { c.Schedule = decodeSchedule(d) }

func applySetSnapshotSchedule(tx *fsm.Tx, _ *fsm.Envelope, c *SetSnapshotSchedule, dst []byte) ([]byte, cluster.Errno) {
	return dst, replaceSchedule(tx, c.Schedule)
}
