package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/clientname"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/problem"
)

// datasetService seals and imports datasets.
type datasetService struct {
	member  *member.Node
	remotes *remotes.Pool
	keep    time.Duration // the default time in the trash
}

// Dataset returns the seal and import state of a path.
func (svc *datasetService) Dataset(ctx context.Context, name string) (api.Dataset, error) {
	v, a, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return api.Dataset{}, err
	}
	return svc.describeDataset(name, v.View(), &a), nil
}

// Datasets lists the directories of a volume that are the root of a seal or of an import,
// under their current paths.
func (svc *datasetService) Datasets(ctx context.Context, name string) ([]api.Dataset, error) {
	v, _, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return nil, err
	}
	view := v.View()
	roots := importer.Roots(view)
	for _, s := range view.Seals() {
		roots = append(roots, s.Dir)
	}
	list := []api.Dataset{}
	for ino, dir := range view.DirPaths(roots) {
		if a, ok := view.Inode(ino); ok && a.Type == cluster.TypeDirectory {
			list = append(list, svc.describeDataset("/"+v.Name()+dir, view, &a))
		}
	}
	slices.SortFunc(list, func(a, b api.Dataset) int { return cmp.Compare(a.Exact(), b.Exact()) })
	return list, nil
}

func (svc *datasetService) describeDataset(name string, v volume.View, a *cluster.Attr) api.Dataset {
	d := api.Dataset{FilePath: api.NewFilePath(name), State: api.DatasetWritable}
	imported := svc.describeImport(v, a.Ino) // first, so that a finished import shows its seal
	if s, ok := v.SealOf(a); ok {
		d = svc.describeSeal(name, v, &s)
	}
	d.Import = imported
	return d
}

// Seal starts to seal a directory, and returns its state.
func (svc *datasetService) Seal(ctx context.Context, name string) (api.Dataset, error) {
	v, a, err := Lookup(ctx, svc.member, name)
	clean := path.Clean("/" + name)
	switch {
	case err != nil:
	case a.Type != cluster.TypeDirectory:
		err = cluster.ENOTDIR.Errorf("%s is not a directory; only a directory can be sealed", bytename.Path(name))
	case len(clean) > volume.MaxSealPath:
		err = cluster.EINVAL.Errorf("the path of a dataset is limited to %d bytes", volume.MaxSealPath)
	default:
		err = checkDepth(ctx, v.View(), a.Ino, clean, volume.MaxSealDepth)
	}
	if err == nil {
		err = explainSeal(v.BeginSeal(ctx, a.Ino, clean), v.View(), a.Ino, name)
	}
	if err != nil {
		return api.Dataset{}, err
	}
	return svc.Dataset(ctx, name)
}

// explainSeal adds the cause and the remedy to an error of BeginSeal.
func explainSeal(err error, v volume.View, dir cluster.Ino, name string) error {
	if errors.Is(err, cluster.ENOSPC) {
		return cluster.ENOSPC.Errorf("a volume can have at most %d sealed datasets: unseal one first", volume.MaxSeals)
	}
	if !errors.Is(err, cluster.ECONFLICT) {
		return err
	}
	if s, ok := v.OverlappingSeal(dir); ok && s.Dir != dir {
		return cluster.ECONFLICT.Errorf("%s overlaps the dataset %s, and seals cannot nest: unseal that first",
			bytename.Path(name), bytename.Path(s.Path))
	}
	return cluster.ECONFLICT.Errorf("%s is being unsealed or prepared for a refresh: retry when that has finished", bytename.Path(name))
}

// Unseal starts to unseal a dataset, and returns its state. Unless the request is confirmed,
// the deletions that lifecycle rules can then make wait for a grace period.
func (svc *datasetService) Unseal(ctx context.Context, req api.UnsealRequest) (api.Dataset, error) {
	v, s, err := svc.sealAt(ctx, req.Path)
	if err == nil {
		err = liftWithGrace(ctx, v, lifecycle.Unsealing(&s), req.Confirmed, func() error {
			if s.ID == 0 {
				return nil
			}
			return v.BeginUnseal(ctx, s.ID)
		})
	}
	if err != nil {
		return api.Dataset{}, err
	}
	return svc.Dataset(ctx, req.Path)
}

// PreviewUnseal lists what lifecycle rules could delete if a dataset were unsealed.
func (svc *datasetService) PreviewUnseal(ctx context.Context, name string) ([]api.Exposure, error) {
	v, s, err := svc.sealAt(ctx, name)
	if err != nil {
		return nil, err
	}
	return previewLift(ctx, v, lifecycle.Unsealing(&s)), nil
}

