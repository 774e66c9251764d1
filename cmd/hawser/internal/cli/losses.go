package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/bytename"
)

// listedBackups is how many backups retentionLosses reads. It assumes that older ones have expired.
const listedBackups = 1000

// ruleChangeLosses describes what the change of a lifecycle rule gives up, and returns when
// its deletions begin if nobody confirms it.
func ruleChangeLosses(ctx context.Context, c *api.Client, old, next api.LifecycleRule) (losses []string, graceUntil time.Time) {
	if old.CopyTo != "" && next.CopyTo == "" && next.Deletes() {
		losses = append(losses, "the rule no longer copies entries before it deletes them")
	}
	if next.Code != "" && next.Code != old.Code && old.Describe() != "" {
		class, err := c.Class(ctx, lifecycle.Base(next.Path))
		class.Code = cmp.Or(old.Code, class.Code)
		if err == nil && apply.LessRedundant(class, api.Class{Copies: class.Copies, Code: next.Code}) {
			losses = append(losses, fmt.Sprintf("entries survive fewer disk failures once they are converted to ec=%s", next.Code))
		}
	}
	if !next.Deletes() {
		return losses, graceUntil
	}
	preview, err := c.PreviewLifecycleRule(ctx, next)
	if err != nil && !errors.Is(err, cluster.EINVAL) && !next.Relaxes(old.Rule) {
		losses = append(losses, fmt.Sprintf("cannot tell which entries the change deletes: %v", err))
	}
	var names []string
	var size uint64
	for _, e := range preview.Entries {
		if !e.NotBefore.IsZero() {
			names, size = append(names, e.Name), size+e.Bytes
		}
		if e.NotBefore.After(graceUntil) {
			graceUntil = e.NotBefore
		}
	}
	if len(names) > 0 && next.Purges() {
		losses = append(losses, fmt.Sprintf("the rule deletes %s: %s", humanize.IBytes(size), listLosses(names)))
	} else if len(names) > 0 {
		losses = append(losses, fmt.Sprintf("the change deletes %d of the %d entries (%s): %s", len(names), len(preview.Entries), humanize.IBytes(size), listLosses(names)))
	}
	return losses, graceUntil
}

// ruleRemovalLosses describes the entries that other rules can delete once a rule is gone.
func ruleRemovalLosses(ctx context.Context, c *api.Client, removed api.LifecycleRule) (losses []string) {
	removed.Path = withoutJunctions(ctx, c, removed.Path)
	rules, _ := c.LifecycleRules(allowPartial(ctx, new(error)), "") // only the rules of its volume matter
	for _, r := range rules {
		ours, theirs := lifecycle.Base(removed.Path)+"/", lifecycle.Base(r.Path)+"/"
		if r.LifecycleRule == removed || !r.Deletes() || !strings.HasPrefix(ours, theirs) && !strings.HasPrefix(theirs, ours) {
			continue
		}
		preview, err := c.PreviewLifecycleRule(ctx, r.LifecycleRule)
		if err != nil {
			losses = append(losses, fmt.Sprintf("cannot tell which entries the %s then deletes: %v", describeLifecycleRule(r.LifecycleRule), err))
		}
		var names []string
		for _, e := range preview.Entries {
			if e.OtherRule == removed.Path+"/"+removed.Match {
				names = append(names, e.Name)
			}
		}
		if len(names) > 0 {
			losses = append(losses, fmt.Sprintf("the %s can then delete %s; without a confirmation it waits for an hour", describeLifecycleRule(r.LifecycleRule), listLosses(names)))
		}
	}
	return losses
}

// exposureLosses describes the entries that lifecycle rules can delete once a protection has ended.
func exposureLosses(exposures []api.Exposure) (losses []string) {
	for _, x := range exposures {
		rule := describeLifecycleRule(x.Rule)
		if x.Error != "" {
			losses = append(losses, fmt.Sprintf("cannot tell which entries the %s then deletes: %s", rule, x.Error))
		}
		if len(x.Deleted) > 0 {
			losses = append(losses, fmt.Sprintf("the %s then deletes %s", rule, listLosses(x.Deleted)))
		}
		if len(x.Unprotected) > 0 {
			losses = append(losses, fmt.Sprintf("the %s can later delete %s", rule, listLosses(x.Unprotected)))
		}
	}
	return losses
}

