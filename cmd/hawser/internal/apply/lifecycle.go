package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
)

var lifecycleSection = section{name: "lifecycle", plan: planLifecycle, dump: dumpLifecycle}

const lifecycleKind = "lifecycle rule"

func lifecycleName(r api.LifecycleRule) string { return display(r.Path + "/" + r.Match) }

func planLifecycle(ctx context.Context, p *planner, list *yaml.Node) {
	rules, ok := load(ctx, p, list, func(ctx context.Context) ([]api.LifecycleStatus, error) { return p.client.LifecycleRules(ctx, "") })
	if !ok {
		return
	}
	keys := []string{"path", "match"}
	for _, s := range new(lifecycle.Rule).Settings() {
		keys = append(keys, s.Key)
	}
	p.eachEntry(ctx, list, keys, func(ctx context.Context, e *entry) error { return planLifecycleRule(ctx, p, e, rules) })
	for _, r := range rules {
		p.noticeUnlisted(lifecycleKind, lifecycleName(r.LifecycleRule))
	}
}

func planLifecycleRule(ctx context.Context, p *planner, e *entry, rules []api.LifecycleStatus) error {
	next := api.LifecycleRule{
		Path:  e.path,
		Match: value(e, "match", "", func(s string) (string, error) { return s, nil }),
	}
	for _, s := range next.Settings() {
		value(e, s.Key, "", func(text string) (string, error) { return text, s.Set(text) })
	}
	c := Change{Action: Create, Kind: lifecycleKind, Name: lifecycleName(next), To: next.Describe()}
	if err := cmp.Or(p.declare(e, c.Kind, c.Name), next.Check(e.path)); err != nil {
		return err
	}
	if next.Purges() {
		p.purges = append(p.purges, next.Path)
	}
	var old lifecycle.Rule
	if i := slices.IndexFunc(rules, func(r api.LifecycleStatus) bool { return r.Path == next.Path && r.Match == next.Match }); i >= 0 {
		old = rules[i].Rule
		c.Action, c.From = Update, old.Describe()
	} else if err := p.reserveRule(volumeOf(e.path), rules); err != nil {
		return err
	}
	if old == next.Rule {
		return nil
	}
	if err := p.needDirectory(ctx, ruleDirectory(ctx, p.client, e.path)); err != nil {
		return err
	}
	preview, err := p.client.PreviewLifecycleRule(ctx, next)
	c.Risk = lifecycleRisk(old, preview)
	next.Confirmed = c.Risk != "" && !p.restoring // a risky change runs only with --allow-reduced-protection
	c.run = send(p.client.SetLifecycleRule, next)
	p.add(c)
	return err
}

// PurgeUnderSnapshots returns the notice for a purge rule in a volume with snapshots. The path has no junctions.
func PurgeUnderSnapshots(path string) string {
	return fmt.Sprintf("the snapshots of volume %s keep what the purge rule of %s deletes, so its space is free only when they are gone; "+
		"put scratch space into a volume without snapshots", volumeOf(path), display(path))
}

// HasSnapshots reports whether a volume has a snapshot that is not being deleted, or a schedule.
func HasSnapshots(s api.VolumeSnapshots) bool {
	return s.Schedule != (api.SnapshotSchedule{}) || slices.ContainsFunc(s.Snapshots, func(s api.Snapshot) bool { return !s.Deleting })
}

// noticeKeptPurges mentions the purge rules whose volumes have snapshots after the plan. It includes
// the rules that the file omits, if the file can give them snapshots.
func (p *planner) noticeKeptPurges(ctx context.Context) error {
	if p.restoring {
		return nil
	}
	if len(p.schedules) > 0 || p.addsJunctions {
		rules, err := p.client.LifecycleRules(ctx, "")
		if err != nil {
			return err
		}
		for _, r := range rules {
			if _, declared := p.declared[lifecycleKind+" "+lifecycleName(r.LifecycleRule)]; r.Purges() && !declared {
				p.purges = append(p.purges, r.Path)
			}
		}
	}
	for _, path := range p.purges {
		s, err := p.snapshotsAfter(ctx, volumeOf(path))
		if err != nil {
			return err
		}
		if HasSnapshots(s) {
			p.notice("%s", PurgeUnderSnapshots(path))
		}
	}
	return nil
}

// snapshotsAfter returns a volume's snapshots, with the schedule that it has or receives through junctions after the plan.
func (p *planner) snapshotsAfter(ctx context.Context, volume string) (s api.VolumeSnapshots, err error) {
	if !p.creates("/" + volume) {
		s, err = volumeSnapshots(ctx, p.client, volume)
	}
	if planned, ok := p.schedules[volume]; ok {
		s.Schedule, s.Junctions = planned.Schedule, planned.Junctions
	}
	place := p.junctions.placeOf(volume)
	if err != nil || place == "" || s.Schedule != (api.SnapshotSchedule{}) {
		return s, err
	}
	outer, err := p.snapshotsAfter(ctx, volumeOf(place))
	if outer.Junctions {
		s.Schedule, s.Junctions = outer.Schedule, !s.OmitJunctions
	}
	return s, err
}

func (p *planner) reserveRule(volume string, rules []api.LifecycleStatus) error {
	existing := 0
	for _, r := range rules {
		if volumeOf(r.Path) == volume {
			existing++
		}
	}
	return p.reserve("lifecycle rules in volume "+volume, existing, lifecycle.MaxRules)
}

// ruleDirectory returns the directory that a rule needs: its path or, if that is a pattern,
// the part before the first wildcard.
func ruleDirectory(ctx context.Context, client *api.Client, path string) string {
	base := lifecycle.Base(path)
	if base != path {
		if literal, _ := client.Directory(ctx, path); literal != nil {
			return path
		}
	}
	return cmp.Or(base, path)
}

// lifecycleRisk also counts entries that the rule skips now, because it will get to them.
func lifecycleRisk(old lifecycle.Rule, next api.LifecyclePreview) string {
	switch now, _ := next.Deletions(); {
	case old.CopyTo != "" && next.CopyTo == "":
		return fmt.Sprintf("entries are no longer copied, and the rule deletes %d now", now)
	case len(next.Entries) == 0 || next.Relaxes(old):
	case next.Purges():
		return fmt.Sprintf("the rule deletes the unused files of %d users now, and can delete others later", now)
	case next.Deletes():
		return fmt.Sprintf("the rule deletes %d of the %d existing entries now, and can delete others later", now, len(next.Entries))
	case next.Moves():
		return "the rule converts existing entries to another class"
	}
	return ""
}

func dumpLifecycle(ctx context.Context, d *dumper) (list []record, _ error) {
	rules, err := d.client.LifecycleRules(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, r := range rules {
		if slices.Contains(d.inVolumes, volumeOf(r.Path)) {
			continue
		}
		name := ruleDirectory(ctx, d.client, r.Path)
		if dir, _ := d.client.Directory(ctx, name); dir != nil { // a rule outlives its directory
			d.use(name)
		}
		rec := record{text("path", r.Path), text("match", r.Match)}
		for _, s := range r.Settings() {
			switch {
			case s.Value == "":
			case s.Text:
				rec = append(rec, text(s.Key, s.Value))
			default:
				rec = append(rec, plain(s.Key, s.Value))
			}
		}
		list = append(list, rec)
	}
	return list, nil
}
