package api

import "cmp"

// Apply returns the schedule that r makes of old.
func (r *ScheduleRequest) Apply(old SnapshotSchedule) SnapshotSchedule {
	return SnapshotSchedule{Hourly: *cmp.Or(r.Hourly, &old.Hourly), Daily: *cmp.Or(r.Daily, &old.Daily), Weekly: *cmp.Or(r.Weekly, &old.Weekly)}
}

// RaisedTo returns the lowest schedule that has at least the current counts and those of least.
// A period that it turns on has room for its existing snapshots.
func (v *VolumeSnapshots) RaisedTo(least SnapshotSchedule) SnapshotSchedule {
	existing := map[string]uint16{}
	for _, s := range v.Snapshots {
		if !s.Deleting {
			existing[s.Period]++
		}
	}
	raise := func(period string, from, to uint16) uint16 {
		if from == 0 && to > 0 {
			return max(to, existing[period])
		}
		return max(from, to)
	}
	return SnapshotSchedule{
		Hourly: raise("hourly", v.Schedule.Hourly, least.Hourly),
		Daily:  raise("daily", v.Schedule.Daily, least.Daily),
		Weekly: raise("weekly", v.Schedule.Weekly, least.Weekly),
	}
}

// Displaced returns the names of the snapshots that the next run of each period deletes
// under the schedule next, but not under the current one.
func (v *VolumeSnapshots) Displaced(next SnapshotSchedule) (names []string) {
	existing := map[string][]string{} // by period, oldest first
	for _, s := range v.Snapshots {
		if !s.Deleting {
			existing[s.Period] = append(existing[s.Period], s.Name)
		}
	}
	add := func(all []string, from, to uint16) {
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
	add(existing["hourly"], v.Schedule.Hourly, next.Hourly)
	add(existing["daily"], v.Schedule.Daily, next.Daily)
	add(existing["weekly"], v.Schedule.Weekly, next.Weekly)
	return names
}
