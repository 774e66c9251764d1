package links

import "time"

const (
	// A link that has broken flapBreaks times within flapWindow is flapping, until it has worked
	// for flapQuiet.
	flapBreaks = 3
	flapWindow = 10 * time.Minute
	flapQuiet  = time.Minute

	// A broken link works again after promptAnswers prompt answers in a row, unless it had been
	// working for less than flapQuiet. In any case it does after steadyAnswers answers in a row. So
	// a link that is barely usable stays broken, and leaders and addresses do not follow its changes.
	promptAnswers = 3
	steadyAnswers = 10
)

// Prompt reports whether an answer came much sooner than the timeout of its probe.
func Prompt(took, timeout time.Duration) bool { return took <= timeout/8 }

// A Reach judges from the outcomes of small probes whether a node is reachable. The zero value
// says that it is.
type Reach struct {
	broken    bool
	failing   time.Time   // when the first of the failed probes began; zero after an answer
	breaks    []time.Time // the latest flapBreaks
	recovered time.Time   // when the link last began to work again
	relapsed  bool        // it broke soon after that

	answers, prompt int // in a row
}

// Broken reports whether the node counts as unreachable.
func (r *Reach) Broken() bool { return r.broken }

// FailingSince returns when the probes began to fail, or zero if the last probe was answered.
func (r *Reach) FailingSince() time.Time { return r.failing }

// Recovering reports whether the node has begun to answer again, and still counts as unreachable.
func (r *Reach) Recovering() bool { return r.broken && r.answers > 0 }

// Failed records a probe without an answer, and reports whether the next one is due at once. The
// link breaks after two timeouts without an answer. That takes at least two probes, so one pause of
// this process breaks no link.
func (r *Reach) Failed(began, now time.Time, timeout time.Duration) (again bool) {
	r.answers, r.prompt = 0, 0
	if r.failing.IsZero() {
		r.failing = began
		return true
	}
	if !r.broken && now.Sub(r.failing) >= 2*timeout {
		r.broken, r.relapsed = true, len(r.breaks) > 0 && now.Sub(r.recovered) < flapQuiet
		r.breaks = append(r.breaks[max(len(r.breaks)+1-flapBreaks, 0):], now)
	}
	return false
}

// Answered records an answer, and reports whether the next probe is due at once.
func (r *Reach) Answered(began, now time.Time, timeout time.Duration) (again bool) {
	r.failing = time.Time{}
	r.answers++
	r.prompt++
	if r.relapsed || !Prompt(now.Sub(began), timeout) {
		r.prompt = 0
	}
	if r.broken && (r.prompt >= promptAnswers || r.answers >= steadyAnswers || len(r.breaks) == 0) {
		r.broken, r.recovered = false, now
	}
	return r.broken && r.prompt > 0
}

// Excuse forgets the link's breaks, because the node was not running. Its next answer suffices.
func (r *Reach) Excuse() { r.breaks, r.relapsed = nil, false }

// Suspect reports whether the link is failing, or has broken so recently that it may be flapping.
func (r *Reach) Suspect(now time.Time) bool {
	return r.broken || !r.failing.IsZero() || len(r.breaks) > 0 && now.Sub(r.breaks[len(r.breaks)-1]) < flapWindow
}

// Flapping reports whether the link keeps breaking.
func (r *Reach) Flapping(now time.Time) bool {
	return len(r.breaks) == flapBreaks && now.Sub(r.breaks[0]) < flapWindow && now.Sub(r.recovered) < flapQuiet
}
