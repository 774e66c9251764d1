package backend

import (
	"context"
	"path"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// deletionsPerEvent bounds the size of an event, whose paths can be long.
const deletionsPerEvent = 64

var (
	guardChanges = map[api.DeletionAction]volume.GuardChange{
		api.PauseDeletions: volume.GuardPause, api.ResumeDeletions: volume.GuardResume, api.ConfirmDeletions: volume.GuardConfirm,
	}
	causeNames = map[volume.DeletionCause]string{
		volume.CauseMigration: "migrate", volume.CausePurge: "purge", volume.CauseLifecycle: "lifecycle", volume.CauseImport: "import",
	}
)

// deletionService pauses, confirms and lists the deletions of migrations, imports and rules.
type deletionService struct{ member *member.Node }

// safetySettings returns how a job uses the safety net. Unless the request has a time in the trash, that is keep.
func safetySettings(trash *time.Duration, keep time.Duration, brake int64) (safety.Settings, error) {
	s := safety.Settings{Trash: keep.Truncate(time.Second), Brake: brake}
	if trash != nil {
		s.Trash = *trash
	}
	return s, s.Check()
}

// ClusterPause reports whether all automatic deletions are paused.
func (svc *deletionService) ClusterPause(ctx context.Context) (api.ClusterPause, error) {
	r, err := svc.member.RegistryAt(ctx)
	return api.ClusterPause{Paused: err == nil && r.DeletionsPaused()}, err
}

// SetClusterPause pauses or resumes all automatic deletions. The pauses of single jobs stay.
func (svc *deletionService) SetClusterPause(ctx context.Context, p api.ClusterPause) error {
	return svc.member.PauseDeletions(ctx, p.Paused)
}

// DeletionStops lists the jobs that are paused or wait for confirmation.
func (svc *deletionService) DeletionStops(ctx context.Context) ([]api.DeletionStop, error) {
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return nil, err
	}
	list := []api.DeletionStop{}
	for _, v := range liveVolumes(svc.member) {
		if err := whileInVolume(ctx, v, v.Sync); err != nil {
			return nil, err
		}
		for _, s := range safety.Stops(v.View()) {
			list = append(list, describeStop(v, s))
		}
	}
	return list, nil
}

func describeStop(v *member.Volume, s safety.Stop) api.DeletionStop {
	return api.DeletionStop{
		FilePath: api.NewFilePath("/" + v.Name() + s.Title), Job: s.Type, Paused: s.Paused, Held: s.Held.Doomed, Total: s.Held.Total,
	}
}

// ChangeDeletions pauses, resumes or confirms the jobs at a path, and returns them as they were before.
func (svc *deletionService) ChangeDeletions(ctx context.Context, req api.DeletionsRequest) ([]api.DeletionStop, error) {
	change, ok := guardChanges[req.Action]
	if !ok {
		return nil, cluster.EINVAL.Errorf("the action is %q: it must be pause, resume or confirm", req.Action)
	}
	root, dir := splitRulePath(req.Exact())
	v, _, err := Lookup(ctx, svc.member, root)
	if err != nil {
		return nil, err
	}
	jobs := deletingJobs(v.View(), dir, req.Match)
	if len(jobs) == 0 {
		return nil, cluster.ENOENT.Errorf("%q has no such migration, import or lifecycle rule: see `hawser lifecycle list`, `hawser migrate list` and `hawser dataset list`", req.Exact())
	}
	var changed []api.DeletionStop
	for _, job := range jobs {
		if change == volume.GuardConfirm && !job.IsHeld() {
			continue
		}
		if change == volume.GuardConfirm {
			err = safety.Confirm(ctx, v, job)
		} else {
			err = safety.Change(ctx, v, job.JobKey, job.Title, change)
		}
		if err == nil && job.Type == lifecycle.JobType {
			err = lifecycle.StartPass(ctx, v, job.JobKey)
		}
		if err != nil {
			return nil, err
		}
		changed = append(changed, describeStop(v, job))
	}
	if len(changed) == 0 {
		return nil, cluster.ECONFLICT.Errorf("no deletions in %q wait for confirmation: see `hawser deletions list`", req.Exact())
	}
	return changed, nil
}

// deletingJobs returns the rules of a path and the migration or import into it, with their guards. A
// pattern selects one rule.
func deletingJobs(v volume.View, dir, match string) (jobs []safety.Stop) {
	add := func(key volume.JobKey, title string) {
		g := v.DeletionGuard(key)
		g.Title = title
		jobs = append(jobs, safety.Stop{JobKey: key, DeletionGuard: g})
	}
	for _, r := range lifecycle.All(v) {
		if r.Dir == dir && (match == "" || match == r.Match) {
			add(r.Key(), r.Key().Name)
		}
	}
	if x, ok := migrate.Find(v, v.DirAt(dir)); ok && match == "" {
		add(x.Job.JobKey, dir)
	}
	if x, ok := importer.Find(v, v.DirAt(dir)); ok && match == "" {
		add(x.Job.JobKey, dir)
	}
	return jobs
}

// DeletionLog streams the recorded deletions at and below a path, which need not exist.
func (svc *deletionService) DeletionLog(ctx context.Context, q api.DeletionQuery, report func(api.DeletionEvent)) (sum api.DeletionSummary, _ error) {
	root, dir := splitRulePath(q.Exact())
	v, _, err := Lookup(ctx, svc.member, root)
	if err != nil {
		return sum, err
	}
	var since cluster.Time
	if !q.Since.IsZero() {
		since = cluster.Time(q.Since.UnixNano())
	}
	ctx, end := v.While(ctx)
	defer end()
	var e api.DeletionEvent
	for d := range safety.Log(v.View(), since) {
		if ctx.Err() != nil {
			return sum, ctx.Err()
		}
		if !strings.HasPrefix(d.Path+"/", dir+"/") {
			continue
		}
		sum.Entries, sum.Bytes = sum.Entries+1, sum.Bytes+d.Size.Bytes
		e.Deletions = append(e.Deletions, describeDeletion(root, &d))
		if len(e.Deletions) == deletionsPerEvent {
			report(e)
			e = api.DeletionEvent{}
		}
	}
	if len(e.Deletions) > 0 {
		report(e)
	}
	return sum, nil
}

func describeDeletion(root string, d *volume.Deletion) api.Deletion {
	described := api.Deletion{
		FilePath: api.NewFilePath(root + d.Path), Time: timeOf(d.Time), By: causeNames[d.Cause], Job: path.Clean(root + d.Title),
		Reason: d.Reason, UID: d.UID, Files: d.Size.Inodes, Bytes: d.Size.Bytes,
	}
	if d.UndoUntil != 0 {
		described.UndoUntil = timeOf(d.UndoUntil)
	}
	return described
}
