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
