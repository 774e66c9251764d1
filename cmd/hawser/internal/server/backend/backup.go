package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/vfs/tier"
)

// backupService starts and lists the jobs that write, read and maintain backups.
type backupService struct {
	member      *member.Node
	routed      *api.Endpoints
	remotes     *remotes.Pool
	directories []string // where this node may keep backups
}

const (
	maxBackupLocation = 800 // bytes; an S3 key has at most 1024
	maxBackupList     = 10000
)

func (svc *backupService) stores() backup.Stores {
	return backup.Stores{
		Node: svc.member.Self(), Cluster: svc.member.Obituary().Cluster, Remote: svc.remotes.Open, Directories: svc.directories,
		Keys: svc.remotes, RetainKey: svc.member.Secrets().RetainKey, Recovered: svc.member.WasRecovered,
	}
}

// resolveLocation checks the name of a location, and finds its remote or directory.
func (svc *backupService) resolveLocation(ctx context.Context, name string) (l backup.Location, err error) {
	switch _, err = svc.member.RegistryAt(ctx); {
	case err != nil:
		return l, err
	case len(name) > maxBackupLocation || strings.ContainsFunc(name, unicode.IsControl) || strings.ContainsRune(name, unicode.ReplacementChar):
		return l, cluster.EINVAL.Errorf("a backup location must be printable UTF-8 of up to %d bytes", maxBackupLocation)
	case path.IsAbs(name):
		return backup.Location{Name: path.Clean(name), Path: path.Clean(name)}, nil
	case !strings.Contains(name, ":"):
		return l, cluster.EINVAL.Errorf("invalid backup location %q: use s3://BUCKET/PREFIX, REMOTE:PREFIX or an absolute directory", name)
	}
	r, prefix, err := svc.remotes.Resolve(name)
	if err == nil && strings.HasPrefix(prefix, tier.Root) {
		err = cluster.EINVAL.Errorf("the prefix %s is reserved for the cold tier: choose another", tier.Root)
	}
	return backup.Location{Name: r.Name + ":" + strings.TrimSuffix(prefix, "/"), Remote: r.ID, Path: prefix}, err
}

func (svc *backupService) repository(ctx context.Context, location string) (*backup.Repository, error) {
	l, err := svc.resolveLocation(ctx, location)
	if err != nil {
		return nil, err
	}
	return svc.stores().Open(ctx, l)
}

func (svc *backupService) wholeVolume(ctx context.Context, name string) (*member.Volume, error) {
	if _, rest := splitVolume(name); rest != "" {
		return nil, cluster.EINVAL.Errorf("%q is not a volume: name a whole volume, such as /main", name)
	}
	v, _, err := Lookup(ctx, svc.member, name)
	return v, err
}

// BackupJobs lists the backup, restore, verify and prune jobs of a volume, or of the whole cluster
// if name is "/". If name is empty, it lists those of the cluster and of all live volumes.
func (svc *backupService) BackupJobs(ctx context.Context, name string) ([]api.BackupJob, error) {
	list := []api.BackupJob{}
	if name != "" && name != backup.WholeCluster {
		v, err := svc.wholeVolume(ctx, name)
		if err != nil {
			return nil, err
		}
		return append(list, svc.statuses(v)...), nil
	}
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	if inFirstPool(svc.member) {
		r, err := svc.member.RegistryAt(ctx)
		if err != nil {
			return nil, err
		}
		list = append(list, clusterStatuses(svc.member, r)...)
	}
	if name == backup.WholeCluster {
		return list, nil
	}
	for _, v := range liveVolumes(svc.member) {
		if err := v.Sync(ctx); err != nil {
			return nil, err
		}
		list = append(list, svc.statuses(v)...)
	}
	return list, nil
}

// BackupLocation checks a backup location and returns its canonical name.
func (svc *backupService) BackupLocation(ctx context.Context, location string) (string, error) {
	l, err := svc.resolveLocation(ctx, location)
	if err != nil {
		return "", err
	}
	return l.Name, svc.stores().Check(l)
}

// ListBackups lists up to limit backups at a location, and counts all of them.
func (svc *backupService) ListBackups(ctx context.Context, location string, limit int) (list api.BackupList, _ error) {
	if limit < 1 || limit > maxBackupList {
		return list, cluster.EINVAL.Errorf("the limit must be between 1 and %d", maxBackupList)
	}
	r, err := svc.repository(ctx, location)
	if err == nil {
		list.Key = r.KeyName()
		list.Backups, list.Total, err = r.List(ctx, limit)
	}
	return list, err
}

