package backend

import (
	"cmp"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// statuses describes the jobs of a volume, with the volumes that its scheduled backups omit.
func (svc *backupService) statuses(v *member.Volume) []api.BackupJob {
	jobs := backup.Statuses(v)
	for i, j := range jobs {
		if j.Type == backup.TypeBackup && j.Options.Every > 0 && !j.Options.Junctions && !isClusterLocation(svc.member, j.Location) {
			jobs[i].Omits = innerNames(svc.member, v)
		}
	}
	return jobs
}

// IncludeInBackup sets up the backups of a volume for the job of the volume that has its junction.
func (svc *backupService) IncludeInBackup(ctx context.Context, req backup.Inclusion) error {
	v, volumeErr := svc.wholeVolume(ctx, req.Volume)
	l, err := svc.resolveLocation(ctx, req.Location)
	if err = cmp.Or(req.Options.Check(), volumeErr, err); err != nil {
		return err
	}
	if v.Info.ID != req.VolumeID {
		return cluster.ESTALE.Errorf("another volume has taken its name")
	}
	return svc.stores().Include(ctx, v, l, req)
}

// ExcludeVolume keeps a volume out of the backups at a location, or lets it in again.
func (svc *backupService) ExcludeVolume(ctx context.Context, req api.ExclusionRequest) error {
	v, volumeErr := svc.wholeVolume(ctx, req.Volume)
	l, err := svc.resolveLocation(ctx, req.Location)
	if err = cmp.Or(volumeErr, err); err != nil {
		return err
	}
	if !req.Exclude {
		return backup.EndExclusions(ctx, v, l.Name)
	}
	if err := svc.stores().Check(l); err != nil {
		return err
	}
	if slices.ContainsFunc(backup.Statuses(v), func(j api.BackupJob) bool { return j.Type == backup.TypeBackup && j.Location == l.Name }) {
		return cluster.EINVAL.Errorf("%q holds the backups of volume %s itself: stop them with `hawser backup cancel`", l.Name, v.Name())
	}
	if _, err := backup.Exclude(ctx, v, l.Name); err != nil {
		return err
	}
	return backup.StopExcluded(ctx, v, l.Name)
}

// BackupJunctions returns the junctions that a backup includes. 0 means the newest.
func (svc *backupService) BackupJunctions(ctx context.Context, location string, number uint64) (backup.Junctions, error) {
	r, err := svc.repository(ctx, location)
	if err != nil {
		return backup.Junctions{}, err
	}
	return r.Junctions(ctx, number)
}

// InnerBackups returns the locations of the volumes that have ever been in a junction of the backups at a location.
func (svc *backupService) InnerBackups(ctx context.Context, location string) ([]string, error) {
	r, err := svc.repository(ctx, location)
	if err != nil {
		return nil, err
	}
	return r.InnerLocations(ctx)
}
