package fsm

import "github.com/cockroachdb/pebble/v2"

// A compactionScheduler is Pebble's default scheduler without its ticker, which wakes
// the process ten times a second for each database. A compaction waits only while
// another one runs, and is considered again after each compaction and each flush.
type compactionScheduler struct{ pebble.CompactionScheduler }

func newCompactionScheduler() compactionScheduler {
	return compactionScheduler{pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()}
}

// UpdateGetAllowedWithoutPermission starts waiting compactions if a flush has raised the
// concurrency limit. Returning a grant does that, but needs the lock that the caller holds.
func (s compactionScheduler) UpdateGetAllowedWithoutPermission() {
	go func() {
		if ok, grant := s.TrySchedule(); ok {
			grant.Done()
		}
	}()
}