// ExpiredBackups returns the backups at a location that a retention would not keep.
func (svc *backupService) ExpiredBackups(ctx context.Context, location string, keep backup.Retention) ([]uint64, error) {
	r, err := svc.repository(ctx, location)
	if errors.Is(err, cluster.ENOENT) {
		return []uint64{}, nil
	} else if err != nil {
		return nil, err
	}
	return r.Expired(ctx, keep, timeOf(svc.member.Now()))
}

// CheckBackup returns an error unless a location can take the backups of a volume, which need not exist yet.
func (svc *backupService) CheckBackup(ctx context.Context, name, location string) error {
	l, err := svc.resolveLocation(ctx, location)
	if err != nil {
		return err
	}
	v, err := svc.wholeVolume(ctx, name)
	switch {
	case errors.Is(err, cluster.ENOENT):
		return svc.stores().CheckDestination(ctx, l, nil)
	case err != nil:
		return err
	}
	return svc.stores().CheckDestination(ctx, l, new(v.View()))
}

// optionChange returns the change that a request makes to the stored options.
func optionChange(req api.CreateBackupRequest) func(*backup.Options) {
	return func(o *backup.Options) {
		o.Rate, o.Every = *cmp.Or(req.Rate, &o.Rate), *cmp.Or(req.Every, &o.Every)
		o.Retention = req.Retention(o.Retention)
		o.Key = req.Key
		if req.Junctions != nil {
			o.Junctions, o.OmitJunctions = *req.Junctions, !*req.Junctions
		}
	}
}

// CreateBackup creates or updates the job that backs up a volume or a directory to a location.
func (svc *backupService) CreateBackup(ctx context.Context, req api.CreateBackupRequest) (job api.BackupJob, _ error) {
	var requested backup.Options
	change := optionChange(req)
	change(&requested)
	if req.Directory != nil {
		req.Volume = req.Directory.Exact()
	}
	v, top, volumeErr := Lookup(ctx, svc.member, req.Volume)
	l, err := svc.resolveLocation(ctx, req.Location)
	if err = cmp.Or(requested.Check(), volumeErr, err); err != nil {
		return job, err
	}
	when := backup.Now
	if req.Full {
		when = backup.NowFull
	} else if req.IfDue {
		when = backup.OnSchedule
	}
	if _, dir := splitVolume(req.Volume); dir != "" {
		if err := checkArchivable(req.Volume, &top); err != nil {
			return job, err
		}
		return svc.stores().Archive(ctx, v, "/"+dir, l, when, change)
	}
	if backup.OuterLocation(api.BackupJob{Type: backup.TypeBackup, Location: l.Name}, v.Info.ID) != "" {
		if err := backup.EndExclusions(ctx, v, l.Name); err != nil {
			return job, err
		}
	}
	if req.SkipsGrace() {
		return svc.stores().Create(ctx, v, l, when, change)
	}
	return svc.stores().CreateWithGrace(ctx, v, l, when, change)
}

func checkArchivable(name string, a *cluster.Attr) error {
	switch {
	case a.Type != cluster.TypeDirectory:
		return cluster.ENOTDIR.Errorf("%s is neither a volume nor a directory", bytename.Path(name))
	case len(name) > volume.MaxJobText:
		return cluster.ENAMETOOLONG.Errorf("a path is limited to %d bytes", volume.MaxJobText)
	}
	return nil
}

// checkedRepository opens the repository of a request whose options and backup are valid.
func (svc *backupService) checkedRepository(ctx context.Context, req api.BackupRequest) (*backup.Repository, error) {
	r, err := svc.repository(ctx, req.Location)
	if err = cmp.Or(req.Options.Check(), err); err != nil {
		return nil, err
	}
	if req.Junctions {
		return nil, cluster.EINVAL.Errorf("this request concerns one volume: make one for each location of the inner volumes")
	}
	if err := r.CheckKey(req.Key); err != nil {
		return nil, err
	}
	return r, r.Check(ctx, req.Backup)
}

// VerifyBackups starts a job that verifies the backups at a location.
func (svc *backupService) VerifyBackups(ctx context.Context, req api.BackupRequest) (api.BackupJob, error) {
	return svc.maintainBackups(ctx, backup.TypeVerify, req)
}

