package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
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
	return codec.AppendUvarint(c.SwapSnapshotSchedule.AppendTo(dst), uint64(c.Grace))
}

func (c *ChangeSnapshotSchedule) decode(d *codec.Dec) {
	c.SwapSnapshotSchedule.decode(d)
	c.Grace = cluster.Time(d.Uvarint())
}

// retained returns how many snapshots of a period survive a run at a time.
func (s *scheduleState) retained(p Period, now cluster.Time) int {
	switch {
	case s.keep(p) == 0:
		return MaxSnapshots
	case now < s.grace.until:
		return max(s.keep(p), s.grace.counts.keep(p))
	}
	return s.keep(p)
}

// SnapshotGrace returns when the grace period of the last change of schedule ends. It
// returns 0 if the schedule keeps all that the earlier one did.
func (v View) SnapshotGrace() cluster.Time {
	s := loadSchedule(v.Reader)
	for p := Hourly; p <= Weekly; p++ {
		if s.keep(p) > 0 && s.keep(p) < s.grace.counts.keep(p) {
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
		count := func(p Period) uint16 { return uint16(old.retained(p, now)) }
		s.grace = scheduleGrace{SnapshotSchedule{count(Hourly), count(Daily), count(Weekly)}, now + c.Grace}
	}
	storeSchedule(tx, &s)
	return dst, cluster.OK
}
