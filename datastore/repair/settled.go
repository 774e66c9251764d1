package repair

import (
	"slices"
	"time"
)

// replanAfter is how long an empty plan stands while its inputs do not change.
const replanAfter = 30 * time.Second

// settled holds the inputs of a plan that found nothing to do.
type settled struct {
	version uint64
	stores  []Store
	at      time.Time
}

// covers reports whether a plan for now would find nothing either.
func (s settled) covers(now settled) bool {
	return s.version != 0 && s.version == now.version && slices.Equal(s.stores, now.stores) && now.at.Sub(s.at) < replanAfter
}

func (r *Runner) inputsNow(stores []Store, balancing bool) settled {
	now := settled{stores: stores, at: time.Now()}
	if r.cfg.Version != nil && !balancing {
		now.version = r.cfg.Version()
	}
	return now
}

// Poll wakes Run unless it would find nothing to do, given the current results of its lead
// function, Config.Look and Config.Balance. It does not block. One goroutine can thus poll
// for many runners, whose own interval may then be long.
func (r *Runner) Poll(leads bool, stores []Store, balancing bool) {
	r.mu.Lock()
	led, last := r.leads, r.settled
	r.mu.Unlock()
	if leads != led || leads && !last.covers(r.inputsNow(stores, balancing)) {
		r.wake.Notify()
	}
}