// sealAt returns the seal whose root is at a path. If there is none, only its Dir is set.
func (svc *datasetService) sealAt(ctx context.Context, name string) (*member.Volume, volume.Seal, error) {
	v, a, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return nil, volume.Seal{}, err
	}
	s, ok := v.View().SealOf(&a)
	if !ok {
		s, ok = v.View().OverlappingSeal(a.Ino)
	}
	switch {
	case !ok:
		return v, volume.Seal{Dir: a.Ino}, nil
	case s.Dir != a.Ino:
		err = cluster.EINVAL.Errorf("%s is not the root of a dataset: unseal %s instead", bytename.Path(name), bytename.Path(s.Path))
	}
	return v, s, err
}

// sealPatience is the age from which a seal that waits for an open file is a problem.
const sealPatience = 5 * time.Minute

// waitingSeals reports the seals that began over sealPatience ago and are waiting for a client.
// It omits those of users, who see the cause themselves, and must not be able to make the cluster unhealthy.
func waitingSeals(m *member.Node, now time.Time) (list problem.List) {
	for _, v := range liveVolumes(m) {
		view := v.View()
		for _, s := range view.Seals() {
			began := time.Unix(0, int64(s.Since))
			if client, ok := view.AwaitedClient(&s); ok && !s.User.Set && now.Sub(began) > sealPatience {
				list.Add(problem.SealWaiting, v.Name(), "the seal of %q, begun at %s, is waiting for %s to close %q",
					s.Path, began.UTC().Format(time.RFC3339), clientname.Of(m, client), path.Join(s.Path, s.Obstacle))
			}
		}
	}
	return list
}

func (svc *datasetService) describeSeal(name string, v volume.View, s *volume.Seal) api.Dataset {
	d := api.Dataset{
		FilePath: api.NewFilePath(name), State: api.DatasetSealing, ID: s.ID, Root: bytename.Escape(s.Path), Since: time.Unix(0, int64(s.Since)),
		Files: s.Files, Directories: s.Dirs, Bytes: s.Bytes,
	}
	if s.User.Set {
		d.User = new(s.User.UID)
	}
	obstacle := path.Join(s.Path, s.Obstacle)
	switch s.State {
	case volume.SealMarking:
		if client, ok := v.AwaitedClient(s); ok {
			d.Reason = fmt.Sprintf("waiting for %s to close %q", clientname.Of(svc.member, client), obstacle)
		}
		if ino, ok := v.AwaitedFile(s); ok && len(failover.PlainOpens(v, ino)) > 0 {
			d.Reason += "; if no program has it open, run `hawser locks close` on the dataset"
		}
	case volume.SealFlushing:
		d.Reason, d.Unconfirmed = "waiting for nodes to finish their changes", v.Unconfirmed(s)
	case volume.Sealed:
		d.State = api.DatasetSealed
	case volume.Unsealing:
		d.State, d.Unconfirmed = api.DatasetUnsealing, v.Unconfirmed(s)
		switch {
		case len(d.Unconfirmed) > 0:
			d.Reason = "waiting for nodes to recall delegations"
		case v.FencedWriters() != s.Fenced:
			d.Reason = "waiting for leases to expire, which takes up to nfs.lease after a restart or failover"
		default:
			d.Reason = "waiting for leases to expire"
		}
		if s.Reopening {
			d.State = api.DatasetRefreshing
		}
	case volume.SealRefreshing:
		d.State, d.Reason = api.DatasetRefreshing, "read-only, except for its import"
	case volume.SealOverlaps:
		d.State = api.DatasetFailed
		d.Reason = fmt.Sprintf("%q is also part of another sealed dataset: unseal that, or replace the hard link with a copy", obstacle)
	case volume.SealForeign:
		d.State, d.Reason = api.DatasetFailed, fmt.Sprintf("%q belongs to another user", obstacle)
	case volume.SealLinked:
		d.State, d.Reason = api.DatasetFailed, "a file has a hard link outside the tree"
	case volume.SealBusy:
		d.State, d.Reason = api.DatasetFailed, fmt.Sprintf("%q has stayed open for writing in a tree with hard links", obstacle)
	case volume.SealTooDeep:
		d.State, d.Reason = api.DatasetFailed, fmt.Sprintf("the tree is more than %d directories deep", volume.MaxSealDepth)
	}
	return d
}