// PruneBackups starts a job that deletes the expired backups at a location. It first discards
// the unfinished backups of cancelled jobs there, except those of a pool that is down.
func (svc *backupService) PruneBackups(ctx context.Context, req api.BackupRequest) (api.BackupJob, error) {
	l, err := svc.resolveLocation(ctx, req.Location)
	if err = cmp.Or(req.Options.Check(), err); err != nil {
		return api.BackupJob{}, err
	}
	discarded, err := svc.routed.DiscardBackups(ctx, req.Location)
	if err != nil && !api.Unreachable(err) {
		return api.BackupJob{}, err
	}
	job, err := svc.maintainBackups(ctx, backup.TypePrune, req)
	if len(discarded) > 0 && errors.Is(err, cluster.ENOENT) { // the destination had only that unfinished backup
		return api.BackupJob{Type: backup.TypePrune, Location: l.Name, Options: req.Options, State: backup.Done}, nil
	}
	return job, err
}

// DiscardBackups deletes the unfinished backups of the cancelled jobs at a location, and returns their volumes.
func (svc *backupService) DiscardBackups(ctx context.Context, location string) ([]string, error) {
	l, err := svc.resolveLocation(ctx, location)
	if err != nil {
		return nil, err
	}
	volumes := []string{}
	for _, v := range liveVolumes(svc.member) {
		found, err := svc.stores().Discard(ctx, v, l.Name)
		if err != nil {
			return nil, err
		}
		if found {
			volumes = append(volumes, v.Name())
		}
	}
	return volumes, nil
}

// maintainBackups records a job in the oldest live volume whose pool answers, because the
// repository's own volume may be elsewhere.
func (svc *backupService) maintainBackups(ctx context.Context, jobType string, req api.BackupRequest) (job api.BackupJob, _ error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return job, err
	}
	err = cluster.EINVAL.Errorf("the job needs a volume to record its progress: run `hawser volume create`")
	tried := map[string]bool{}
	for _, v := range r.Volumes() {
		if v.State != registry.VolumeLive || v.Orphaned() || tried[v.Pool] {
			continue
		}
		req.Volume, tried[v.Pool] = v.Name, true
		if job, err = svc.routed.MaintainBackups(ctx, api.MaintenanceRequest{Type: jobType, BackupRequest: req}); !api.Unreachable(err) {
			break
		}
	}
	return job, err
}

// MaintainBackups starts a verify or prune job, or joins one with the same options.
func (svc *backupService) MaintainBackups(ctx context.Context, req api.MaintenanceRequest) (job api.BackupJob, _ error) {
	if req.Type != backup.TypeVerify && req.Type != backup.TypePrune {
		return job, cluster.EINVAL.Errorf("unknown type of job %q: use %s or %s", req.Type, backup.TypeVerify, backup.TypePrune)
	}
	r, err := svc.checkedRepository(ctx, req.BackupRequest)
	if err != nil {
		return job, err
	}
	v, err := svc.wholeVolume(ctx, req.Volume)
	if err != nil {
		return job, err
	}
	return r.Maintain(ctx, v, req.Type, req.Options)
}

// PromoteVolume turns a mirror into an ordinary, writable volume. Unless the request is
// confirmed, the deletions that its lifecycle rules can then make wait for a grace period.
func (svc *backupService) PromoteVolume(ctx context.Context, req api.PromoteRequest) (job api.BackupJob, _ error) {
	v, err := svc.wholeVolume(ctx, req.Volume)
	if err != nil {
		return job, err
	}
	if req.Settings != nil && req.Settings.Scope == "" {
		return job, cluster.EINVAL.Errorf("the settings of a promotion need a scope")
	}
	settings, err := settingsFor(req.Settings)
	if err != nil {
		return job, err
	}
	err = liftWithGrace(ctx, v, lifecycle.Promoting(v.View()), req.Confirmed, func() (err error) {
		job, err = svc.stores().Promote(ctx, v, req.Now, settings)
		return err
	})
	return job, err
}

// PreviewPromote lists what lifecycle rules could delete if a volume were promoted.
func (svc *backupService) PreviewPromote(ctx context.Context, name string) ([]api.Exposure, error) {
	v, err := svc.wholeVolume(ctx, name)
	if err != nil {
		return nil, err
	}
	return previewLift(ctx, v, lifecycle.Promoting(v.View())), nil
}

