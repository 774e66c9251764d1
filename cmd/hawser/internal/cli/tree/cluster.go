package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
)

// AwaitClusterBackups is AwaitBackups for a job that backs up the whole cluster.
func AwaitClusterBackups(ctx context.Context, client *api.Endpoints, outer api.BackupJob, await AwaitFunc) (jobs []api.BackupJob, _ error) {
	all, err := request(ctx, client.BackupJobs, "")
	if err != nil {
		return nil, err
	}
	excluded := map[string]bool{}
	for _, j := range all {
		if j.Type == backup.TypeExclusion && j.Location == outer.Location {
			jobs, excluded[j.Volume] = append(jobs, j), true
		}
	}
	var failed inner.Failures
	for _, j := range all {
		switch {
		case excluded[j.Volume]:
			continue
		case j.Type == backup.TypeRestore && j.Options.Follow:
		case j.Type == backup.TypeBackup && strings.HasPrefix(j.Location, backup.InnerLocations(outer.Location)):
			failed.Add(j.Volume, await(&j))
		default:
			continue
		}
		jobs = append(jobs, j)
	}
	return jobs, failed.Err()
}

// A ClusterRestore brings back the volumes and the configuration of a whole cluster, on a new one.
//
// Nothing is exported until all volumes are complete and their settings are in force. The cluster
// records when that is so. A repetition before then does every step again, and one after then
// leaves the volumes, the exports and the applied settings alone, because they are in use.
// No repetition replaces the files of a volume with newer ones; see checkRepetition.
type ClusterRestore struct {
	Client   *api.Client
	Request  api.BackupRequest
	TakeOver bool // see apply.RestoreOptions
	// IgnoreSpace skips the comparison with the free space.
	IgnoreSpace bool
	// Await is nil to only start the volumes' jobs.
	Await  AwaitFunc
	Notice func(string)

	saved    api.ClusterRestore
	settings *apply.Restorer
	jobs     []api.BackupJob
	restored []api.BackupJob // the jobs of all volumes, once they have their files
	missing  []string
	listed   map[string]backup.Junction // the volumes of a chosen backup, by location

	hasJunctions bool // this run has added them
}

// Run returns the progress, and the jobs of the volumes that it has restored. It also fails if the
// restore has ended without some of what the old cluster had; see Missing.
func (r *ClusterRestore) Run(ctx context.Context) (backup.ClusterRestore, []api.BackupJob, error) {
	err := r.run(ctx)
	return r.saved.Progress, r.jobs, err
}

// Taken returns the time of the restored configuration, or zero if its backup is pruned.
func (r *ClusterRestore) Taken() time.Time {
	if r.isPruned() {
		return time.Time{}
	}
	return r.saved.Backup.Time
}

func (r *ClusterRestore) run(ctx context.Context) error {
	if err := r.begin(ctx); err != nil {
		return err
	}
	if err := r.checkRepetition(ctx); err != nil {
		r.saved = api.ClusterRestore{} // the earlier restore is not the result of this request
		return err
	}
	if r.isPruned() {
		return r.continuePruned(ctx)
	}
	p := &r.saved.Progress
	if p.Stage == backup.RestoringVolumes {
		if err := r.restoreVolumes(ctx); errors.Is(err, cluster.ENOSPC) && len(r.jobs) == 0 {
			return err
		} else if err != nil {
			return fmt.Errorf("%w\nnothing is exported yet, and the other volumes continue: remove the cause, and repeat the command; "+
				"--partial goes on without the data that the backups lack", err)
		}
		if r.Await == nil {
			return nil
		}
		if err := r.openExports(ctx); err != nil {
			return fmt.Errorf("%w\nthe volumes are restored: remove the cause, and repeat the command", err)
		}
	} else {
		if err := r.completeVolumes(ctx); err != nil {
			return err
		}
		if err := r.settings.ApplyRest(ctx, p.Skipped, r.TakeOver && !p.TakenOver); err != nil {
			return err
		}
		if err := r.record(ctx, p.Stage); err != nil {
			return err
		}
	}
	return r.finish(ctx)
}

func (r *ClusterRestore) begin(ctx context.Context) (err error) {
	if r.saved, err = request(ctx, r.Client.BeginClusterRestore, r.Request); err != nil {
		return err
	}
	for _, text := range r.saved.Notices {
		r.Notice(text)
	}
	var names []string
	for _, v := range r.saved.Volumes {
		if v.Follows == "" && !slices.Contains(r.saved.Progress.Omitted, v.Name) {
			names = append(names, v.Name)
		}
	}
	options := apply.RestoreOptions{Remotes: r.saved.Remotes, TakeOver: r.takesOver(), Notice: r.Notice, Saved: r.saved}
	r.settings, err = apply.NewRestorer(ctx, r.Client, r.saved.Dump, names, options)
	return err
}

func (r *ClusterRestore) takesOver() bool { return r.TakeOver || r.saved.Progress.TakenOver }

