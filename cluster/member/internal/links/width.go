package links

import "time"

// narrowFailures is how many full-size probes in a row must fail before a link counts as narrow.
const narrowFailures = 2

// A Direction is one of the two ways of a full-size message, as this node sees it.
type Direction int

// The directions.
const (
	Outbound Direction = iota
	Inbound
)

// A Width judges whether a link is narrow: it carries small messages, but loses full-size ones
// in some direction. The zero value says that it is not.
type Width struct {
	arrived  [2]time.Time // by Direction: a full-size message has arrived at this time or later
	failures int          // in a row
}

// Narrow reports whether the link loses full-size messages.
func (w *Width) Narrow() bool { return w.failures >= narrowFailures }

// Doubtful reports whether the last full-size probe has failed.
func (w *Width) Doubtful() bool { return w.failures > 0 }

// Arrived records that a full-size message of a probe or of real work has arrived, not before the given time.
func (w *Width) Arrived(d Direction, notBefore time.Time) {
	if notBefore.After(w.arrived[d]) {
		w.arrived[d] = notBefore
	}
}

// Proven returns a time since which full-size messages have arrived in both directions.
func (w *Width) Proven() time.Time {
	if w.arrived[Inbound].Before(w.arrived[Outbound]) {
		return w.arrived[Inbound]
	}
	return w.arrived[Outbound]
}

// Passed records a probe that has succeeded in both directions.
func (w *Width) Passed(began time.Time) { *w = Width{arrived: [2]time.Time{began, began}} }

// Failed records a full-size message that was lost right after a small one had a prompt answer.
// If others have arrived meanwhile, the link is only congested.
func (w *Width) Failed(d Direction, began time.Time) {
	if w.arrived[d].Before(began) {
		w.failures++
	} else {
		w.failures = 0
	}
}
