package backend

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/vfs/tier"
)

// remoteService manages the records of object stores.
type remoteService struct {
	member  *member.Node
	routed  *api.Endpoints
	remotes *remotes.Pool
	// purge deletes the objects that purged volumes have left in a remote.
	purge func(context.Context, registry.Remote) error
}

// remoteTestTimeout bounds the listing that precedes a change of a remote.
const remoteTestTimeout = 20 * time.Second

func (svc *remoteService) describeRemote(r registry.Remote) api.Remote {
	return api.Remote{
		Name: r.Name, URL: r.URL(), Endpoint: r.Endpoint, Region: r.Region, Anonymous: r.Anonymous(),
		CustomCA: r.CA != "", VirtualHost: r.VirtualHost, OpaqueETags: r.OpaqueETags, Rate: r.Rate, Key: svc.remotes.KeyName(r.KeyID),
		RemoteAccess: api.RemoteAccess(r.Access),
	}
}

// Remotes lists the remotes with their current problems, and without their keys.
func (svc *remoteService) Remotes(ctx context.Context) ([]api.Remote, error) {
	v, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	list := []api.Remote{}
	for _, r := range v.Remotes() {
		if !r.Removed {
			d := svc.describeRemote(r)
			d.Problem = svc.remotes.Problem(r.ID)
			list = append(list, d)
		}
	}
	return list, nil
}

// namedRemote returns the current record of a remote.
func (svc *remoteService) namedRemote(ctx context.Context, name string) (registry.Remote, error) {
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return registry.Remote{}, err
	}
	return svc.remotes.Named(name)
}

// AddRemote adds a remote. Unless req.NoCheck is set, it first tests that the bucket can be
// listed.
func (svc *remoteService) AddRemote(ctx context.Context, req api.RemoteRequest) (api.Remote, error) {
	v, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return api.Remote{}, err
	}
	r, err := newRemote(v.Remotes(), req)
	if err != nil {
		return api.Remote{}, err
	}
	if err := checkAccess(r.Access); err != nil {
		return api.Remote{}, err
	}
	return svc.saveRemote(ctx, r, req)
}

// newRemote returns the record for a request. It has the id of a removed remote at the same
// location, or the id that a recovery has reserved under the same name, if there is one.
func newRemote(all []registry.Remote, req api.RemoteRequest) (r registry.Remote, err error) {
	if registry.CheckName(req.Name, registry.MaxRemoteName) != nil || req.Name == "none" {
		return r, cluster.EINVAL.Errorf("invalid remote name %q: use up to %d letters, digits, '.', '_' and '-', but not \"none\"", req.Name, registry.MaxRemoteName)
	}
	if req.Endpoint == nil || !req.HasCredentials() {
		return r, cluster.EINVAL.Errorf("a remote needs an endpoint and keys, which are empty for anonymous access")
	}
	r = registry.Remote{ID: cluster.RemoteID(len(all) + 1), Name: req.Name, Rate: api.DefaultRemoteRate}
	if r.Bucket, r.Prefix, err = remotes.ParseURL(req.URL); err != nil {
		return r, err
	}
	applyRemoteRequest(&r, req)
	for _, old := range all {
		switch sameLocation := old.URL() == r.URL() && old.Endpoint == r.Endpoint; {
		case !old.Removed && (sameLocation || old.Name == r.Name):
			return r, cluster.EEXIST.Errorf("remote %s already exists, for %q: change it with `hawser remote set`", old.Name, old.URL())
		case sameLocation, old.Reserved() && old.Name == r.Name:
			r.ID, r.Version = old.ID, old.Version
		}
	}
	if r.ID > registry.MaxRemotes {
		return r, cluster.ENOSPC.Errorf("a cluster is limited to %d remotes, including removed ones", registry.MaxRemotes)
	}
	return r, nil
}

func applyRemoteRequest(r *registry.Remote, req api.RemoteRequest) {
	setIfGiven(&r.Endpoint, req.Endpoint)
	setIfGiven(&r.Region, req.Region)
	applyAccess(r, req)
	setIfGiven(&r.CA, req.CA)
	setIfGiven(&r.VirtualHost, req.VirtualHost)
	setIfGiven(&r.OpaqueETags, req.OpaqueETags)
	setIfGiven(&r.Rate, req.Rate)
	r.Endpoint, r.Rate = strings.ToLower(strings.TrimSuffix(r.Endpoint, "/")), min(r.Rate, math.MaxInt64)
}

