package backend

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/admin"
)

var restoreStates = map[volume.RestoreState]admin.RestoreState{
	volume.Restoring: admin.RestoreRunning, volume.Restored: admin.RestoreDone,
	volume.RestoreFailed: admin.RestoreFailed, volume.RestoreCancelled: admin.RestoreCancelled,
}

func describeRestore(v *member.Volume, r *volume.Restore) admin.Restore {
	out := admin.Restore{
		RestoreRef: admin.RestoreRef{Volume: v.Name(), ID: r.ID}, FilePath: admin.NewFilePath(r.Path),
		State: restoreStates[r.State], Files: r.Files, Dirs: r.Dirs, Bytes: r.Bytes,
	}
	if _, ok := v.View().Lookup(r.Dir, r.TempName()); ok {
		out.Partial = r.TempName()
	}
	switch r.Errno {
	case cluster.OK:
	case cluster.ECONFLICT:
		out.Reason = "a client changed the partial copy"
	case cluster.ELOOP:
		out.Reason = fmt.Sprintf("the tree is more than %d levels deep", volume.MaxRestoreDepth)
	default:
		out.Reason = r.Errno.Error()
	}
	return out
}

func findRestore(v *member.Volume, id uint64) (admin.Restore, error) {
	r, ok := v.View().Restore(id)
	if !ok {
		return admin.Restore{}, cluster.ENOENT.Errorf("the volume has no restore %d: see `hawser snapshot list`", id)
	}
	return describeRestore(v, &r), nil
}

// BeginRestore implements admin.Snapshots.
func (b *Backend) BeginRestore(ctx context.Context, req admin.RestoreRequest) (admin.Restore, error) {
	vol, _ := splitVolume(req.Source.Exact())
	v, err := b.snapshotVolume(ctx, vol)
	if err != nil {
		return admin.Restore{}, err
	}
	c, err := planRestore(v.View(), req)
	if err != nil {
		return admin.Restore{}, err
	}
	id, err := v.BeginRestore(ctx, c)
	switch {
	case errors.Is(err, cluster.EEXIST):
		return admin.Restore{}, cluster.EEXIST.Errorf("%q already exists or is being restored: choose a new path with --to", c.Path)
	case err != nil:
		return admin.Restore{}, fmt.Errorf("restore to %q: %w", c.Path, err)
	}
	return findRestore(v, id)
}

// planRestore resolves the source in the snapshot, and the destination in the live files.
func planRestore(v volume.View, req admin.RestoreRequest) (c volume.BeginRestore, _ error) {
	s, err := findSnapshot(v, req.Snapshot)
	if err != nil {
		return c, err
	}
	old, err := v.At(s.ID)
	if err != nil {
		return c, err
	}
	vol, source := splitVolume(req.Source.Exact())
	destVol, dest := splitVolume(req.Destination.Exact())
	dir, name := path.Split(dest)
	c = volume.BeginRestore{Snapshot: s.ID, Source: inodeAt(old.View, source), Dir: inodeAt(v, dir), Name: name, Path: path.Join("/", vol, dest)}
	switch {
	case c.Source == 0:
		err = cluster.ENOENT.Errorf("snapshot %q does not contain %q", s.Name, req.Source.Exact())
	case destVol != vol || dest == "":
		err = cluster.EINVAL.Errorf("the destination must be a new path in the same volume, such as --to /%s/restored", vol)
	case len(c.Path) > volume.MaxRestorePath || len(name) > cluster.MaxName:
		err = cluster.ENAMETOOLONG.Errorf("the destination is too long: the limits are %d bytes per path and %d per name", volume.MaxRestorePath, cluster.MaxName)
	case c.Dir == 0:
		err = cluster.ENOENT.Errorf("directory %q does not exist: create it, or choose another path with --to", path.Dir(c.Path))
	}
	return c, err
}

// CancelRestore implements admin.Snapshots.
func (b *Backend) CancelRestore(ctx context.Context, req admin.RestoreRef) (admin.Restore, error) {
	v, err := b.snapshotVolume(ctx, req.Volume)
	if err == nil {
		err = v.Commit(ctx, volume.CancelRestore{ID: req.ID})
	}
	if err != nil {
		return admin.Restore{}, err
	}
	return findRestore(v, req.ID)
}
