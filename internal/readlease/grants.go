package readlease

import (
	"slices"
	"time"
)

// A holder accrues debt for the part of each delay beyond delayGrace, and repays it at
// 1/repayRatio of elapsed time. At maxDebt it gets no lease for the time of suspension.
const (
	delayGrace = 5 * time.Millisecond
	repayRatio = 4
	maxDebt    = 500 * time.Millisecond
	suspension = time.Minute
)

// Unknown stands for holders that a new leader cannot name. It never acknowledges.
const Unknown = ""

// A grant is a lease as the leader sees it. The record outlives the lease while its
// holder has debt.
type grant struct {
	holder string
	term   uint64
	known  uint64 // the holder's reads cannot miss entries up to this index
	last   uint64 // the end of the log at the latest grant
	until  time.Duration

	repaid    time.Duration // when the debt reaches zero
	suspended time.Duration // no lease before this time
}

// Grants are the leases that a current or former leader must honor. The zero value has
// none. Calls must be serialized, and their times must not decrease.
type Grants struct{ grants []grant }

func (g *Grants) record(holder string) *grant {
	i := slices.IndexFunc(g.grants, func(l grant) bool { return l.holder == holder })
	if i < 0 {
		i, g.grants = len(g.grants), append(g.grants, grant{holder: holder})
	}
	return &g.grants[i]
}

// Inherit assumes that holder has a lease from before term, which this member has just
// won. applied is this member's applied index.
func (g *Grants) Inherit(now time.Duration, holder string, term, applied uint64) {
	l := g.record(holder)
	l.term, l.known, l.until = term-1, applied, now+Duration
}

// Grant records a lease for a holder that is in the leader's term. last is the leader's
// last log index. It returns false if the holder is suspended for delaying commits, or
// has yet to acknowledge the log as of its previous grant.
func (g *Grants) Grant(now time.Duration, holder string, term, last uint64) bool {
	l := g.record(holder)
	if now < l.suspended {
		return false
	}
	// A renewal leaves known alone: the holder may still be using the previous lease.
	if l.term != term || now >= l.until {
		l.term, l.known = term, last
	} else if l.known < l.last {
		return false
	}
	l.last, l.until = last, now+Duration
	return true
}

// Acknowledge records that holder has the log of term's leader up to index.
func (g *Grants) Acknowledge(holder string, term, index uint64) {
	for i := range g.grants {
		switch l := &g.grants[i]; {
		case l.holder != holder:
		case term > l.term:
			l.until = 0
		case term == l.term:
			l.known = max(l.known, index)
		}
	}
}

// A Limit says how much of the committed log may be exposed.
type Limit struct {
	Index  uint64
	Holder string        // whose lease sets Index, if that is less than the commit index
	Until  time.Duration // when that lease expires
}

// Limit returns the limit for a log that is committed up to index commit.
func (g *Grants) Limit(now time.Duration, commit uint64) Limit {
	g.grants = slices.DeleteFunc(g.grants, func(l grant) bool { return now >= max(l.until, l.repaid, l.suspended) })
	limit := Limit{Index: commit}
	for _, l := range g.grants {
		if now < l.until && l.known < limit.Index {
			limit = Limit{Index: l.known, Holder: l.holder, Until: l.until}
		}
	}
	return limit
}

// Charge records that holder delayed a commit, and reports whether that suspends it.
func (g *Grants) Charge(now time.Duration, holder string, delay time.Duration) bool {
	if delay <= delayGrace || holder == Unknown {
		return false
	}
	l := g.record(holder)
	// A delay beyond Duration is a pause of the leader, not the holder's fault.
	l.repaid = max(l.repaid, now) + repayRatio*(min(delay, Duration)-delayGrace)
	if l.repaid-now < repayRatio*maxDebt || now < l.suspended {
		return false
	}
	l.suspended = now + suspension
	return true
}
