package volume

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/period"
)

// A SnapshotSchedule is the number of snapshots to keep of each period. With 0, snapshots
// of that period are neither created nor deleted.
type SnapshotSchedule = period.Counts

func calendarTime(t cluster.Time) time.Time { return time.Unix(0, int64(t)) }

// RunSnapshotSchedule creates the snapshot of Period if it is due at the envelope's time,
// and deletes the oldest ones beyond the retention. It fails with ENOSPC like CreateSnapshot.
type RunSnapshotSchedule struct {
	Period period.Period
}

// A scheduleState is the stored schedule, with the time of each period's last run.
type scheduleState struct {
	SnapshotSchedule
	lastRun [period.Monthly + 1]cluster.Time
	grace   scheduleGrace
}

// maxClockLead is how far a last run may lie in the future and still count. Without a
// limit, one run with a wrong clock could stop the schedule for years.
const maxClockLead = cluster.Time(24 * time.Hour)

func (s *scheduleState) due(p period.Period, now cluster.Time) bool {
	last := s.lastRun[p]
	isLaterPeriod := p.Start(calendarTime(now)).After(calendarTime(last))
	return s.Of(p) > 0 && (last == 0 || isLaterPeriod || last-now > maxClockLead)
}

func loadSchedule(r fsm.Reader) scheduleState {
	val, _ := r.Get(nil, snapshotScheduleKey)
	return mustParse(parseScheduleState, val)
}

func storeSchedule(tx *fsm.Tx, s *scheduleState) {
	tx.Set(snapshotScheduleKey, appendScheduleState(nil, s))
	tx.Publish(EventSnapshots{})
}

// SnapshotSchedule returns the volume's schedule.
func (v View) SnapshotSchedule() SnapshotSchedule { return loadSchedule(v.Reader).SnapshotSchedule }

// DueSnapshots returns the periods for which RunSnapshotSchedule should be proposed.
func (v View) DueSnapshots(now cluster.Time) (due []period.Period) {
	s := loadSchedule(v.Reader)
	for _, p := range period.All {
		if s.due(p, now) {
			due = append(due, p)
		}
	}
	return due
}

func replaceSchedule(tx *fsm.Tx, schedule SnapshotSchedule) cluster.Errno {
	s := loadSchedule(tx)
	s.SnapshotSchedule = schedule
	switch {
	case !(View{Reader: tx}).Formatted():
		return cluster.ESTALE
	case s.Total() > MaxSnapshots:
		return cluster.EINVAL
	}
	storeSchedule(tx, &s)
	return cluster.OK
}

func applyRunSnapshotSchedule(tx *fsm.Tx, _ *fsm.Envelope, c *RunSnapshotSchedule, dst []byte) ([]byte, cluster.Errno) {
	v, s, p := View{Reader: tx}, loadSchedule(tx), c.Period
	switch {
	case !slices.Contains(period.All, p):
		return dst, cluster.EINVAL
	case !s.due(p, tx.Time()):
		return dst, cluster.OK
	}
	s.lastRun[p] = tx.Time()
	storeSchedule(tx, &s)
	name := p.Label(calendarTime(tx.Time()))
	if _, exists := v.SnapshotNamed(name); exists {
		return dst, cluster.OK
	}
	// Deleting first makes room at the limit, and is rolled back if the creation fails.
	old := slices.DeleteFunc(v.Snapshots(), func(x Snapshot) bool { return x.Period != p })
	for i := range len(old) + 1 - int(s.retained(p, tx.Time())) {
		deleteSnapshot(tx, &old[i]) // one that is in use waits for the next run
	}
	_, errno := createSnapshot(tx, name, p)
	return dst, errno
}
