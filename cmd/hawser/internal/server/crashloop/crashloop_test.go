package crashloop

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/internal/event"
)

// A run is the life of one server process.
type run struct {
	lasts time.Duration
	stops bool // gracefully
}

// TestCrashes plays some runs of a server, and starts it once more. Only several recent crashes in a row may
// count, only on their own node, and only until the server has been steady.
func TestCrashes(t *testing.T) {
	crash, stop, long := run{15 * time.Second, false}, run{15 * time.Second, true}, run{time.Hour, false}
	for _, c := range []struct {
		name string
		runs []run
		want int
	}{
		{"the first start", nil, 0},
		{"two crashes", []run{crash, crash}, 0},
		{"three crashes, the first after a long run", []run{long, crash, crash}, 3},
		{"a crash every minute", []run{long, {time.Minute, false}, {time.Minute, false}}, 3},
		{"old crashes", []run{crash, crash, long, crash, crash, crash}, 4},
		{"rare crashes", []run{long, long, long, long}, 0},
		{"planned restarts", []run{stop, stop, stop, stop}, 0},
		{"a planned restart after crashes", []run{crash, crash, crash, stop}, 0},
		{"a planned restart between crashes", []run{crash, crash, stop, crash}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			events := eventlog.New("n1")
			log := events.Tee(slog.New(slog.DiscardHandler)).With(event.Node.Attr())
			for _, r := range c.runs {
				log.Info(Started)
				time.Sleep(r.lasts)
				log.Info("another event")
				if r.stops {
					log.Info(Stopping)
				}
			}
			h := Read(events, "n1")
			time.Sleep(steadyAfter - time.Second)
			if got, other := h.Crashes(), Read(events, "n2").Crashes(); got != c.want || other != 0 {
				t.Errorf("%s: got %d, and %d for another node; want %d", c.name, got, other, c.want)
			}
			time.Sleep(time.Second)
			if got := h.Crashes(); got != 0 {
				t.Errorf("%s: got %d for a steady server", c.name, got)
			}
		})
	}
}
