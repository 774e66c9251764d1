package volume

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

func TestSnapshotGrace(t *testing.T) {
	const hour = cluster.Time(time.Hour)
	e, _ := newSnapshotEnv(t)
	change := func(hourly uint16, grace cluster.Time) {
		e.must("", ChangeSnapshotSchedule{SwapSnapshotSchedule{e.view.SnapshotSchedule(), SnapshotSchedule{Hourly: hourly}}, grace})
	}
	runAnHourLater := func(want int) {
		t.Helper()
		e.now += hour
		e.must("", RunSnapshotSchedule{Period: Hourly})
		if got := len(e.view.Snapshots()); got != want {
			t.Fatalf("got %d snapshots, want %d", got, want)
		}
	}
	change(4, 0)
	for n := range 4 {
		runAnHourLater(n + 1)
	}
	change(3, 3*hour/2)
	change(2, 3*hour/2) // must not forget the count before the first change
	runAnHourLater(4)
	runAnHourLater(2)

	change(0, 0)
	change(1, 3*hour) // a period that was off kept everything
	runAnHourLater(3)
	if e.view.SnapshotGrace() <= e.now {
		t.Error("the grace period is not visible")
	}
	change(1, 0)
	runAnHourLater(1)
	e.wantErr(ChangeSnapshotSchedule{}, cluster.ECONFLICT)
	e.check()
}
