package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/problem"
)

// CreateClusterBackup creates or updates the job that backs up the whole cluster to a location.
func (svc *backupService) CreateClusterBackup(ctx context.Context, req api.CreateBackupRequest) (job api.BackupJob, _ error) {
	var requested backup.Options
	change := optionChange(req)
	change(&requested)
	l, err := svc.resolveLocation(ctx, req.Location)
	if err = cmp.Or(requested.Check(), err); err != nil {
		return job, err
	}
	if req.Junctions != nil && !*req.Junctions {
		return job, cluster.EINVAL.Errorf("a backup of the cluster covers every volume: omit --junctions")
	}
	request := backup.ClusterRequest{Location: l, Full: req.Full, Confirmed: req.SkipsGrace(), Change: change}
	return svc.stores().CreateForCluster(ctx, svc.member, request)
}

// clusterJobs returns the jobs that back up the whole cluster, as this node knows them.
func clusterJobs(m *member.Node) []backup.ClusterJob {
	r, err := m.Registry()
	if err != nil {
		return nil
	}
	return backup.ClusterJobs(r)
}

// isClusterLocation reports whether a location belongs to scheduled backups of the whole cluster,
// which cover the volumes in junctions too.
func isClusterLocation(m *member.Node, location string) bool {
	return slices.ContainsFunc(clusterJobs(m), func(j backup.ClusterJob) bool { return j.Spec.Every > 0 && j.Includes(location) })
}

// clusterStatuses describes the backup jobs and the unfinished restore of the whole cluster.
func clusterStatuses(m *member.Node, r registry.View) (list []api.BackupJob) {
	for _, j := range backup.ClusterJobs(r) {
		list = append(list, j.Status(m.ConfirmedTime()))
	}
	if restore := backup.RestoreOf(r); restore.Unfinished() {
		list = append(list, restore.Status())
	}
	return list
}

// cancelClusterJobs cancels the backup or restore of the whole cluster that a request selects, and
// returns it. Every pool does so before it cancels the jobs of its volumes, which could otherwise start again.
func (svc *backupService) cancelClusterJobs(ctx context.Context, req api.CancelBackupRequest) (cancelled []api.BackupJob, _ error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	for _, j := range clusterStatuses(svc.member, r) {
		switch {
		case j.Location != req.Location || j.Type != cmp.Or(req.Type, j.Type):
			continue
		case j.Ended() && !req.Forget: // another pool may have cancelled it
			continue
		case j.Type == backup.TypeRestore:
			err = backup.CancelClusterRestore(ctx, svc.member, j.Location)
		default:
			err = backup.CancelClusterJob(ctx, svc.member, j.Location, req.Forget)
		}
		if err != nil {
			return nil, err
		}
		cancelled = append(cancelled, j)
	}
	return cancelled, nil
}

// addClusterBackupStatus reports what the backups of the whole cluster lack, and an unfinished restore.
func addClusterBackupStatus(s *api.Status, m *member.Node) {
	r, err := m.Registry()
	if err != nil {
		return
	}
	if restore := backup.RestoreOf(r); restore.Unfinished() {
		s.Cluster.Report(problem.RestoreUnfinished.New("", "%s", restore.Problem()))
	}
	for _, j := range backup.ClusterJobs(r) {
		if inFirstPool(m) && !m.Metadata().Remote() {
			s.Backups = append(s.Backups, j.Status(m.ConfirmedTime()))
		}
		if text := j.Failing(); text != "" {
			s.Cluster.Report(problem.JobFailing.New(backup.WholeCluster, "%s", text))
		}
		if text := j.Stale(); text != "" {
			s.Cluster.Report(problem.BackupUncovered.New(backup.WholeCluster, "%s", text))
		}
		for _, v := range liveVolumes(m) {
			if text := j.Uncovered(v.Record(), backup.Statuses(v), m.Now()); text != "" {
				s.Cluster.Report(problem.BackupUncovered.New(v.Name(), "%s", text))
			}
		}
	}
}

