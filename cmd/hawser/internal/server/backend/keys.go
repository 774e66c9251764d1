package backend

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
)

// keyService manages the keys that encrypt backups and cold data.
type keyService struct {
	member  *member.Node
	routed  *api.Endpoints
	remotes *remotes.Pool
	stores  func() backup.Stores
}

// Keys lists the encryption keys by name.
func (svc *keyService) Keys(ctx context.Context) ([]api.Key, error) {
	v, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	list, all := []api.Key{}, v.Remotes()
	for _, s := range v.Secrets().Items {
		if s.Key == 0 {
			continue
		}
		k := api.Key{Name: s.Name, ID: s.Key.String(), Lost: len(s.Sealed) == 0}
		for _, r := range all {
			if r.KeyID == s.Key {
				k.Remotes = append(k.Remotes, r.Name)
			}
		}
		list = append(list, k)
	}
	slices.SortFunc(list, func(a, b api.Key) int { return cmp.Compare(a.Name, b.Name) })
	return list, nil
}

// AddKey gives the cluster a copy of a key.
func (svc *keyService) AddKey(ctx context.Context, req api.KeyRequest) (api.Key, error) {
	key, err := objcrypt.ParseKey(req.Secret)
	if err != nil {
		return api.Key{}, cluster.EINVAL.Errorf("%w", err)
	}
	if err := svc.member.Secrets().AddKey(ctx, req.Name, key.ID(), key.Bytes()); err != nil {
		return api.Key{}, err
	}
	v, err := svc.member.Registry()
	if err != nil {
		return api.Key{}, err
	}
	for _, r := range v.Remotes() {
		if svc.remotes.Problem(r.ID) != "" { // it may be the lack of this key
			svc.remotes.Refreshed(r.ID)
		}
	}
	return api.Key{Name: req.Name, ID: key.ID().String()}, nil
}

func (svc *keyService) namedKey(ctx context.Context, name string) (cluster.KeyID, error) {
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return 0, err
	}
	return svc.remotes.KeyNamed(name)
}

// RemoveKey deletes the cluster's copy of a key that no remote, job or cold data needs.
func (svc *keyService) RemoveKey(ctx context.Context, req api.KeyRequest) (api.Key, error) {
	id, err := svc.namedKey(ctx, req.Name)
	if err != nil {
		return api.Key{}, err
	}
	return api.Key{Name: req.Name, ID: id.String()}, svc.member.Secrets().RemoveKey(ctx, id, func() error {
		users, err := svc.routed.FenceKey(ctx, req.Name)
		if err == nil && len(users) > 0 {
			err = cluster.ECONFLICT.Errorf("key %s is in use by %s", req.Name, strings.Join(users, "; "))
		}
		return err
	})
}

// FenceKey stops the uploads with a key that are in flight in the volumes of this node's pool,
// including deleted ones, and then describes the jobs and the cold data that need the key. It
// reads the record of every cold blob unless it finds one with the key.
func (svc *keyService) FenceKey(ctx context.Context, name string) ([]string, error) {
	id, err := svc.namedKey(ctx, name)
	if err != nil {
		return nil, err
	}
	users := orphanedUsers(svc.member)
	users = append(users, clusterBackupUsers(svc.member, func(j *backup.ClusterJob) bool { return j.UsesKey(name) })...)
	err = eachPossibleUser(ctx, svc.member, "key "+name, func(v *member.Volume) {
		if err := v.Commit(ctx, volume.FenceKey{Key: id}); err != nil {
			users = append(users, fmt.Sprintf("possibly an upload of volume %s, which could not be stopped (%v)", v.Name(), err))
		}
		if users = append(users, svc.stores().KeyUsers(ctx, v, id)...); hasColdData(ctx, v, id) {
			users = append(users, "cold data of volume "+v.Name())
		}
	})
	return users, cmp.Or(err, ctx.Err())
}

// hasColdData reports whether an object of a volume is encrypted with a key.
func hasColdData(ctx context.Context, v *member.Volume, id cluster.KeyID) (found bool) {
	for _, u := range v.View().RemoteUsage() {
		if u.Offloaded > 0 && !found {
			v.View().Objects(u.Remote, func(_ cluster.BlobID, o volume.Object) bool {
				found = o.KeyID == id
				return !found && ctx.Err() == nil
			})
		}
	}
	return found
}

// setRemoteKey gives r the named key, or none. It refuses a first key while jobs write plaintext
// to the remote, because they would begin to fail.
func (svc *remoteService) setRemoteKey(ctx context.Context, r *registry.Remote, name *string) (err error) {
	switch {
	case name == nil:
		return nil
	case *name == "none":
		r.KeyID = 0
		return nil
	}
	first := r.KeyID == 0 && r.Version > 0
	if r.KeyID, err = svc.remotes.KeyNamed(*name); err != nil || !first {
		return err
	}
	writers, err := svc.plainWriters(ctx, r.ID)
	if err == nil && len(writers) > 0 {
		err = cluster.ECONFLICT.Errorf("a remote with a key takes no unencrypted data, but %s gets some from %s: stop those, or add a second remote with a prefix for encrypted data",
			r.Name, strings.Join(writers, "; "))
	}
	return err
}

// plainWriters describes the active backup jobs and the lifecycle rules that write unencrypted data to a remote.
func (svc *remoteService) plainWriters(ctx context.Context, id cluster.RemoteID) (writers []string, _ error) {
	inRemote := func(location string) bool {
		r, _, err := svc.remotes.Resolve(location)
		return err == nil && r.ID == id
	}
	jobs, err := svc.routed.BackupJobs(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, j := range jobs {
		if j.Type == backup.TypeBackup && j.Options.Key == "" && !j.Ended() && inRemote(j.Location) {
			writers = append(writers, fmt.Sprintf("the backups of volume %s at %q", j.Volume, j.Location))
		}
	}
	rules, err := svc.routed.LifecycleRules(ctx, "")
	for _, rule := range rules {
		if inRemote(rule.CopyTo) {
			writers = append(writers, fmt.Sprintf("the lifecycle rule of %q", rule.Path))
		}
	}
	return writers, err
}
