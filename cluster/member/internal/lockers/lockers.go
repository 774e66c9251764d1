// Package lockers remembers which clients have been taking locks in a volume that is about to move.
package lockers

import "time"

// Recent is the latest report of clients that take locks. It outlasts their front-end, so that the move does not
// switch in the middle of a failover, when nobody reports them. The zero value has no report.
type Recent struct {
	hosts string
	until time.Time
}

// Merge records that hosts delay the move for a time, and returns them. If hosts is empty, it
// returns the hosts of an earlier report whose delay has not ended.
func (r *Recent) Merge(hosts string, delay time.Duration, now time.Time) string {
	if hosts == "" && now.Before(r.until) {
		return r.hosts
	}
	if until := now.Add(delay); hosts != "" && until.After(r.until) {
		r.hosts, r.until = hosts, until
	}
	return hosts
}