// restoreVolumes starts a job for each volume, or finds that of an earlier run, and waits for all.
func (r *ClusterRestore) restoreVolumes(ctx context.Context) error {
	existing, err := request(ctx, r.Client.BackupJobs, "")
	if err != nil {
		return err
	}
	jobsOf := map[string][]api.BackupJob{}
	for _, j := range existing {
		jobsOf[j.Volume] = append(jobsOf[j.Volume], j)
	}
	var failed inner.Failures
	notStarted := func(volume string, err error) {
		failed.Add(volume, err)
		if err != nil && r.Await != nil { // the other volumes may take hours
			r.Notice(fmt.Sprintf("the restore of volume %s has not started: %v", volume, err))
		}
	}
	var wanted []backup.SavedVolume
	var unstarted []string
	for _, v := range r.saved.Volumes {
		earlier, started := findJob(jobsOf[v.Name], backup.TypeRestore, v.Location)
		switch {
		case v.Follows != "":
		case v.Excluded:
			unstarted = append(unstarted, v.Name)
		case started && earlier.Last != nil && earlier.Ended() && !r.canComplete(earlier):
			r.jobs = append(r.jobs, earlier)
		case started:
			wanted = append(wanted, v)
		default:
			exists, err := r.checkBackup(ctx, v)
			notStarted(v.Name, err)
			if exists {
				wanted, unstarted = append(wanted, v), append(unstarted, v.Name)
			}
		}
	}
	if err := r.settings.CreateVolumes(ctx, unstarted); err != nil {
		return err
	}
	var requests []api.BackupRequest
	room := Room{Client: &r.Client.Endpoints}
	for _, v := range wanted {
		req, err := r.requestFor(ctx, v)
		if err == nil {
			req.Backup, err = r.backupOf(ctx, v)
		}
		notStarted(v.Name, err)
		if err == nil {
			requests = append(requests, req)
			room.Add(ctx, req)
		}
	}
	if !r.IgnoreSpace {
		if err := room.Check(ctx); err != nil {
			return err
		}
	}
	for _, req := range requests {
		notStarted(req.Volume, r.start(ctx, req))
	}
	for i := 0; i < len(r.jobs) && r.Await != nil; i++ {
		j := &r.jobs[i]
		err := r.Await(j)
		if !r.Request.Partial || j.State != backup.Incomplete {
			failed.Add(j.Volume, err)
		}
	}
	return failed.Err()
}

// checkBackup reports whether a volume has a finished backup. A partial restore omits one that has none.
func (r *ClusterRestore) checkBackup(ctx context.Context, v backup.SavedVolume) (exists bool, _ error) {
	number, err := r.backupOf(ctx, v)
	if err == nil {
		_, err = junctionsOf(ctx, &r.Client.Endpoints, v.Location, number)
	}
	if errors.Is(err, cluster.ENOENT) && r.Request.Partial {
		r.Notice(fmt.Sprintf("volume %s is omitted: %v", v.Name, err))
		r.saved.Progress.Omitted = append(r.saved.Progress.Omitted, v.Name)
		r.settings.Omit(v.Name)
		return false, nil
	}
	return err == nil, err
}

// backupOf returns the number of the backup from which a volume gets its files, or 0 for the newest.
func (r *ClusterRestore) backupOf(ctx context.Context, v backup.SavedVolume) (uint64, error) {
	p := &r.saved.Progress
	if !p.Pinned {
		return 0, nil
	}
	if r.listed == nil {
		found, err := junctionsOf(ctx, &r.Client.Endpoints, p.Location, p.Backup)
		if err != nil {
			return 0, err
		}
		r.listed = map[string]backup.Junction{}
		for _, j := range found.Junctions {
			r.listed[backup.InnerLocation(found.Location, j.Volume, j.ID)] = j
		}
	}
	return innerBackup(ctx, &r.Client.Endpoints, v.Location, r.listed[v.Location])
}

// requestFor returns the request that starts or continues the restore of a volume.
func (r *ClusterRestore) requestFor(ctx context.Context, v backup.SavedVolume) (req api.BackupRequest, err error) {
	req = r.Request
	// A volume that was deleted before a rotation has an older key, which the cluster's backup has supplied.
	req.Location, req.Volume, req.Backup, req.Key = v.Location, v.Name, 0, ""
	early := r.saved.Progress.Stage == backup.RestoringVolumes && !r.hasJunctions
	req.Settings = &backup.SettingsRequest{TakeOver: r.takesOver(), Remotes: r.saved.Remotes, BeforeJunctions: early}
	if r.saved.Encrypted {
		req.Key, err = r.keyOf(ctx, v)
	}
	return req, err
}

func (r *ClusterRestore) start(ctx context.Context, req api.BackupRequest) error {
	j, err := restoreVolume(ctx, &r.Client.Endpoints, req)
	if errors.Is(err, cluster.EEXIST) && r.isUsedAndEmpty(ctx, req.Volume) {
		return cluster.EEXIST.Errorf("it is empty, but has been used: run `hawser volume delete %s`, and the restore creates it again", req.Volume)
	}
	if err == nil {
		r.jobs = append(r.jobs, j)
	}
	return err
}

