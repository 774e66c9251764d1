package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/period"
)

var backupSection = section{name: "backups", plan: planBackups, dump: dumpBackups}

const (
	backupKind    = "backup schedule"
	exclusionKind = "backup exclusion"
)

func planBackups(ctx context.Context, p *planner, list *yaml.Node) {
	all, ok := load(ctx, p, list, func(ctx context.Context) ([]api.BackupJob, error) { return p.client.BackupJobs(ctx, "") })
	if !ok {
		return
	}
	jobs := ownBackupJobs(all)
	keys := append([]string{"volume", "to", "exclude", "every", "rate", "key", "junctions", "keep", "keep_within"}, periodKeys("keep_")...)
	entries := p.readEntries(ctx, list, keys)
	// The exclusions come first, so that a new schedule sends nothing of their volumes.
	exclusions := slices.DeleteFunc(slices.Clone(entries), func(e *entry) bool { return !e.has("exclude") })
	p.planEntries(ctx, exclusions, func(ctx context.Context, e *entry) error { return planExclusion(ctx, p, e, all) })
	schedules := slices.DeleteFunc(entries, func(e *entry) bool { return e.has("exclude") })
	p.planEntries(ctx, schedules, func(ctx context.Context, e *entry) error { return planBackup(ctx, p, e, jobs) })
	for _, j := range jobs {
		if j.Options.Every > 0 && !p.junctions.includes(jobs, j) {
			p.noticeUnlisted(backupKind, j.Location)
		}
	}
	for _, j := range all {
		if j.Type == backup.TypeExclusion {
			p.noticeUnlisted(exclusionKind, exclusionName(j.Volume, j.Location))
		}
	}
}

func exclusionName(volume, location string) string { return volume + " from " + location }

func planExclusion(ctx context.Context, p *planner, e *entry, jobs []api.BackupJob) error {
	name, exclude := value(e, "volume", "", parseVolumeName), value(e, "exclude", false, parse.Bool)
	if !e.has("to") || len(e.values) != 3 {
		return errors.New("an entry with exclude needs the keys volume and to, and takes no other")
	}
	to, err := p.client.BackupLocation(ctx, value(e, "to", "", parseLocation))
	if err = cmp.Or(e.err, err, p.declare(e, exclusionKind, exclusionName(name, to)), p.needDirectory(ctx, "/"+name)); err != nil {
		return err
	}
	excluded, protected := false, false
	for _, j := range jobs {
		isWithin := j.Volume == name && strings.HasPrefix(j.Location, backup.InnerLocations(to))
		excluded = excluded || j.Type == backup.TypeExclusion && (j.Volume == name && j.Location == to || isWithin)
		protected = protected || j.Type == backup.TypeBackup && isWithin
	}
	if excluded == exclude {
		return nil
	}
	req := api.ExclusionRequest{Volume: name, Location: to, Exclude: exclude}
	c := Change{
		Action: Update, Kind: exclusionKind, Name: exclusionName(name, to),
		From: record{plain("exclude", fmt.Sprint(excluded))}.String(), To: record{plain("exclude", fmt.Sprint(exclude))}.String(),
		run: func(ctx context.Context) error { return p.client.ExcludeVolume(ctx, req) },
	}
	if exclude && protected {
		c.Risk = "the volume gets no further backups there"
	}
	p.add(c)
	return nil
}

func parseLocation(text string) (string, error) { return text, nil }

func planBackup(ctx context.Context, p *planner, e *entry, jobs []api.BackupJob) error {
	name, to := value(e, "volume", "", parseVolumeName), value(e, "to", "", parseLocation)
	next := backup.Options{Every: value(e, "every", 0, parse.Duration), Rate: value(e, "rate", 0, parse.Rate)}
	next.Keep, next.Within = value(e, "keep", 0, parseBackupCount[uint32]), value(e, "keep_within", 0, parse.Duration)
	next.Periods = periodCounts(e, "keep_", parseBackupCount[uint16])
	next.Key = value(e, "key", "", parseKeyName)
	if !e.has("to") || !e.has("every") {
		return cmp.Or(e.err, errors.New("a backup schedule needs the keys to and every; every: 0 turns it off"))
	}
	to, err := p.client.BackupLocation(ctx, to)
	if err = cmp.Or(e.err, err, p.declare(e, backupKind, to), next.Check(), p.needDirectory(ctx, "/"+name)); err != nil {
		return err
	}
	junctions := value(e, "junctions", true, parse.Bool)
	if e.err != nil {
		return e.err
	}
	next.Junctions, next.OmitJunctions = junctions, !junctions
	req := api.CreateBackupRequest{
		Volume: name, Location: to, IfDue: true, Every: &next.Every, Rate: &next.Rate, Keep: &next.Keep, KeepWithin: &next.Within, Key: next.Key,
	}
	if e.has("junctions") {
		req.Junctions = &junctions
	}
	c := Change{Action: Create, Kind: backupKind, Name: to, To: backupRecord(name, next).String()}
	wantsPlain := next.Key == backup.NoKey
	if wantsPlain {
		next.Key = ""
	}
	var old backup.Options
	if i := slices.IndexFunc(jobs, func(j api.BackupJob) bool { return j.Location == to }); i >= 0 {
		if jobs[i].Volume != name {
			return fmt.Errorf("%q holds the backups of volume %s: choose another destination", to, jobs[i].Volume)
		}
		old = jobs[i].Options
		if !e.has("junctions") {
			next.Junctions, next.OmitJunctions = old.Junctions, old.OmitJunctions
		}
		if wantsPlain && old.Key != "" {
			return fmt.Errorf("%q holds encrypted backups: choose a new destination for plain ones", to)
		}
		if next.Key = cmp.Or(next.Key, old.Key); old.Key == "" && next.Key != "" {
			return fmt.Errorf("%q holds unencrypted backups: choose a new destination for encrypted ones", to)
		}
		c.Action, c.From, c.To = Update, backupRecord(name, old).String(), backupRecord(name, next).String()
	}
	req.KeepPeriods = next.Periods.Since(old.Periods)
	c.run = send(p.client.CreateBackup, req)
	if old == next || old.Every == 0 && next.Every == 0 {
		return nil
	}
	if err := checkKeyExists(ctx, p.client, req.Key); err != nil {
		return err
	}
	if c.Action == Create {
		if err := p.client.CheckBackup(ctx, name, to); err != nil {
			return err
		}
	}
	keepsFewer := next.KeepsFewer(old.Retention)
	if old.Every > 0 && (keepsFewer || next.Every == 0 || next.Every > old.Every || old.Junctions && !next.Junctions) {
		c.Risk = "fewer backups are taken or kept from now on"
	}
	if p.add(c); !keepsFewer {
		return nil
	}
	expired, err := p.client.ExpiredBackups(ctx, to, next.Retention)
	if len(expired) > 0 {
		return fmt.Errorf("this retention would delete %d of the existing backups, which apply never does: first run `hawser backup prune`", len(expired))
	}
	return err
}

