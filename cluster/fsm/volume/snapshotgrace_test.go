package volume

import (
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/period"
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
		e.must("", RunSnapshotSchedule{Period: period.Hourly})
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

func TestMonthlySnapshots(t *testing.T) {
	e, _ := newSnapshotEnv(t)
	run := func(day string, want ...string) {
		t.Helper()
		now, _ := time.Parse(time.DateOnly, day)
		e.now = cluster.Time(now.UnixNano())
		e.must("", RunSnapshotSchedule{Period: period.Monthly})
		var got []string
		for _, s := range e.view.Snapshots() {
			if s.Period == period.Monthly {
				got = append(got, s.Name)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("on %s: got %q, want %q", day, got, want)
		}
	}
	two := SnapshotSchedule{Monthly: 2}
	e.must("", SwapSnapshotSchedule{New: two})
	e.wantErr(SwapSnapshotSchedule{}, cluster.ECONFLICT)
	run("2024-01-31", "monthly-2024-01")
	run("2024-02-01", "monthly-2024-01", "monthly-2024-02")
	run("2024-02-29", "monthly-2024-01", "monthly-2024-02")
	e.must("", ChangeSnapshotSchedule{Old: two, New: SnapshotSchedule{Monthly: 1}, Grace: cluster.Time(48 * time.Hour)})
	run("2024-03-01", "monthly-2024-02", "monthly-2024-03")
	run("2024-04-01", "monthly-2024-04")
}