// isUsedAndEmpty reports whether a volume that has refused a restore has neither files nor a job that
// fills it. That is so after a test of the new cluster with a file that was then removed.
func (r *ClusterRestore) isUsedAndEmpty(ctx context.Context, volume string) bool {
	root, rootErr := request(ctx, r.Client.Directory, "/"+volume)
	jobs, jobsErr := request(ctx, r.Client.BackupJobs, volume)
	restoring := slices.ContainsFunc(jobs, func(j api.BackupJob) bool { return j.Type == backup.TypeRestore })
	return rootErr == nil && jobsErr == nil && root != nil && root.Empty && !restoring
}

// keyOf returns the key of a volume's backups. A plain destination below an encrypted one is not the cluster's work.
func (r *ClusterRestore) keyOf(ctx context.Context, v backup.SavedVolume) (string, error) {
	list, err := request(ctx, func(ctx context.Context, location string) (api.BackupList, error) {
		return r.Client.ListBackups(ctx, location, 1)
	}, v.Location)
	if err == nil && list.Key == "" {
		err = cluster.EPERM.Errorf("%q is not encrypted, although the backups of the cluster are, so someone has replaced it", v.Location)
	}
	return list.Key, err
}

func (r *ClusterRestore) openExports(ctx context.Context) error {
	// The wait may have been long, and a cancelled restore must change nothing more.
	begun := r.saved.Progress
	begun.Omitted = nil // a repetition looks for their backups again
	if err := r.advance(ctx, begun); err != nil {
		return err
	}
	if err := r.readRestored(ctx); err != nil {
		return err
	}
	if err := r.settings.ApplySettings(ctx, r.Request.Partial); err != nil {
		return err
	}
	if err := r.restoreExcludedRoots(ctx); err != nil {
		return err
	}
	if err := r.followJunctions(ctx); err != nil {
		return err
	}
	if err := r.settings.ApplyExports(ctx); err != nil {
		return err
	}
	if err := r.settings.ApplyAddresses(ctx); err != nil {
		return err
	}
	return r.record(ctx, backup.ExportsRestored)
}

func (r *ClusterRestore) restoreExcludedRoots(ctx context.Context) error {
	var failed inner.Failures
	for _, v := range r.saved.Volumes {
		if v.Excluded && v.Follows == "" {
			failed.Add(v.Name, restoreRoot(ctx, &r.Client.Endpoints, v.Name, v.Root))
		}
	}
	return failed.Err()
}

// followJunctions lets the volumes' jobs restore the seals and rules that have waited for the junctions.
func (r *ClusterRestore) followJunctions(ctx context.Context) (err error) {
	r.hasJunctions = true
	var failed inner.Failures
	for _, j := range r.restored {
		if j.AwaitsJunctions() {
			failed.Add(j.Volume, r.repeatJob(ctx, j))
		}
	}
	if err := failed.Err(); err != nil {
		return err
	}
	if r.restored, err = r.restoredJobs(ctx); err != nil {
		return err
	}
	if i := slices.IndexFunc(r.restored, func(j api.BackupJob) bool { return j.AwaitsJunctions() }); i >= 0 {
		return fmt.Errorf("volume %s still lacks seals or lifecycle rules: see `hawser backup status`", r.restored[i].Volume)
	}
	return nil
}

// repeatJob runs the finished job of a volume again, and waits for it.
func (r *ClusterRestore) repeatJob(ctx context.Context, j api.BackupJob) error {
	req, err := r.requestFor(ctx, backup.SavedVolume{Name: j.Volume, Location: j.Location})
	if err != nil {
		return err
	}
	if j, err = request(ctx, r.Client.RestoreBackup, req); err != nil {
		return err
	}
	if err := r.Await(&j); j.State != backup.Incomplete { // conclude names the gaps
		return err
	}
	return nil
}

func (r *ClusterRestore) finish(ctx context.Context) error {
	if r.saved.Progress.Stage < backup.ClassesRestored {
		if err := r.settings.ConvertClasses(ctx); err != nil {
			return fmt.Errorf("%w\nthe exports are open: remove the cause, and repeat the command", err)
		}
		if err := r.record(ctx, backup.ClassesRestored); err != nil {
			return err
		}
		r.Notice("backups hold no snapshots, API tokens, Kubernetes attachments, or records of imports and migrations")
		r.Notice("no backup schedule is restored, because the destinations belong to the old cluster: run `hawser backup create / NEWDEST --every ...`")
	}
	return r.conclude(ctx)
}

// record stores that a stage is reached.
func (r *ClusterRestore) record(ctx context.Context, stage backup.RestoreStage) error {
	p := r.saved.Progress
	p.Unfit, p.Lost = r.countUnfit(), keepLost(p.Lost, r.settings.Lost())
	p.Stage, p.TakenOver = stage, p.TakenOver || r.TakeOver
	p.Skipped, _ = r.settings.Skipped() // conclude reports the reasons
	if err := r.advance(ctx, p); err != nil {
		return err
	}
	r.saved.Progress = p
	return nil
}

func (r *ClusterRestore) advance(ctx context.Context, p backup.ClusterRestore) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.Client.AdvanceClusterRestore(ctx, p)
}
