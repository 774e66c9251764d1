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
