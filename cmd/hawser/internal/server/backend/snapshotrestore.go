package backend

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
)

var restoreStates = map[volume.RestoreState]api.RestoreState{
	volume.Restoring: api.RestoreRunning, volume.Restored: api.RestoreDone,
	volume.RestoreFailed: api.RestoreFailed, volume.RestoreCancelled: api.RestoreCancelled,
}

func describeRestore(v *member.Volume, r *volume.Restore) api.Restore {
	out := api.Restore{
		Volume: v.Name(), ID: r.ID, FilePath: api.NewFilePath(r.Path),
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

func findRestore(v *member.Volume, id uint64) (api.Restore, error) {
	r, ok := v.View().Restore(id)
	if !ok {
		return api.Restore{}, cluster.ENOENT.Errorf("the volume has no restore %d: see `hawser snapshot list`", id)
	}
	return describeRestore(v, &r), nil
}

// BeginRestore starts to copy a file or tree from a snapshot to a new path in the same volume.
func (svc *snapshotService) BeginRestore(ctx context.Context, req api.RestoreRequest) (api.Restore, error) {
	vol, _ := splitVolume(req.Source.Exact())
	v, err := svc.snapshotVolume(ctx, vol)
	if err != nil {
		return api.Restore{}, err
	}
	c, err := planRestore(ctx, v.View(), req)
	if err != nil {
		return api.Restore{}, err
	}
	if err := lifecycle.KeepRestores(ctx, v); err != nil {
		return api.Restore{}, err
	}
	id, err := v.BeginRestore(ctx, c)
	switch {
	case errors.Is(err, cluster.EEXIST):
		return api.Restore{}, cluster.EEXIST.Errorf("%q already exists or is being restored: choose a new path with --to", c.Path)
	case err != nil:
		return api.Restore{}, fmt.Errorf("restore to %q: %w", c.Path, err)
	}
	return findRestore(v, id)
}

// planRestore resolves the source in the snapshot, and the destination in the live files.
func planRestore(ctx context.Context, v volume.View, req api.RestoreRequest) (c volume.BeginRestore, _ error) {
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
	default:
		err = checkDepth(ctx, old.View, c.Source, req.Source.Exact(), volume.MaxRestoreDepth)
	}
	return c, err
}

// maxDepthCheck is how many entries checkDepth reads, so that a request for a huge tree does not time out.
const maxDepthCheck = 1 << 20

// checkDepth names a directory that has more levels, counted from top, than a restore or a seal can take. The state
// machine finds that only after part of its work, and does not record the place.
func checkDepth(ctx context.Context, v volume.View, top cluster.Ino, name string, levels int) error {
	visited := 0
	return treewalk.Walk(ctx, v.ReadDir, treewalk.Dir(top), treewalk.Rules{}, func(n *treewalk.Node) error {
		visited++
		switch {
		case visited > maxDepthCheck:
			return treewalk.ErrStop
		case !n.IsDir():
			return nil
		case n.Depth >= levels:
			at := bytename.Path(path.Join(name, n.Path())).Brief()
			return cluster.EINVAL.Errorf("%s is more than %d levels deep: choose the directories beside it", at, levels)
		}
		if a, _ := v.Inode(n.Ino); a.Nlink <= 2 { // it has no subdirectories
			return treewalk.ErrSkip
		}
		return nil
	})
}

// CancelRestore stops a restore from a snapshot, and returns its state.
func (svc *snapshotService) CancelRestore(ctx context.Context, req api.RestoreRef) (api.Restore, error) {
	v, err := svc.snapshotVolume(ctx, req.Volume)
	if err == nil {
		err = v.Commit(ctx, volume.CancelRestore{ID: req.ID})
	}
	if err != nil {
		return api.Restore{}, err
	}
	return findRestore(v, req.ID)
}
