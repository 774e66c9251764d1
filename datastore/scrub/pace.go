package scrub

import "time"

// A Pace spreads a pass over part of its period. It is stateless.
type Pace struct {
	Every time.Duration // time between the starts of two passes
	Rate  uint64        // maximum bytes per second
}

const (
	// A pass aims to take shareNum/shareDen of the period, which leaves slack for times when the
	// store cannot be read.
	shareNum, shareDen = 4, 5
	// A pass reads at least Rate/leastShare, so that a nearly empty store finishes soon.
	leastShare = 64
)

// RateAt returns the rate in bytes per second, at time now, for a pass that started at began and
// has left bytes remaining.
func (p Pace) RateAt(began, now time.Time, left uint64) uint64 {
	end := began.Add(p.Every / shareDen * shareNum)
	rest := end.Sub(now)
	if rest <= 0 {
		return p.Rate
	}
	need := float64(left) / rest.Seconds()
	least := max(p.Rate/leastShare, 1)
	if need >= float64(p.Rate) {
		return p.Rate
	}
	return max(uint64(need), least)
}

// Wait returns the pause that keeps to rate after reading n bytes took the given time.
func Wait(n, rate uint64, took time.Duration) time.Duration {
	if rate == 0 {
		return 0
	}
	return max(0, time.Duration(float64(n)/float64(rate)*float64(time.Second))-took)
}

// A Tally detects a failing disk by counting its distinct corrupt copies in a window of time. It
// is not safe for concurrent use.
type Tally[K comparable] struct {
	Max    int           // copies in Window at which the disk is failing; 0 disables the tally
	Window time.Duration // 0 is unlimited
	seen   map[K]time.Time
}

// Note counts a damaged copy, and reports whether there are too many now.
func (t *Tally[K]) Note(key K, now time.Time) bool {
	if t.Max <= 0 {
		return false
	}
	if t.seen == nil {
		t.seen = map[K]time.Time{}
	}
	if len(t.seen) >= t.Max || t.Window > 0 {
		for k, at := range t.seen {
			if t.Window > 0 && now.Sub(at) >= t.Window {
				delete(t.seen, k)
			}
		}
	}
	if _, there := t.seen[key]; !there && len(t.seen) < t.Max {
		t.seen[key] = now
	}
	return len(t.seen) >= t.Max
}
