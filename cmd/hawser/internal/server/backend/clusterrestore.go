package backend

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
)

// BeginClusterRestore begins or resumes the restore of a whole cluster. It removes the exports of the
// new cluster, and adds the backup's keys and remotes. The caller restores the volumes and applies the dump.
func (svc *backupService) BeginClusterRestore(ctx context.Context, req api.BackupRequest) (out api.ClusterRestore, _ error) {
	if req.Follow || req.Source != nil {
		return out, cluster.EINVAL.Errorf("--follow and --path concern one volume: use them with its own destination, which `hawser backup list DEST` shows")
	}
	repo, err := svc.repository(ctx, req.Location)
	if err = cmp.Or(req.Check(), err); err != nil {
		return out, err
	}
	if err := repo.CheckKey(req.Key); err != nil {
		return out, err
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return out, err
	}
	old := backup.RestoreOf(r)
	progress, saved, err := repo.PlanClusterRestore(ctx, r, req.Backup)
	if err != nil {
		return out, err
	}
	if old.Repository != progress.Repository || progress.Stage < old.Stage {
		if err := svc.closeUnusedCluster(ctx, r); err != nil {
			return out, err
		}
	}
	if err := backup.BeginClusterRestore(ctx, svc.member, old, progress); err != nil {
		return out, err
	}
	if progress.Stage == backup.RestoringVolumes {
		if err := svc.restoreKeys(ctx, saved.Keys); err != nil {
			return out, err
		}
	}
	if progress.Stage == backup.RestoringVolumes && saved.DeletionsPaused {
		if err := svc.member.PauseDeletions(ctx, true); err != nil {
			return out, err
		}
	}
	out = api.ClusterRestore{
		Progress: progress, Backup: saved.Backup, Encrypted: repo.KeyName() != "", Volumes: saved.Volumes, Dump: saved.Dump,
		Remotes: map[string]string{}, Notices: saved.Omissions,
		Facts: saved.Facts, WasPaused: saved.DeletionsPaused,
	}
	for _, remote := range saved.Remotes {
		if err := svc.restoreRemote(ctx, remote, &out); err != nil {
			return out, fmt.Errorf("restore remote %q: %w", remote.Name, err)
		}
	}
	return out, nil
}

// AdvanceClusterRestore records the progress of the restore of a whole cluster.
func (svc *backupService) AdvanceClusterRestore(ctx context.Context, progress backup.ClusterRestore) error {
	return backup.AdvanceClusterRestore(ctx, svc.member, progress)
}

// RestoredAccess says how clients reached the files of a volume when its restored backup was taken.
func (svc *backupService) RestoredAccess(ctx context.Context, name string) (backup.Access, error) {
	v, err := svc.wholeVolume(ctx, name)
	if err != nil {
		return backup.Access{}, err
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return backup.Access{}, err
	}
	restore := backup.RestoreOf(r)
	if restore.Repository == 0 {
		return backup.Access{}, cluster.ENOENT.Errorf("the cluster is not being restored")
	}
	outer, err := svc.repository(ctx, restore.Location)
	if err != nil {
		return backup.Access{}, err
	}
	return svc.stores().RestoredAccess(ctx, v, outer)
}

// closeUnusedCluster removes all exports, unless a volume has files. The export that a new cluster
// may have admits every host as root, and would expose each volume as soon as it is restored.
func (svc *backupService) closeUnusedCluster(ctx context.Context, r registry.View) error {
	for _, v := range r.Volumes() {
		if v.State != registry.VolumeLive {
			continue
		}
		root, err := svc.routed.Directory(ctx, "/"+v.Name)
		if err != nil {
			return err
		}
		if root != nil && !root.Empty {
			return cluster.EEXIST.Errorf("volume %s has files, and a restore of a whole cluster needs a new one: "+
				"to restore single volumes here, use their destinations, which `hawser backup list DEST` shows", v.Name)
		}
	}
	_, err := svc.routed.ChangeExports(ctx, api.ExportRequest{Action: api.ExportApply, Exports: []api.Export{}})
	return err
}

