package backend

import (
	"context"
	"errors"
	"path"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/bytename"
)

// pathInBin returns the place in a bin of a path within the volume, and whether the removal is a
// bin that has something there.
func pathInBin(v volume.View, r *volume.Removal, name string) (below string, ok bool) {
	below, ok = strings.CutPrefix(strings.TrimSuffix(name, "/")+"/", r.Path+"/")
	below = strings.TrimSuffix(below, "/")
	return below, ok && v.IsBin(r) && safety.Holds(v, r.Ino, below)
}

// undoDeletions restores what a bin has at the path from, at the path to. Both are within the volume.
func undoDeletions(ctx context.Context, v *member.Volume, r *volume.Removal, from, to string, movesLinks bool) (api.Removal, error) {
	view, root := v.View(), "/"+v.Name()
	below, _ := pathInBin(view, r, from)
	result := describeRemoval(v, r)
	u := lifecycle.NewUndo(v, r)
	u.MovesLinks = movesLinks
	var err error
	top := r.Path
	switch {
	case from != to:
		top = path.Dir(to)
		err = u.As(ctx, below, view.DirAt(path.Dir(to)), path.Base(to))
	case view.DirAt(r.Path) != r.Dir(): // the entries may rely on the permissions of that directory, and of those above it
		return result, cluster.ECONFLICT.Errorf("%q is not the directory in which the files were deleted: give a new path with --to", root+r.Path)
	default:
		err = u.InPlace(ctx, below, r.Dir())
	}
	result.FilePath, result.Restored = api.NewFilePath(path.Clean(root+to)), u.Restored
	switch {
	case errors.Is(err, cluster.ENOENT), errors.Is(err, cluster.ECONFLICT):
		err = cluster.ECONFLICT.Errorf("restored %d entries, and the others are being freed: restore them from a snapshot or a backup", u.Restored)
	case err == nil && u.Blocked > 0:
		errno, reason := explainBlocked(u.Refusal)
		first := bytename.Path(path.Join(root, top, u.First)).Brief()
		err = errno.Errorf("restored %d entries; %d stay in the trash. The first is %s: %s", u.Restored, u.Blocked, first, reason)
	}
	return result, err
}

// explainBlocked returns why an entry stays in a bin, from safety.Undo.Refusal.
func explainBlocked(refusal error) (_ cluster.Errno, reason string) {
	switch errno, _ := errors.AsType[cluster.Errno](refusal); errno {
	case cluster.OK:
		return cluster.EEXIST, "another file or directory has its name: give a new path with --to"
	case cluster.ESTALE:
		return cluster.ENOENT, "its directory is missing: create it, and repeat the undo"
	case cluster.EROFS:
		return errno, "its directory is sealed: give a new path with --to"
	case cluster.EINVAL:
		return errno, "it lies too deep to come back: restore it from a snapshot or a backup"
	default:
		return errno, refusal.Error()
	}
}
