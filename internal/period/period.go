// Package period defines the hours, days, weeks and months by which snapshots and backups are kept.
// Both keep the first copy of each of the last periods.
package period

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// A Period is an interval of the calendar, in UTC. The numbers are stored.
type Period uint8

// The periods. Weeks start on Monday.
const (
	Manual Period = iota // not scheduled
	Hourly
	Daily
	Weekly
	Monthly
)

// All lists the periods except Manual, shortest first.
var All = []Period{Hourly, Daily, Weekly, Monthly}

var periods = [...]struct {
	name, layout string
	length       time.Duration
}{
	Manual:  {name: "manual"},
	Hourly:  {"hourly", "2006-01-02_1504", time.Hour},
	Daily:   {"daily", time.DateOnly, 24 * time.Hour},
	Weekly:  {"weekly", time.DateOnly, 7 * 24 * time.Hour},
	Monthly: {name: "monthly", layout: "2006-01"},
}

// String returns the period's name in lower case.
func (p Period) String() string {
	if p > Monthly {
		return "unknown"
	}
	return periods[p].name
}

// Start returns the start of the period that contains t.
func (p Period) Start(t time.Time) time.Time {
	t = t.UTC()
	if p == Monthly {
		return time.Date(t.Year(), t.Month(), 1, 0, 0, 0, 0, time.UTC)
	}
	return t.Truncate(periods[p].length) // which counts from a Monday
}

// Label names the period that contains t, such as "daily-2024-01-08".
func (p Period) Label(t time.Time) string {
	return p.String() + "-" + p.Start(t).Format(periods[p].layout)
}

// Counts says how many copies to keep of each period.
type Counts struct {
	Hourly  uint16 `json:"hourly"`
	Daily   uint16 `json:"daily"`
	Weekly  uint16 `json:"weekly"`
	Monthly uint16 `json:"monthly"`
}

// CountsOf collects the count of each period.
func CountsOf(count func(Period) uint16) Counts {
	return Counts{count(Hourly), count(Daily), count(Weekly), count(Monthly)}
}

// Of returns the count of a period.
func (c Counts) Of(p Period) uint16 {
	return [...]uint16{Hourly: c.Hourly, Daily: c.Daily, Weekly: c.Weekly, Monthly: c.Monthly}[p]
}

// Total returns the sum of the counts.
func (c Counts) Total() int { return int(c.Hourly) + int(c.Daily) + int(c.Weekly) + int(c.Monthly) }

// Max returns the higher count of each period.
func (c Counts) Max(other Counts) Counts {
	return CountsOf(func(p Period) uint16 { return max(c.Of(p), other.Of(p)) })
}

// Select reports which copies c keeps, given their times. Of each period that has copies it keeps the one with
// the lowest index, and periods without copies do not count. The copies of a period that starts after now are all
// kept and do not count either, so that a wrong clock displaces nothing.
func (c Counts) Select(times []time.Time, now time.Time) []bool {
	kept := make([]bool, len(times))
	for _, p := range All {
		first := map[int64]int{} // by the start of the period
		for i, t := range slices.Backward(times) {
			if start := p.Start(t); !start.After(now) {
				first[start.Unix()] = i
			} else if c.Of(p) > 0 {
				kept[i] = true
			}
		}
		starts := slices.Sorted(maps.Keys(first))
		for _, start := range starts[max(0, len(starts)-int(c.Of(p))):] {
			kept[first[start]] = true
		}
	}
	return kept
}

// A Change replaces the counts that are not nil.
type Change struct {
	Hourly  *uint16 `json:"hourly,omitempty"`
	Daily   *uint16 `json:"daily,omitempty"`
	Weekly  *uint16 `json:"weekly,omitempty"`
	Monthly *uint16 `json:"monthly,omitempty"`
}

// ChangeOf collects the new count of each period.
func ChangeOf(count func(Period) *uint16) Change {
	return Change{count(Hourly), count(Daily), count(Weekly), count(Monthly)}
}

// Since returns the smallest change that turns old into c.
func (c Counts) Since(old Counts) Change {
	return ChangeOf(func(p Period) *uint16 {
		if c.Of(p) == old.Of(p) {
			return nil
		}
		return new(c.Of(p))
	})
}

// Apply returns the counts that c makes of old.
func (c Change) Apply(old Counts) Counts {
	return Counts{*cmp.Or(c.Hourly, &old.Hourly), *cmp.Or(c.Daily, &old.Daily), *cmp.Or(c.Weekly, &old.Weekly), *cmp.Or(c.Monthly, &old.Monthly)}
}