// applyAccess applies the credentials and the proxy of a request. Only req.Keys can make a remote anonymous.
func applyAccess(r *registry.Remote, req api.RemoteRequest) {
	a := &r.Access
	if req.HasCredentials() {
		r.Keys, r.Sealed = registry.RemoteKeys{}, false
		a.CredentialsFile, a.Profile, a.IdentityFile = "", "", ""
		setIfGiven(&r.Keys, (*registry.RemoteKeys)(req.Keys))
		setIfGiven(&a.CredentialsFile, req.CredentialsFile)
		setIfGiven(&a.IdentityFile, req.IdentityFile)
	}
	setIfGiven(&a.Profile, req.Profile)
	setIfGiven(&a.TokenService, req.TokenService)
	if a.TokenService == "" {
		a.Role = ""
	}
	setIfGiven(&a.Role, req.Role)
	setIfGiven(&a.Proxy, req.Proxy)
	if a.Proxy == "" {
		a.ProxyLoginFile = ""
	}
	setIfGiven(&a.ProxyLoginFile, req.ProxyLoginFile)
}

// checkAccess refuses the settings that a node could not use.
func checkAccess(a registry.RemoteAccess) error {
	for _, file := range []string{a.ProxyLoginFile, a.CredentialsFile, a.IdentityFile} {
		if file != "" && !filepath.IsAbs(file) { // not quoted: it may be the secret itself
			return cluster.EINVAL.Errorf("a file that every node reads needs its full path")
		}
	}
	return nil
}

