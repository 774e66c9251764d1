package slow

import "time"

const (
	// wakeUps is the number of recent wake-ups whose median counts.
	wakeUps = 16
	// A process is busy, and not starved, if it gets more than one in busyShare of its processors' time.
	busyShare = 12
	// waitsPerOperation bounds how often a probe of a disk or a link waits for the scheduler.
	waitsPerOperation = 10
)

// A Scheduler measures how long the process waits for a CPU. The zero value is ready. It is not
// safe for concurrent use.
type Scheduler struct{ late, queued []time.Duration }

// Woke records by how much a timer was late, and how long its goroutine then waited behind the others
// of the process. The latter wait is due to the process's own load.
func (s *Scheduler) Woke(late, queued time.Duration) {
	s.late, s.queued = keep(s.late, late, wakeUps), keep(s.queued, late+queued, wakeUps)
}

// Sample returns the typical wait. The process has used some CPU time, of that which its processors had.
func (s *Scheduler) Sample(used, available time.Duration) Sample {
	if len(s.late) == 0 {
		return Sample{}
	}
	return Sample{Time: median(s.late), Busy: used*busyShare > available}
}

// Explains returns how much of another part's time may be waits for a CPU.
func (s *Scheduler) Explains() time.Duration {
	if len(s.queued) == 0 {
		return 0
	}
	return waitsPerOperation * median(s.queued)
}
