package backend

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/datastore/repair"
)

// TestRebalanceEndsWhenDone checks that a rebalance outlasts a month of each kind of work, that it
// ends without work, and that a cancellation during a check stands.
func TestRebalanceEndsWhenDone(t *testing.T) {
	waiting := func(reason repair.Reason, why string) api.VolumeRepair {
		return api.VolumeRepair{Status: repair.Status{Waits: []repair.WaitStatus{{Reason: reason.String(), Why: why}}}}
	}
	for name, c := range map[string]struct {
		volume                 api.VolumeRepair
		down, cancelled, lasts bool
	}{
		"a move":          {volume: api.VolumeRepair{Status: repair.Status{Moves: make([]repair.MoveStatus, 1)}}, lasts: true},
		"a queued repair": {volume: waiting(repair.Lost, ""), lasts: true},
		"a failed move":   {volume: waiting(repair.Balance, "failed"), lasts: true},
		"no leader":       {volume: api.VolumeRepair{Error: "no leader"}, lasts: true},
		"a disk is down":  {down: true, lasts: true},
		"no work":         {},
		"a blocked drain": {volume: waiting(repair.Drain, "no disk")},
		"a cancellation":  {volume: waiting(repair.Balance, ""), cancelled: true},
	} {
		now, until := cluster.Time(0), cluster.Time(2*time.Hour)
		w := rebalanceWatcher{
			now:    func() cluster.Time { return now },
			until:  func() cluster.Time { return until },
			stores: func() ([]repair.Store, bool) { return []repair.Store{{Up: !c.down}}, true },
			runFor: func(_ context.Context, d time.Duration) error {
				until = now + cluster.Time(d)
				return nil
			},
			status: func(context.Context) ([]api.VolumeRepair, error) {
				if c.cancelled {
					until = 0
				}
				return []api.VolumeRepair{c.volume}, nil
			},
		}
		for hour := range 30 * 24 {
			now += cluster.Time(time.Hour)
			if err := w.step(t.Context()); err != nil {
				t.Fatal(err)
			}
			if lasts := until > now; hour > idleChecks && lasts != c.lasts {
				t.Fatalf("%s: after %d hours, the rebalance lasts: %v", name, hour, lasts)
			}
		}
	}
}
