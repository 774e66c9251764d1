package api

import (
	"strings"
	"testing"
)

func TestDisplacedSnapshots(t *testing.T) {
	v := VolumeSnapshots{Schedule: SnapshotSchedule{Hourly: 3}}
	for _, name := range []string{"h1", "h2", "h3", "d1", "m1"} {
		v.Snapshots = append(v.Snapshots, Snapshot{Name: name, Period: map[byte]string{'h': "hourly", 'd': "daily", 'm': "manual"}[name[0]]})
	}
	for next, want := range map[SnapshotSchedule]string{
		{Hourly: 3}: "", {Hourly: 9}: "", {}: "", {Hourly: 2}: "h2", {Hourly: 1}: "h2 h3", {Daily: 1}: "d1", {Daily: 2}: "",
	} {
		if got := strings.Join(v.Displaced(next), " "); got != want {
			t.Errorf("%+v: got %q, want %q", next, got, want)
		}
	}
}

// TestRaisedScheduleKeepsSnapshots checks that the schedule of an outer volume lowers no count of
// an inner one, and leaves room for the snapshots of a period that was off.
func TestRaisedScheduleKeepsSnapshots(t *testing.T) {
	v := VolumeSnapshots{Schedule: SnapshotSchedule{Hourly: 48}, Snapshots: []Snapshot{{Period: "daily"}, {Period: "daily"}, {Period: "daily"}, {Period: "weekly"}}}
	if got, want := v.RaisedTo(SnapshotSchedule{Hourly: 24, Daily: 1}), (SnapshotSchedule{Hourly: 48, Daily: 3}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