func setIfGiven[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

// SetRemote changes the settings of a remote. Its bucket and prefix cannot change.
func (svc *remoteService) SetRemote(ctx context.Context, req api.RemoteRequest) (api.Remote, error) {
	if req.URL != "" {
		return api.Remote{}, cluster.EINVAL.Errorf("the bucket and prefix of a remote cannot change: add another remote")
	}
	r, err := svc.namedRemote(ctx, req.Name)
	if err != nil {
		return api.Remote{}, err
	}
	endpoint := r.Endpoint
	applyRemoteRequest(&r, req)
	if err := checkAccess(r.Access); err != nil {
		return api.Remote{}, err
	}
	if r.Endpoint != endpoint && !req.NoCheck {
		if err := svc.routed.CheckRemoteObjects(ctx, req); err != nil {
			return api.Remote{}, cluster.EINVAL.Errorf("%w; nothing was saved: the new endpoint must have the same objects, unless you use --no-check", err)
		}
	}
	return svc.saveRemote(ctx, r, req)
}

// CheckRemoteObjects looks up a few of each volume's objects with the settings that req would give a remote.
func (svc *remoteService) CheckRemoteObjects(ctx context.Context, req api.RemoteRequest) error {
	const perVolume = 4
	r, err := svc.namedRemote(ctx, req.Name)
	if err != nil {
		return err
	}
	applyRemoteRequest(&r, req)
	var sample []volume.Object
	if err := eachPossibleUser(ctx, svc.member, "remote "+r.Name, func(v *member.Volume) {
		limit := len(sample) + perVolume
		v.View().Objects(r.ID, func(_ cluster.BlobID, o volume.Object) bool {
			sample = append(sample, o)
			return len(sample) < limit
		})
	}); err != nil {
		return err
	}
	s, err := svc.remotes.Dial(r)
	if err != nil {
		return err
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(ctx, remoteTestTimeout)
	defer cancel()
	reader := tier.Reader{Open: func(cluster.RemoteID) (objstore.Store, error) { return s, nil }}
	for _, o := range sample {
		err := reader.Verify(ctx, &o, false)
		if err != nil && !errors.Is(err, objstore.ErrArchived) { // an archived object is the right one too
			return err
		}
	}
	return nil
}

func (svc *remoteService) saveRemote(ctx context.Context, r registry.Remote, req api.RemoteRequest) (api.Remote, error) {
	if err := svc.setRemoteKey(ctx, &r, req.Key); err != nil {
		return api.Remote{}, err
	}
	if err := svc.validateRemote(ctx, r, !req.NoCheck); err != nil {
		return api.Remote{}, err
	}
	out := svc.describeRemote(r)
	if req.Endpoint != nil && strings.HasPrefix(r.Endpoint, "http:") {
		out.Notices = append(out.Notices, "the endpoint does not use TLS, so data can be read or altered in transit")
	}
	if req.TokenService != nil && strings.HasPrefix(strings.ToLower(r.Access.TokenService), "http:") {
		out.Notices = append(out.Notices, "the token service does not use TLS, so credentials can be read in transit")
	}
	return out, svc.commitRemote(ctx, r)
}

func (svc *remoteService) validateRemote(ctx context.Context, r registry.Remote, list bool) error {
	if len((&registry.PutRemote{Remote: r}).AppendTo(nil)) >= registry.MaxRemoteBytes {
		return cluster.EINVAL.Errorf("the settings exceed %d bytes: put only the server's CA in the CA file", registry.MaxRemoteBytes)
	}
	s, err := svc.remotes.Dial(r)
	if err != nil {
		return cluster.EINVAL.Errorf("%w", err)
	}
	defer s.Close()
	if !list {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, remoteTestTimeout)
	defer cancel()
	if _, err := s.List(ctx, "", objstore.Position{}, 1); err != nil {
		return cluster.EINVAL.Errorf("%w; nothing was saved: correct the settings, or use --no-check", err)
	}
	return nil
}

func (svc *remoteService) commitRemote(ctx context.Context, r registry.Remote) error {
	r.Version++
	err := svc.member.PutRemote(ctx, r)
	if errors.Is(err, cluster.ECONFLICT) || errors.Is(err, cluster.EEXIST) {
		return cluster.EAGAIN.Errorf("another command changed the remotes at the same time: retry")
	}
	return err
}

// RemoveRemote removes a remote that nothing uses, and erases its keys.
func (svc *remoteService) RemoveRemote(ctx context.Context, req api.RemoteRequest) (api.Remote, error) {
	r, err := svc.namedRemote(ctx, req.Name)
	if err == nil {
		err = svc.checkRemoteUnused(ctx, r)
	}
	if err == nil && !req.NoCheck {
		err = svc.purgeBeforeRemoval(ctx, r)
	}
	if err != nil {
		return api.Remote{}, err
	}
	out := svc.describeRemote(r)
	r.Removed, r.Keys, r.Sealed, r.KeyID, r.CA = true, registry.RemoteKeys{}, false, 0, ""
	r.Access = registry.RemoteAccess{}
	return out, svc.commitRemote(ctx, r)
}

func (svc *remoteService) purgeBeforeRemoval(ctx context.Context, r registry.Remote) error {
	ctx, cancel := context.WithTimeout(ctx, remoteTestTimeout)
	defer cancel()
	if err := svc.purge(ctx, r); err != nil {
		return cluster.ECONFLICT.Errorf("remote %s may still have objects of purged volumes (%v): repeat the command later, or use --no-check to leave them there", r.Name, err)
	}
	return nil
}

// eachPossibleUser visits the volumes of this node's pool that could use a remote or a key. That
// includes deleted volumes, which can be restored.
func eachPossibleUser(ctx context.Context, m *member.Node, what string, visit func(*member.Volume)) error {
	view, err := m.Registry()
	if err != nil {
		return err
	}
	for _, info := range view.Volumes() {
		if m.Purged(info.ID) || info.Pool != m.Pool() || info.Orphaned() {
			continue
		}
		v, err := m.Volume(info.ID)
		if err == nil {
			err = v.Sync(ctx)
		}
		if err == nil {
			visit(v)
			err = v.Sync(ctx) // a replica that closed meanwhile would have seemed empty
		}
		if err != nil {
			return fmt.Errorf("failed to check whether volume %s uses %s: %w", info.Name, what, err)
		}
	}
	return nil
}

func (svc *remoteService) checkRemoteUnused(ctx context.Context, r registry.Remote) error {
	users, err := svc.routed.RemoteUsers(ctx, r.Name)
	if err == nil && len(users) > 0 {
		err = cluster.ECONFLICT.Errorf("remote %s is in use by %s", r.Name, strings.Join(users, "; "))
	}
	return err
}

// RemoteUsers describes the data, jobs and rules that depend on a remote.
func (svc *remoteService) RemoteUsers(ctx context.Context, name string) ([]string, error) {
	r, err := svc.namedRemote(ctx, name)
	if err != nil {
		return nil, err
	}
	users := orphanedUsers(svc.member)
	users = append(users, clusterBackupUsers(svc.member, func(j *backup.ClusterJob) bool {
		s := j.Status(0)
		return s.Remote == r.ID && !s.Ended()
	})...)
	err = eachPossibleUser(ctx, svc.member, "remote "+r.Name, func(v *member.Volume) {
		users = append(users, remoteUsers(v, r.ID)...)
		users = append(users, backupUsers(v, r.ID)...)
		users = append(users, lifecycleUsers(v, r.ID)...)
	})
	return users, err
}

// remoteUsers describes the data and the jobs of a volume that depend on a remote.
func remoteUsers(v *member.Volume, id cluster.RemoteID) (users []string) {
	for _, x := range importer.All(v.View()) {
		if x.Remote == id && x.Active() {
			users = append(users, fmt.Sprintf("the import to %q", x.Path))
		}
	}
	if v.View().UsesRemote(id) {
		users = append(users, "files, snapshots or classes of volume "+v.Name())
	}
	return users
}

// CheckRemote tests this node's access to a remote, including writes if req.Write is set.
func (svc *remoteService) CheckRemote(ctx context.Context, req api.RemoteCheckRequest) (api.RemoteCheck, error) {
	r, err := svc.namedRemote(ctx, req.Name)
	if err != nil {
		return api.RemoteCheck{}, err
	}
	s, err := svc.remotes.Open(r.ID)
	if err != nil {
		return api.RemoteCheck{}, err
	}
	steps, notices := remotes.Check(ctx, s, req.Write)
	return api.RemoteCheck{Name: r.Name, Steps: steps, Notices: notices, OK: !slices.ContainsFunc(steps, func(s remotes.Step) bool { return s.Error != "" })}, nil
}
