package api

import "github.com/hawserfs/hawser/internal/period"

// Scheduled returns the names of the snapshots of a period, oldest first.
func (v *VolumeSnapshots) Scheduled(p period.Period) (names []string) {
	for _, s := range v.Snapshots {
		if !s.Deleting && s.Period == p.String() {
			names = append(names, s.Name)
		}
	}
	return names
}

// RaisedTo returns the lowest schedule that has at least the current counts and those of least.
// A period that it turns on has room for its existing snapshots.
func (v *VolumeSnapshots) RaisedTo(least SnapshotSchedule) SnapshotSchedule {
	return period.CountsOf(func(p period.Period) uint16 {
		if v.Schedule.Of(p) == 0 && least.Of(p) > 0 {
			return max(least.Of(p), uint16(len(v.Scheduled(p))))
		}
		return max(v.Schedule.Of(p), least.Of(p))
	})
}

// Displaced returns the names of the snapshots that the next run of each period deletes
// under the schedule next, but not under the current one.
func (v *VolumeSnapshots) Displaced(next SnapshotSchedule) (names []string) {
	for _, p := range period.All {
		all, from, to := v.Scheduled(p), v.Schedule.Of(p), next.Of(p)
		deleted := func(keep uint16) int {
			if keep == 0 {
				return 0
			}
			return max(0, len(all)+1-int(keep))
		}
		if deleted(to) > deleted(from) {
			names = append(names, all[deleted(from):deleted(to)]...)
		}
	}
	return names
}