func parseKeyName(text string) (string, error) {
	if registry.CheckName(text, registry.MaxKeyName) != nil {
		return "", errors.New("must be the name of an encryption key: see `hawser key list`")
	}
	return text, nil
}

func checkKeyExists(ctx context.Context, client *api.Client, name string) error {
	if name == "" || name == backup.NoKey {
		return nil
	}
	keys, err := client.Keys(ctx)
	if err == nil && !slices.ContainsFunc(keys, func(k api.Key) bool { return k.Name == name }) {
		err = fmt.Errorf("there is no encryption key %s: first run `hawser key add %[1]s FILE`", name)
	}
	return err
}

func parseBackupCount[T uint16 | uint32](text string) (T, error) {
	n, err := parse.Int(text)
	if err != nil || n < 0 || uint64(n) > uint64(^T(0)) {
		return 0, errors.New("must be the number of backups to keep")
	}
	return T(n), nil
}

// ownBackupJobs returns the backup jobs that a file covers, which are all but those for the whole cluster.
func ownBackupJobs(all []api.BackupJob) []api.BackupJob {
	jobs := slices.DeleteFunc(slices.Clone(all), func(j api.BackupJob) bool { return j.Type != backup.TypeBackup })
	for _, outer := range slices.Clone(jobs) {
		if outer.Volume == backup.WholeCluster {
			jobs = slices.DeleteFunc(jobs, func(j api.BackupJob) bool {
				return j.Location == outer.Location || strings.HasPrefix(j.Location, backup.InnerLocations(outer.Location))
			})
		}
	}
	return jobs
}

// includes reports whether a job follows from the schedule of the volume that has its volume's junction.
func (m junctionMap) includes(jobs []api.BackupJob, j api.BackupJob) bool {
	place := m.placeOf(j.Volume)
	return place != "" && slices.ContainsFunc(jobs, func(outer api.BackupJob) bool {
		return outer.Volume == volumeOf(place) && outer.Options.Junctions && outer.Options.Every > 0 &&
			strings.HasPrefix(j.Location, backup.InnerLocations(outer.Location))
	})
}

func backupRecord(volume string, o backup.Options) record {
	r := record{text("volume", volume), plain("every", parse.FormatDuration(o.Every))}
	if o.Keep > 0 {
		r = append(r, plain("keep", o.Keep))
	}
	if o.Within > 0 {
		r = append(r, plain("keep_within", parse.FormatDuration(o.Within)))
	}
	for _, p := range period.All {
		if n := o.Periods.Of(p); n > 0 {
			r = append(r, plain("keep_"+p.String(), n))
		}
	}
	if o.Rate > 0 {
		r = append(r, plain("rate", conf.Size(o.Rate).String()))
	}
	if o.Key != "" {
		r = append(r, text("key", o.Key))
	}
	if o.OmitJunctions {
		r = append(r, plain("junctions", "false"))
	}
	return r
}

func dumpBackups(ctx context.Context, d *dumper) (list []record, _ error) {
	all, err := d.client.BackupJobs(ctx, "")
	for _, j := range all {
		if j.Type == backup.TypeExclusion {
			list = append(list, record{text("volume", j.Volume), text("to", j.Location), plain("exclude", "true")})
		}
	}
	jobs := ownBackupJobs(all)
	for _, j := range jobs {
		if j.PlainOnRequest { // a new destination would otherwise inherit the key of the volume's other backups
			j.Options.Key = backup.NoKey
		}
		if j.Options.Every > 0 && !d.junctions.includes(jobs, j) {
			list = append(list, slices.Insert(backupRecord(j.Volume, j.Options), 1, text("to", j.Location)))
		}
	}
	return list, err
}
