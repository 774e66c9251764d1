package web

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
)

// TestOutlook checks what the page says about histories of several lengths and growth rates.
func TestOutlook(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		watched           time.Duration
		growth, available int64
		want              string
	}{
		{3 * time.Hour, gib, gib, "No forecast yet||A forecast needs 24 hours of recent history, and this node has 3 hours."},
		{0, 0, 0, "Full|bad|"},
		{history.Day, 0, gib, "Not filling up||Use has been flat or falling over the last 24 hours."},
		{3 * history.Day, -gib, gib, "Not filling up||Use has been flat or falling over the last 3 days."},
		{history.Day, 1, 1 << 60, "Full in over a year||"},
		{history.Day, gib, 100 * gib, "Full in about 100 days||Use has grown by 1.0 GiB a day over the last 24 hours."},
		{2 * history.Day, 2 * gib, 12 * gib, "Full in about 12 days|warn|"},
		{history.Day, gib, gib, "Full in about 1 day|bad|"},
		{history.Day, 2 * gib, gib, "Full within a day|bad|"},
	} {
		last := history.Sample{At: c.watched, Capacity: 1 << 60, Available: uint64(c.available), Growth: c.growth, Watched: c.watched}
		o := outlookOf(history.Trend{Samples: []history.Sample{{}, last}})
		if got := o.Verdict + "|" + o.Tone + "|" + o.Basis; !strings.HasPrefix(got, c.want) || o.ChartErr != nil {
			t.Errorf("got %q and %v, want %q", got, o.ChartErr, c.want)
		}
	}
}

// TestTrendHasGaps draws an hour in which the node was stopped from minute 20 to minute 40. The line must omit that time.
func TestTrendHasGaps(t *testing.T) {
	const part = 20 * time.Minute
	available, _, span := trendValues(history.Trend{Samples: []history.Sample{
		{Available: 9}, {At: part, Watched: part, Available: 8}, {At: 2 * part, Available: 7}, {At: 3 * part, Watched: part, Available: 6},
	}})
	if span != time.Hour || available[0] != 9 || available[40] != 8 || available[60] != gap || available[80] != 7 || available[120] != 6 {
		t.Errorf("got %v in %v", available, span)
	}
}

// TestRecordsWithoutBrowser leaves a page unopened for a day. It must then have a forecast.
func TestRecordsWithoutBrowser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPage(new(fakeSource).endpoints(), history.NewSpace())
		defer p.Close()
		p.queries.Go(p.recordSpace)
		time.Sleep(history.Day + time.Hour)
		wantPage(t, p, "Chart: copies=0, ec=4&#43;2", "Not filling up")
	})
}
