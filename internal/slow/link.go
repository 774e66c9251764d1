package slow

import "time"

// Small probes cannot tell a link's rate, and large ones cost traffic. So small probes only raise a
// doubt, and a link is tested with larger messages while there is one.
//
// Distance is no fault. A link is therefore measured against the shortest round trip that this
// process has seen on it.

const (
	// A link is doubted if lateProbes of the last recentProbes were late. A link with a low rate that
	// is idle between two requests still answers most of them at once.
	recentProbes = 16
	lateProbes   = 4
	lateBy       = 25 * time.Millisecond
	// testRoundTrips is how many round trips a test needs on a new connection, in TCP's slow start.
	testRoundTrips = 4
	// busyLinkRate is the traffic, in bytes a second, at which a machine's link is busy.
	busyLinkRate = 4 << 20
)

// A Path holds the round trips to one other node. The zero value is ready. It is not safe for concurrent use.
type Path struct {
	shortest time.Duration
	late     []bool
}

// Answered records the round trip of a small probe. explained is the result of Scheduler.Explains.
func (p *Path) Answered(took, explained time.Duration) {
	if !p.Known() || took < p.shortest {
		p.shortest = took
	}
	p.late = keep(p.late, took >= 2*p.shortest+lateBy+explained, recentProbes)
}

// Known reports whether a probe has been answered.
func (p *Path) Known() bool { return len(p.late) > 0 }

// Doubtful reports whether the path should be tested.
func (p *Path) Doubtful() bool { return count(p.late) >= lateProbes }

// Tested returns the sample for a test in one direction that took some time. traffic is the bytes
// that the machine has moved meanwhile.
func (p *Path) Tested(took time.Duration, traffic int64) Sample {
	return Sample{Time: max(took-testRoundTrips*p.shortest, 0), Busy: float64(traffic) > busyLinkRate*took.Seconds()}
}
