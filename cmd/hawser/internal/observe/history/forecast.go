package history

import (
	"slices"
	"time"
)

const (
	// MinWatched is the history that a forecast needs. Less would mistake a day's cycle for growth.
	MinWatched = Day
	// week is how far back a forecast looks.
	week = 7 * Day
)

// A Rate is the mean growth during the most recent part of a trend.
type Rate struct {
	PerDay  float64 // bytes; negative if use has fallen
	Watched time.Duration
}

// rate returns the growth during at least the last watched time, or during all of the last week that was watched.
func (t Trend) rate(watched time.Duration) (r Rate) {
	var growth int64
	for _, s := range slices.Backward(t.Samples) {
		if r.Watched >= watched || t.Last().At-s.At >= week {
			break
		}
		growth += s.Growth
		r.Watched += s.Watched
	}
	if r.Watched > 0 {
		r.PerDay = float64(growth) * float64(Day) / float64(r.Watched)
	}
	return r
}

// A Forecast says when a class will be full.
type Forecast struct {
	// Rate is that of the last day or that of the last week, whichever is higher. A quiet weekend
	// therefore does not hide a steady growth, and a quiet week does not hide a sudden one.
	Rate
	Known bool    // the history is long enough
	Days  float64 // until the class is full; valid if Known and PerDay is positive
}

// Forecast extends the recent growth to the space that is available now.
func (t Trend) Forecast() Forecast {
	f := Forecast{Rate: t.rate(week)}
	if f.Watched < MinWatched {
		return f
	}
	f.Known = true
	if day := t.rate(Day); day.PerDay > f.PerDay {
		f.Rate = day
	}
	if f.PerDay > 0 {
		f.Days = float64(t.Last().Available) / f.PerDay
	}
	return f
}
