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
)

// pathInBin returns the place in a bin of a path within the volume, and whether the removal is a
// bin that has something there.
func pathInBin(v volume.View, r *volume.Removal, name string) (below string, ok bool) {
	below, ok = strings.CutPrefix(strings.TrimSuffix(name, "/")+"/", r.Path+"/")
	below = strings.TrimSuffix(below, "/")
	return below, ok && v.IsBin(r) && safety.Holds(v, r.Ino, below)
}

// undoDeletions restores what a bin has at the path from, at the path to. Both are within the volume.
func undoDeletions(ctx context.Context, v *member.Volume, r *volume.Removal, from, to string) (api.Removal, error) {
	view, root := v.View(), "/"+v.Name()
	below, _ := pathInBin(view, r, from)
	result := describeRemoval(v, r)
	u := lifecycle.NewUndo(v, r)
	var err error
	switch {
	case from != to:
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
	case errors.Is(err, cluster.ESTALE):
		err = cluster.ENOENT.Errorf("restored %d entries, but a directory of %q is missing: create it, and repeat the undo", u.Restored, root+to)
	case errors.Is(err, cluster.EROFS):
		err = cluster.EROFS.Errorf("restored %d entries, but a directory of %q is sealed: give a new path with --to", u.Restored, root+to)
	case err == nil && u.Blocked > 0:
		err = cluster.EEXIST.Errorf("restored %d entries; %d stay in the trash, because other files or directories have their names: "+
			"give a new path for them with --to", u.Restored, u.Blocked)
	}
	return result, err
}
