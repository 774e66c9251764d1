package backend

import (
	"context"
	"errors"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/bytename"
)

// RestoreBackup starts to restore a backup to a new volume, or one of its files or trees to a new path.
func (svc *backupService) RestoreBackup(ctx context.Context, req api.BackupRequest) (job api.BackupJob, _ error) {
	r, err := svc.checkedRepository(ctx, req)
	if err == nil {
		err = r.CheckVolume()
	}
	switch {
	case err != nil:
		return job, err
	case req.Settings != nil && req.Source != nil, req.Settings != nil && req.Follow && req.Settings.Scope != backup.OnlyClasses:
		return job, cluster.EINVAL.Errorf("settings are restored only with a whole volume that follows no backups")
	case req.Source != nil:
		return svc.extractBackup(ctx, r, req)
	}
	if _, rest := splitVolume(req.Volume); rest != "" {
		return job, cluster.EINVAL.Errorf("%q is not a volume: to restore one file or tree there, name it with --path", req.Volume)
	}
	settings, err := settingsFor(req.Settings)
	if err != nil {
		return job, err
	}
	v, err := svc.wholeVolume(ctx, req.Volume)
	if errors.Is(err, cluster.ENOENT) {
		name, _ := splitVolume(req.Volume)
		var created api.Volume
		if created, err = svc.routed.CreateVolume(ctx, api.Volume{Name: name}); err != nil {
			return job, err
		}
		if created.Pool != svc.member.Pool() {
			return svc.routed.RestoreBackup(ctx, req)
		}
		v, err = svc.wholeVolume(ctx, name)
	}
	if err != nil {
		return job, err
	}
	return r.Restore(ctx, v, req.Options, settings)
}

// settingsFor checks the settings that a request asks for. In place of nil, it returns those that every volume gets.
func settingsFor(asked *backup.SettingsRequest) (*backup.SettingsRequest, error) {
	switch {
	case asked == nil:
		return &backup.SettingsRequest{Scope: backup.OnlyClasses}, nil
	case asked.Scope == "" && !asked.KeepClass:
		return asked, nil
	case asked.Scope != backup.OnlyClasses && asked.Scope != backup.AllSettings:
		return nil, cluster.EINVAL.Errorf("unknown scope of settings %q: use %s or %s", asked.Scope, backup.OnlyClasses, backup.AllSettings)
	}
	return asked, nil
}

func (svc *backupService) extractBackup(ctx context.Context, r *backup.Repository, req api.BackupRequest) (job api.BackupJob, _ error) {
	if req.Target == nil || req.Follow {
		return job, cluster.EINVAL.Errorf("a file or tree is restored once, to a new path: give that path, and do not use --follow")
	}
	target := path.Clean("/" + req.Target.Exact())
	if _, rest := splitVolume(target); rest == "" || path.Base(target) == ".snapshot" {
		return job, cluster.EINVAL.Errorf("%q cannot be the new path: choose one within a volume, such as /main/restored", target)
	}
	if max(len(bytename.Escape(target)), len(req.Source.Exact())) > volume.MaxJobText {
		return job, cluster.ENAMETOOLONG.Errorf("a path is limited to %d bytes", volume.MaxJobText)
	}
	v, dir, err := Lookup(ctx, svc.member, path.Dir(target))
	if err != nil {
		return job, err
	}
	if dir.Type != cluster.TypeDirectory {
		return job, cluster.ENOTDIR.Errorf("%q is not a directory", path.Dir(target))
	}
	if err := lifecycle.KeepRestores(ctx, v); err != nil {
		return job, err
	}
	return r.Extract(ctx, v, req.Options, req.Source.Exact(), dir.Ino, target)
}
