package web

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
)

// An outlook is the trend and the forecast of one class, arranged for display.
type outlook struct {
	Chart    chart
	ChartErr error
	Last     history.Sample
	Verdict  string // a few words
	Basis    string // a sentence
	Tone     string // the CSS class of Verdict
}

const (
	// horizonDays is the longest forecast. A week's growth says nothing about later years.
	horizonDays = 365
	soonDays    = 30
	urgentDays  = 7
)

func outlookOf(t history.Trend) (o outlook) {
	o.Last = t.Last()
	f := t.Forecast()
	growth := fmt.Sprintf("Use has grown by %s a day over the last %s.", humanize.IBytes(uint64(max(f.PerDay, 0))), period(f.Watched))
	switch {
	case o.Last.Available == 0:
		o.Verdict, o.Basis, o.Tone = "Full", "Delete files or snapshots, or add disks.", "bad"
	case !f.Known:
		o.Verdict = "No forecast yet"
		o.Basis = fmt.Sprintf("A forecast needs %s of recent history, and this node has %s.", period(history.MinWatched), period(f.Watched))
	case f.PerDay <= 0:
		o.Verdict, o.Basis = "Not filling up", fmt.Sprintf("Use has been flat or falling over the last %s.", period(f.Watched))
	case f.Days > horizonDays:
		o.Verdict, o.Basis = "Full in over a year", growth
	case f.Days < 1:
		o.Verdict, o.Basis, o.Tone = "Full within a day", growth, "bad"
	default:
		o.Verdict, o.Basis = "Full in about "+english.Plural(int(math.Round(f.Days)), "day", ""), growth
		if f.Days < urgentDays {
			o.Tone = "bad"
		} else if f.Days < soonDays {
			o.Tone = "warn"
		}
	}
	o.Chart, o.ChartErr = drawTrend(t)
	return o
}

// period rounds a duration down to minutes or hours, or to the nearest day.
func period(d time.Duration) string {
	switch {
	case d < time.Hour:
		return english.Plural(int(d.Minutes()), "minute", "")
	case d < 2*history.Day:
		return english.Plural(int(d.Hours()), "hour", "")
	}
	return english.Plural(int(math.Round(d.Hours()/24)), "day", "")
}

// trendSpans are the lengths of a trend's chart. Their quarters, which get labels, are round.
var trendSpans = []time.Duration{
	4 * time.Minute, 8 * time.Minute, 20 * time.Minute, time.Hour, 4 * time.Hour, 12 * time.Hour,
	history.Day, 4 * history.Day, 8 * history.Day, 16 * history.Day, history.Keep,
}

const trendSteps = 120

// trendValues returns a trend's values at equal steps, with gaps where the node was not running.
func trendValues(t history.Trend) (available, capacity []float64, span time.Duration) {
	end := t.Last().At
	for _, span = range trendSpans {
		if span >= end-t.Samples[0].At {
			break
		}
	}
	step, rest := span/trendSteps, t.Samples
	for at := end - span; at <= end; at += step {
		rest = rest[slices.IndexFunc(rest, func(s history.Sample) bool { return s.At >= at }):]
		if s := rest[0]; s.At-at < s.Watched+step {
			available, capacity = append(available, float64(s.Available)), append(capacity, float64(s.Capacity))
		} else {
			available, capacity = append(available, gap), append(capacity, gap)
		}
	}
	return available, capacity, span
}

func drawTrend(t history.Trend) (chart, error) {
	available, capacity, span := trendValues(t)
	unit, suffix := time.Minute, "m"
	if span > history.Day {
		unit, suffix = history.Day, "d"
	} else if span > time.Hour {
		unit, suffix = time.Hour, "h"
	}
	p := plot{
		title: t.Class, legend: []string{"free space", "capacity"}, data: [][]float64{available, capacity},
		labels: agoLabels(len(available), float64(span)/trendSteps/float64(unit), suffix),
		format: func(v float64) string { return humanize.IBytes(uint64(v)) },
		top: func(highest float64) float64 {
			scale := math.Pow(1024, math.Floor(math.Log2(max(highest, 1))/10))
			return axisTop(max(highest/scale, 1)) * scale
		},
	}
	return p.draw()
}