// CancelBackup cancels the backup, verify and prune jobs of a location, and returns them. With
// req.Forget it also deletes their records. If the location is that of an inner volume, the result also has its exclusion.
func (svc *backupService) CancelBackup(ctx context.Context, req api.CancelBackupRequest) ([]api.BackupJob, error) {
	if l, err := svc.resolveLocation(ctx, req.Location); err == nil { // its remote may be gone
		req.Location = l.Name
	}
	ofCluster, err := svc.cancelClusterJobs(ctx, req)
	if err != nil {
		return nil, err
	}
	list, err := svc.BackupJobs(ctx, "")
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(j api.BackupJob) bool {
		selected := j.Location == req.Location || req.Junctions && strings.HasPrefix(j.Location, backup.InnerLocations(req.Location))
		stays := j.Volume == backup.WholeCluster || j.Type == backup.TypeRestore || j.Type == backup.TypeExclusion
		// Lifecycle rules recognize a restored entry by the record of its finished extraction.
		restored := j.Type == backup.TypeExtract && j.Last != nil && !req.Forget
		return !selected || stays || restored || j.Type != cmp.Or(req.Type, j.Type)
	})
	if len(list)+len(ofCluster) == 0 {
		return nil, cluster.ENOENT.Errorf("%q has no matching job to stop: see `hawser backup status`; to end the restore of a volume, promote or delete that volume", req.Location)
	}
	// An outer job comes first, or it could start an inner one again.
	slices.SortStableFunc(list, func(a, b api.BackupJob) int { return strings.Compare(a.Location, b.Location) })
	var exclusions []api.BackupJob
	var notHeld error
	for _, j := range list {
		v, err := svc.wholeVolume(ctx, j.Volume)
		if err != nil {
			return nil, err
		}
		if outer := backup.OuterLocation(j, v.Info.ID); outer != "" && j.Location == req.Location {
			var exclusion api.BackupJob
			exclusion, notHeld = backup.Exclude(ctx, v, outer)
			exclusions = append(exclusions, exclusion)
		}
		err = backup.Cancel(ctx, v, j, req.Forget && j.Type != backup.TypeBackup)
		if err == nil && req.Forget && j.Type == backup.TypeBackup {
			err = svc.forgetBackupJob(ctx, v, j)
		}
		if err != nil {
			return nil, err
		}
	}
	if notHeld != nil {
		return nil, fmt.Errorf("the job is stopped, but the backups that include its volume will start it again: %w", notHeld)
	}
	return slices.Concat(ofCluster, list, exclusions), nil
}

// forgetBackupJob deletes a cancelled job with its snapshots and its unfinished backup. It also
// works if the destination is gone.
func (svc *backupService) forgetBackupJob(ctx context.Context, v *member.Volume, j api.BackupJob) error {
	if found, err := svc.stores().Discard(ctx, v, j.Location); found && err != nil && !errors.Is(err, objstore.ErrDenied) {
		return fmt.Errorf("the job is cancelled, but repeat the command: %w", err)
	}
	return backup.Cancel(ctx, v, j, true)
}

// addBackupStatus adds the jobs that are unfinished or have a lag.
func addBackupStatus(s *api.Status, m *member.Node) {
	for _, v := range liveVolumes(m) {
		for _, j := range backup.Statuses(v) {
			if j.State != backup.Done && j.State != backup.Excluded || j.Lag > 0 {
				s.Backups = append(s.Backups, j)
			}
			if text := j.GapProblem(); text != "" {
				s.Cluster.Report(problem.BackupIncomplete.New(v.Name(), "%s", text))
			}
			if j.Missed != "" {
				s.Cluster.Report(problem.JobFailing.New(v.Name(), "volume %s: backup job %q: %s", v.Name(), j.Location, j.Missed))
			}
			if text := j.LagProblem(); text != "" {
				s.Cluster.Report(problem.BackupLag.New(v.Name(), "%s", text))
			}
		}
		for _, location := range backup.UnintendedPlaintext(v.View()) {
			s.Cluster.Report(problem.BackupPlain.New(v.Name(),
				"volume %s was restored from encrypted backups, but its backups to %q are not encrypted", v.Name(), location))
		}
	}
}

// backupUsers describes the jobs of a volume that still need a remote.
func backupUsers(v *member.Volume, id cluster.RemoteID) (users []string) {
	for _, j := range backup.Statuses(v) {
		if j.Remote == id && !j.Ended() {
			users = append(users, fmt.Sprintf("the %s job of volume %s for %q", j.Type, j.Volume, j.Location))
		}
	}
	return users
}
