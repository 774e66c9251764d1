package volume

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A Period is an interval of the snapshot schedule, in UTC. The numbers are stored.
type Period uint8

// The periods. Weeks start on Monday.
const (
	Manual Period = iota // not scheduled
	Hourly
	Daily
	Weekly
)

var periods = [...]struct {
	name, layout string
	length       time.Duration
}{
	Manual: {name: "manual"},
	Hourly: {"hourly", "2006-01-02_1504", time.Hour},
	Daily:  {"daily", time.DateOnly, 24 * time.Hour},
	Weekly: {"weekly", time.DateOnly, 7 * 24 * time.Hour},
}

// String returns the period's name in lower case.
func (p Period) String() string {
	if p > Weekly {
		return "unknown"
	}
	return periods[p].name
}

// start returns the start of the period that contains now. Truncate counts from a Monday.
func (p Period) start(now cluster.Time) time.Time {
	return time.Unix(0, int64(now)).UTC().Truncate(periods[p].length)
}

// A SnapshotSchedule is the number of snapshots to keep of each period. With 0, snapshots
// of that period are neither created nor deleted.
type SnapshotSchedule struct {
	Hourly, Daily, Weekly uint16
}

func (s SnapshotSchedule) keep(p Period) int {
	return int([...]uint16{Hourly: s.Hourly, Daily: s.Daily, Weekly: s.Weekly}[p])
}

// RunSnapshotSchedule creates the snapshot of Period if it is due at the envelope's time,
// and deletes the oldest ones beyond the retention. It fails with ENOSPC like CreateSnapshot.
type RunSnapshotSchedule struct {
	Period Period
}

// A scheduleState is the stored schedule, with the time of each period's last run.
type scheduleState struct {
	SnapshotSchedule
	lastRun [len(periods)]cluster.Time
	grace   scheduleGrace
}

// maxClockLead is how far a last run may lie in the future and still count. Without a
// limit, one run with a wrong clock could stop the schedule for years.
const maxClockLead = cluster.Time(24 * time.Hour)

func (s *scheduleState) due(p Period, now cluster.Time) bool {
	last := s.lastRun[p]
	return s.keep(p) > 0 && (last == 0 || p.start(now).After(p.start(last)) || last-now > maxClockLead)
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
func (v View) DueSnapshots(now cluster.Time) (due []Period) {
	s := loadSchedule(v.Reader)
	for p := Hourly; p <= Weekly; p++ {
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
	case s.keep(Hourly)+s.keep(Daily)+s.keep(Weekly) > MaxSnapshots:
		return cluster.EINVAL
	}
	storeSchedule(tx, &s)
	return cluster.OK
}

func applyRunSnapshotSchedule(tx *fsm.Tx, _ *fsm.Envelope, c *RunSnapshotSchedule, dst []byte) ([]byte, cluster.Errno) {
	v, s, p := View{Reader: tx}, loadSchedule(tx), c.Period
	switch {
	case p < Hourly || p > Weekly:
		return dst, cluster.EINVAL
	case !s.due(p, tx.Time()):
		return dst, cluster.OK
	}
	s.lastRun[p] = tx.Time()
	storeSchedule(tx, &s)
	name := p.String() + "-" + p.start(tx.Time()).Format(periods[p].layout)
	if _, exists := v.SnapshotNamed(name); exists {
		return dst, cluster.OK
	}
	// Deleting first makes room at the limit, and is rolled back if the creation fails.
	old := slices.DeleteFunc(v.Snapshots(), func(x Snapshot) bool { return x.Period != p })
	for i := range len(old) + 1 - s.retained(p, tx.Time()) {
		deleteSnapshot(tx, &old[i]) // one that is in use waits for the next run
	}
	_, errno := createSnapshot(tx, name, p)
	return dst, errno
}