// clusterBackupUsers describes the jobs for the whole cluster that uses selects. Only the first pool has any.
func clusterBackupUsers(m *member.Node, uses func(*backup.ClusterJob) bool) (users []string) {
	for _, j := range clusterJobs(m) {
		if inFirstPool(m) && uses(&j) {
			users = append(users, fmt.Sprintf("the backup job of the cluster for %q", j.Spec.Location.Name))
		}
	}
	return users
}

// A DumpFunc returns the cluster's configuration as a file for `hawser apply`, and describes what that omits.
// inVolumes is that of backup.Facts.
type DumpFunc func(_ context.Context, _ *api.Client, inVolumes []string) (dump string, omissions []string, _ error)

// ClusterBackups returns the worker for the backups of the whole cluster.
func (b *Backend) ClusterBackups(dump DumpFunc, log *slog.Logger) *backup.ClusterWorker {
	svc := b.backups
	return &backup.ClusterWorker{
		Cluster: svc.member, Stores: svc.jobStores, Logger: log,
		Include: b.IncludeInBackup, JobsOf: b.BackupJobs,
		Describe: func(ctx context.Context, withSecrets bool) (c backup.Configuration, err error) {
			if c, err = svc.describeSettings(ctx, dump); err != nil {
				return c, err
			}
			if withSecrets {
				err = svc.saveKeys(ctx, &c)
			}
			return c, errors.Join(err, svc.saveRemotes(ctx, &c, withSecrets))
		},
	}
}

// describeSettings returns the cluster's configuration without its remotes and keys.
func (svc *backupService) describeSettings(ctx context.Context, dump DumpFunc) (c backup.Configuration, err error) {
	client := &api.Client{Endpoints: *svc.routed}
	before, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return c, err
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return c, err
	}
	jobs, err := client.BackupJobs(ctx, "")
	if err != nil {
		return c, err
	}
	c.InVolumes, c.DeletionsPaused = backup.VolumesWithSettings(r, jobs), r.DeletionsPaused()
	if c.Dump, c.Omissions, err = dump(ctx, client, c.InVolumes); err != nil {
		return c, err
	}
	after, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return c, err
	}
	if after.Version != before.Version {
		return c, cluster.EAGAIN.Errorf("the exports were changed meanwhile, so the backup starts again")
	}
	for _, e := range after.Exports {
		c.Exported = append(c.Exported, backup.ExportedDir{Path: []byte(e.Path), Ino: e.Dir.Ino, Gen: e.Dir.Gen})
	}
	return c, nil
}

// jobStores is stores with the rate limits of the remotes.
func (svc *backupService) jobStores() backup.Stores {
	s := svc.stores()
	s.Remote = svc.remotes.OpenForJob
	return s
}

// saveKeys adds the encryption keys to c, except lost ones.
func (svc *backupService) saveKeys(ctx context.Context, c *backup.Configuration) error {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	for _, item := range r.Secrets().Items {
		if item.Key == 0 {
			continue
		}
		secret, err := svc.member.Secrets().Key(item.Key)
		if errors.Is(err, cluster.ENOENT) {
			continue
		}
		if err != nil {
			return err
		}
		c.Keys = append(c.Keys, backup.SavedKey{Name: item.Name, Secret: secret})
	}
	return nil
}

// saveRemotes adds the remotes to c. Lost credentials are omitted.
func (svc *backupService) saveRemotes(ctx context.Context, c *backup.Configuration, withSecrets bool) error {
	v, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	for _, r := range v.Remotes() {
		if r.Removed {
			continue
		}
		saved := backup.SavedRemote{
			Name: r.Name, URL: r.URL(), Endpoint: r.Endpoint, Region: r.Region, CA: r.CA, VirtualHost: r.VirtualHost,
			OpaqueETags: r.OpaqueETags, Rate: r.Rate, Key: r.KeyID, Anonymous: r.Anonymous(), SavedAccess: backup.SavedAccess(r.Access),
		}
		if withSecrets && r.Sealed {
			r.Keys, err = svc.member.Secrets().Credentials(r.ID)
			if err != nil && !errors.Is(err, cluster.ENOENT) {
				return err
			}
		}
		if withSecrets && r.Keys != (registry.RemoteKeys{}) {
			saved.Credentials = new(backup.SavedCredentials(r.Keys))
		}
		c.Remotes = append(c.Remotes, saved)
	}
	return nil
}
