package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/period"
)

var snapshotSection = section{name: "snapshots", plan: planSchedules, dump: dumpSchedules}

func planSchedules(ctx context.Context, p *planner, list *yaml.Node) {
	const kind = "snapshot schedule"
	entries := p.readEntries(ctx, list, append([]string{"volume", "junctions"}, periodKeys("")...))
	depth := func(e *entry) int { return p.junctions.depthOf(value(e, "volume", "", parseVolumeName)) }
	slices.SortStableFunc(entries, func(a, b *entry) int { return depth(a) - depth(b) })
	planned := p.schedules
	p.planEntries(ctx, entries, func(ctx context.Context, e *entry) (err error) {
		name := value(e, "volume", "", parseVolumeName)
		next := periodCounts(e, "", parseKeep)
		if err := cmp.Or(p.declare(e, kind, name), p.needDirectory(ctx, "/"+name)); err != nil {
			return err
		}
		if next, err = p.withOuterSchedule(ctx, name, next, planned); err != nil {
			return err
		}
		if next.Total() > volume.MaxSnapshots {
			return fmt.Errorf("a schedule can keep at most %d snapshots in total", volume.MaxSnapshots)
		}
		var old api.VolumeSnapshots
		if !p.creates("/" + name) {
			old, err = volumeSnapshots(ctx, p.client, name)
		}
		junctions := value(e, "junctions", !old.OmitJunctions, parse.Bool)
		stored := junctions && old.Junctions || !junctions && old.OmitJunctions
		chooses := e.has("junctions") && !stored
		planned[name] = api.VolumeSnapshots{Schedule: next, Junctions: junctions && (old.Junctions || chooses || old.Schedule != next)}
		if err = cmp.Or(err, e.err); err != nil || old.Schedule == next && !chooses {
			return err
		}
		req := api.ScheduleRequest{VolumePath: api.NewVolumePath(name), Change: next.Since(old.Schedule)}
		if chooses {
			req.Junctions = &junctions
		}
		c := Change{Action: Create, Kind: kind, Name: name, To: scheduleRecord(next, !junctions).String(), run: send(p.client.ScheduleSnapshots, req)}
		if old.Schedule != (api.SnapshotSchedule{}) {
			c.Action, c.From = Update, scheduleRecord(old.Schedule, old.OmitJunctions).String()
		}
		c.Risk, err = retentionRisk(old, next)
		if old.Junctions && !junctions {
			c.Risk = cmp.Or(c.Risk, "the volumes of later junctions get no snapshots")
		}
		p.add(c)
		return err
	})
}

// withOuterSchedule raises a volume's counts to those that the volume around its junction passes on.
// Lower ones would not last, and each plan would then differ from the cluster.
func (p *planner) withOuterSchedule(ctx context.Context, name string, s api.SnapshotSchedule, planned map[string]api.VolumeSnapshots) (_ api.SnapshotSchedule, err error) {
	place := p.junctions.placeOf(name)
	if place == "" {
		return s, nil
	}
	outerName := volumeOf(place)
	outer, listed := planned[outerName]
	if !listed && !p.creates("/"+outerName) {
		outer, err = volumeSnapshots(ctx, p.client, outerName)
	}
	if outer.Junctions {
		s = s.Max(outer.Schedule)
	}
	return s, err
}

// retentionRisk returns an error if the next schedule has no room for the existing
// snapshots. That includes turning on a period that has snapshots from earlier.
func retentionRisk(old api.VolumeSnapshots, next api.SnapshotSchedule) (risk string, _ error) {
	for _, p := range period.All {
		from, to, n := old.Schedule.Of(p), next.Of(p), len(old.Scheduled(p))
		if to != 0 && int(to) < n && (to < from || from == 0) {
			return "", fmt.Errorf("keeping %d of the %d %s snapshots would delete data, which apply never does: first run `hawser snapshot schedule /%s --%s %d`",
				to, n, p, old.Volume, p, to)
		}
		if to < from {
			risk = "fewer snapshots are taken or kept from now on"
		}
	}
	return risk, nil
}

// periodKeys returns the key of each period's count.
func periodKeys(prefix string) (keys []string) {
	for _, p := range period.All {
		keys = append(keys, prefix+p.String())
	}
	return keys
}

func periodCounts(e *entry, prefix string, parseCount func(string) (uint16, error)) period.Counts {
	return period.CountsOf(func(p period.Period) uint16 { return value(e, prefix+p.String(), 0, parseCount) })
}

func parseKeep(text string) (uint16, error) {
	n, err := parse.Int(text)
	if err != nil || n < 0 || n > volume.MaxSnapshots {
		return 0, fmt.Errorf("must be the number of snapshots to keep, 0 to %d", volume.MaxSnapshots)
	}
	return uint16(n), nil
}

func volumeSnapshots(ctx context.Context, client *api.Client, name string) (api.VolumeSnapshots, error) {
	list, err := client.Snapshots(ctx, name)
	if len(list) == 0 {
		return api.VolumeSnapshots{}, err
	}
	return list[0], err
}

func scheduleRecord(s api.SnapshotSchedule, omitJunctions bool) record {
	r := record{plain("hourly", s.Hourly), plain("daily", s.Daily), plain("weekly", s.Weekly)}
	if s.Monthly > 0 {
		r = append(r, plain("monthly", s.Monthly))
	}
	if omitJunctions {
		r = append(r, plain("junctions", "false"))
	}
	return r
}

func dumpSchedules(ctx context.Context, d *dumper) (list []record, _ error) {
	for _, name := range d.volumes {
		s, err := volumeSnapshots(ctx, d.client, name)
		if err != nil {
			return nil, err
		}
		if s.Schedule != (api.SnapshotSchedule{}) {
			list = append(list, append(record{text("volume", name)}, scheduleRecord(s.Schedule, s.OmitJunctions)...))
		}
	}
	return list, nil
}