// restoreKeys adds the keys that the cluster lacks. One whose name is taken is named after its id.
func (svc *backupService) restoreKeys(ctx context.Context, keys []backup.SavedKey) error {
	for _, saved := range keys {
		key, err := objcrypt.NewKey(saved.Secret)
		if err != nil {
			return fmt.Errorf("restore key %q: %w", saved.Name, err)
		}
		if _, err := svc.remotes.Key(key.ID()); err == nil {
			continue
		}
		if other, err := svc.remotes.KeyNamed(saved.Name); err == nil && other != key.ID() {
			saved.Name = key.ID().String()
		}
		if _, err := svc.routed.AddKey(ctx, api.KeyRequest{Name: saved.Name, Secret: key.Text()}); err != nil {
			return fmt.Errorf("restore key %q: %w", saved.Name, err)
		}
	}
	return nil
}

// restoreRemote adds a remote, unless the cluster has one at its location or of its name, and lists it
// in out.Remotes if it is ready. One that had a key is not ready without a key, because it would get plaintext.
// Once the exports are open, the remotes are the administrator's, and stay as they are.
func (svc *backupService) restoreRemote(ctx context.Context, saved backup.SavedRemote, out *api.ClusterRestore) error {
	all, err := svc.routed.Remotes(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(r api.Remote) bool { return r.URL == saved.URL && r.Endpoint == saved.Endpoint })
	if i < 0 {
		i = slices.IndexFunc(all, func(r api.Remote) bool { return r.Name == saved.Name })
	}
	var keyName *string
	if _, err := svc.remotes.Key(saved.Key); saved.Key != 0 && err == nil {
		keyName = new(svc.remotes.KeyName(saved.Key))
	}
	canChange := out.Progress.Stage == backup.RestoringVolumes && (saved.Key == 0 || keyName != nil)
	var remote api.Remote
	switch {
	case i >= 0 && canChange && keyName != nil && all[i].Key == "":
		remote, err = svc.routed.SetRemote(ctx, api.RemoteRequest{Name: all[i].Name, Key: keyName, NoCheck: true})
	case i >= 0:
		remote = all[i]
	case canChange && (saved.Anonymous || saved.Credentials != nil || saved.CredentialsFile != "" || saved.IdentityFile != ""):
		remote, err = svc.routed.AddRemote(ctx, api.RemoteRequest{
			Name: saved.Name, URL: saved.URL, Endpoint: &saved.Endpoint, Region: &saved.Region, CA: &saved.CA, VirtualHost: &saved.VirtualHost,
			OpaqueETags: &saved.OpaqueETags, Rate: &saved.Rate, Key: keyName, NoCheck: true,
			Keys:  (*api.RemoteKeys)(cmp.Or(saved.Credentials, &backup.SavedCredentials{})),
			Proxy: &saved.Proxy, ProxyLoginFile: &saved.ProxyLoginFile,
			CredentialsFile: &saved.CredentialsFile, Profile: &saved.Profile,
			TokenService: &saved.TokenService, Role: &saved.Role, IdentityFile: &saved.IdentityFile,
		})
	}
	switch {
	case err != nil:
		return err
	case remote.Name == "":
		out.Notices = append(out.Notices, fmt.Sprintf("remote %s (%s at %s) is missing, because only an encrypted backup has credentials and keys: run `hawser remote add`",
			saved.Name, saved.URL, saved.Endpoint))
	case saved.Key != 0 && remote.Key == "":
		out.Notices = append(out.Notices, fmt.Sprintf("remote %s had the key %v: give it a key with `hawser remote set %[1]s --key`", remote.Name, saved.Key))
	default:
		out.Remotes[saved.Name] = remote.Name
	}
	return nil
}
