package backend

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
)

// Dataset returns the seal and import state of a path.
func (b *Backend) Dataset(ctx context.Context, name string) (api.Dataset, error) {
	v, a, err := b.Lookup(ctx, name)
	if err != nil {
		return api.Dataset{}, err
	}
	d := api.Dataset{Path: name, State: api.DatasetWritable}
	imported := describeImport(v.View(), a.Ino) // first, so that a finished import shows its seal
	if s, ok := sealOf(v.View(), &a); ok {
		d = describeSeal(name, v.View(), &s)
	}
	d.Import = imported
	return d, nil
}

// sealOf returns the active seal that covers a, or else a failed seal of a itself.
func sealOf(v volume.View, a *cluster.Attr) (volume.Seal, bool) {
	if s, ok := v.Seal(a.Seal); ok && s.State.Active() {
		return s, true
	}
	for _, s := range v.Seals() {
		if s.Dir == a.Ino {
			return s, true
		}
	}
	return volume.Seal{}, false
}

// Seal starts to seal a directory, and returns its state.
func (b *Backend) Seal(ctx context.Context, name string) (api.Dataset, error) {
	v, a, err := b.Lookup(ctx, name)
	clean := path.Clean("/" + name)
	switch {
	case err != nil:
	case a.Type != cluster.TypeDirectory:
		err = cluster.ENOTDIR.Errorf("%s is not a directory; only a directory can be sealed", name)
	case len(clean) > volume.MaxSealPath:
		err = cluster.EINVAL.Errorf("the path of a dataset is limited to %d bytes", volume.MaxSealPath)
	default:
		err = explainSeal(v.BeginSeal(ctx, a.Ino, clean), v.View(), a.Ino, name)
	}
	if err != nil {
		return api.Dataset{}, err
	}
	return b.Dataset(ctx, name)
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
		return cluster.ECONFLICT.Errorf("%s overlaps the dataset %s, and seals cannot nest: unseal that first", name, s.Path)
	}
	return cluster.ECONFLICT.Errorf("%s is being unsealed or prepared for a refresh: retry when that has finished", name)
}

// Unseal starts to unseal a dataset, and returns its state.
func (b *Backend) Unseal(ctx context.Context, name string) (api.Dataset, error) {
	v, a, err := b.Lookup(ctx, name)
	if err != nil {
		return api.Dataset{}, err
	}
	s, ok := sealOf(v.View(), &a)
	if !ok {
		s, ok = v.View().OverlappingSeal(a.Ino)
	}
	if ok && s.Dir != a.Ino {
		err = cluster.EINVAL.Errorf("%s is not the root of a dataset: unseal %s instead", name, s.Path)
	} else if ok {
		err = v.BeginUnseal(ctx, s.ID)
	}
	if err != nil {
		return api.Dataset{}, err
	}
	return b.Dataset(ctx, name)
}

func describeSeal(name string, v volume.View, s *volume.Seal) api.Dataset {
	d := api.Dataset{
		Path: name, State: api.DatasetSealing, ID: s.ID, Root: bytename.Escape(s.Path), Since: time.Unix(0, int64(s.Since)),
		Files: s.Files, Directories: s.Dirs, Bytes: s.Bytes,
	}
	obstacle := path.Join(s.Path, s.Obstacle)
	switch s.State {
	case volume.SealMarking:
		if s.Obstacle != "" {
			d.Reason = fmt.Sprintf("waiting for a writer to close %q", obstacle)
		}
	case volume.SealFlushing:
		d.Reason, d.Unconfirmed = "waiting for nodes to flush buffered writes", v.Unconfirmed(s)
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
	case volume.SealTooDeep:
		d.State, d.Reason = api.DatasetFailed, fmt.Sprintf("the tree is more than %d directories deep", volume.MaxSealDepth)
	}
	return d
}
