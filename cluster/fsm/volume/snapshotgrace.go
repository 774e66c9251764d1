package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/period"
)

// ChangeSnapshotSchedule is a SwapSnapshotSchedule after which, for the duration Grace,
// scheduled runs delete no snapshot that the earlier schedule keeps. A Grace of 0 ends the
// grace period of an earlier change.
type ChangeSnapshotSchedule struct {
	SwapSnapshotSchedule
	Grace cluster.Time
}

// A scheduleGrace holds the counts that stay in force for a time after a change.
type scheduleGrace struct {
	counts SnapshotSchedule
	until  cluster.Time
}

// Kind returns KindChangeSnapshotSchedule.
func (ChangeSnapshotSchedule) Kind() fsm.Kind { return KindChangeSnapshotSchedule }

// AppendTo appends the command's encoding to dst.
func (c ChangeSnapshotSchedule) AppendTo(dst []byte) []byte {
	dst = appendSchedule(appendSchedule(dst, c.Old), c.New)
	return c.appendMonthly(codec.AppendUvarint(dst, uint64(c.Grace)))
}

func (c *ChangeSnapshotSchedule) decode(d *codec.Dec) {
	c.Old, c.New = decodeSchedule(d), decodeSchedule(d)
	c.Grace = cluster.Time(d.Uvarint())
	c.decodeMonthly(d)
}

// retained returns how many snapshots of a period survive a run at a time.
func (s *scheduleState) retained(p period.Period, now cluster.Time) uint16 {
	switch {
	case s.Of(p) == 0:
		return MaxSnapshots
	case now < s.grace.until:
		return max(s.Of(p), s.grace.counts.Of(p))
	}
	return s.Of(p)
}

// SnapshotGrace returns when the grace period of the last change of schedule ends. It
// returns 0 if the schedule keeps all that the earlier one did.
func (v View) SnapshotGrace() cluster.Time {
	s := loadSchedule(v.Reader)
	for _, p := range period.All {
		if s.Of(p) > 0 && s.Of(p) < s.grace.counts.Of(p) {
			return s.grace.until
		}
	}
	return 0
}

func applyChangeSnapshotSchedule(tx *fsm.Tx, env *fsm.Envelope, c *ChangeSnapshotSchedule, dst []byte) ([]byte, cluster.Errno) {
	old, now := loadSchedule(tx), tx.Time()
	if _, errno := applySwapSnapshotSchedule(tx, env, &c.SwapSnapshotSchedule, dst); errno != cluster.OK {
		return dst, errno
	}
	s := loadSchedule(tx)
	if s.grace = (scheduleGrace{}); c.Grace > 0 {
		s.grace = scheduleGrace{period.CountsOf(func(p period.Period) uint16 { return old.retained(p, now) }), now + c.Grace}
	}
	if old.Monthly == 0 && s.Monthly == 0 { // the record then keeps the format that every release reads
		s.grace.counts.Monthly = 0
	}
	storeSchedule(tx, &s)
	return dst, cluster.OK
}