// scheduleLosses describes the snapshots that a change of schedule deletes.
func scheduleLosses(ctx context.Context, c *api.Client, req api.ScheduleRequest) []string {
	list, err := c.Snapshots(ctx, req.Exact())
	if err != nil || len(list) != 1 {
		return nil
	}
	next := req.Apply(list[0].Schedule)
	req.Confirmed = true
	if req.SkipsGrace() && !list[0].GraceUntil.IsZero() { // a confirmation also allows the deletions that wait
		list[0].Schedule = api.SnapshotSchedule{}
	}
	names := list[0].Displaced(next)
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("in /%s, because of this change, the next scheduled snapshots delete %d existing ones: %s", list[0].Volume, len(names), listLosses(names))}
}

// retentionLosses describes the backups that a change of retention deletes.
func retentionLosses(ctx context.Context, c *api.Client, req api.CreateBackupRequest) []string {
	if !req.GivesRetention() {
		return nil
	}
	location, locationErr := c.BackupLocation(ctx, req.Location)
	jobs, err := c.BackupJobs(ctx, req.Volume)
	if cmp.Or(locationErr, err) != nil {
		return nil
	}
	var old backup.Retention
	var waits bool
	for _, j := range jobs {
		if j.Type == backup.TypeBackup && j.Location == location {
			old, waits = j.Options.Retention, !j.GraceUntil.IsZero()
		}
	}
	next := req.Retention(old)
	if waits { // a confirmation also allows the deletions that wait
		old = backup.Retention{}
	}
	if !next.KeepsFewer(old) {
		return nil
	}
	list, _ := c.ListBackups(ctx, location, listedBackups) // a new destination has none
	newest := list.Backups
	slices.SortFunc(newest, func(a, b backup.Backup) int { return cmp.Compare(a.Number, b.Number) })
	unlisted := make([]backup.Backup, max(0, list.Total-len(newest))) // their zero times make them count as old
	deleted := next.Displaces(old, append(unlisted, newest...), time.Now())
	if deleted == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the new retention deletes %d of the %d existing backups", deleted, list.Total)}
}

// classLosses describes how a change of class, and its conversion, reduce redundancy.
func classLosses(ctx context.Context, c *api.Client, req api.Class) (losses []string) {
	old, err := c.Class(ctx, req.Exact())
	if err != nil {
		return nil
	}
	next := api.Class{Copies: cmp.Or(req.Copies, old.Copies), MinCopies: cmp.Or(req.MinCopies, old.MinCopies), Code: cmp.Or(req.Code, old.Code)}
	for _, risk := range apply.RedundancyRisks(old, next) {
		losses = append(losses, fmt.Sprintf("in %s, %s", bytename.Path(req.Exact()), risk))
	}
	if !req.Convert {
		return losses
	}
	dir := path.Clean("/" + req.Exact())
	roots, err := c.ClassRoots(ctx, dir)
	if err != nil {
		losses = append(losses, fmt.Sprintf("the conversion may reduce the redundancy of subdirectories, whose classes are unknown: %v", err))
	}
	var weakened []string
	check := func(from api.Class) {
		if apply.LessRedundant(from, next) {
			weakened = append(weakened, fmt.Sprintf("%s (copies=%d ec=%s)", bytename.Path(from.Exact()), from.Copies, from.Code))
		}
	}
	check(old)
	for _, root := range roots {
		if strings.HasPrefix(root.Exact(), dir+"/") {
			if from, err := c.Class(ctx, root.Exact()); err == nil {
				check(from)
			}
		}
	}
	if len(weakened) > 0 {
		losses = append(losses, fmt.Sprintf("the conversion to copies=%d ec=%s reduces the redundancy of the existing files in %s", next.Copies, next.Code, listLosses(weakened)))
	}
	return losses
}
