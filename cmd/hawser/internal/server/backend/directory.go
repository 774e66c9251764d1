package backend

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

const maxClassRoots = 20_000

// Directory describes the directory at a path. It returns nil if the path does not exist.
func (b *Backend) Directory(ctx context.Context, name string) (*api.Directory, error) {
	v, a, err := b.Lookup(ctx, name)
	switch {
	case errors.Is(err, cluster.ENOENT):
		return nil, nil
	case err != nil:
		return nil, err
	case a.Type != cluster.TypeDirectory:
		return nil, cluster.ENOTDIR.Errorf("%q is a %s, not a directory", name, typeName(a.Type))
	}
	d := &api.Directory{Permissions: api.Permissions{Mode: a.Mode, UID: a.UID, GID: a.GID}, Empty: true, Sealed: v.View().Immutable(a.Ino)}
	v.View().ReadDir(a.Ino, 0, func(*volume.Dirent) bool {
		d.Empty = false
		return false
	})
	return d, nil
}

// CreateDirectory creates a directory in an existing parent. It succeeds if the directory
// already exists.
func (b *Backend) CreateDirectory(ctx context.Context, req api.DirectoryRequest) error {
	parent, name := path.Split(path.Clean("/" + req.Exact()))
	if err := api.CheckDirectoryName(name); err != nil {
		return err
	}
	v, dir, err := b.Lookup(ctx, parent)
	if err != nil {
		return err
	}
	err = v.Commit(ctx, &volume.Create{
		Dir: dir.Ino, Name: name, Type: cluster.TypeDirectory, How: volume.Guarded, Gen: max(1, rand.Uint32()),
		Attr: cluster.SetAttr{Mask: cluster.SetMode | cluster.SetUID | cluster.SetGID, Mode: req.Mode, UID: req.UID, GID: req.GID},
	})
	if errors.Is(err, cluster.EEXIST) { // also after a lost reply
		_, err = b.Directory(ctx, parent+name)
	}
	return err
}

// SetPermissions sets the mode and the owners of an empty directory.
func (b *Backend) SetPermissions(ctx context.Context, req api.DirectoryRequest) error {
	v, a, err := b.Lookup(ctx, req.Exact())
	if err != nil {
		return err
	}
	if d, err := b.Directory(ctx, req.Exact()); err != nil || d == nil || !d.Empty {
		return cmp.Or(err, cluster.EINVAL.Errorf("%q is not an empty directory: use chmod or chown on a client", req.Exact()))
	}
	return v.Commit(ctx, &volume.SetAttr{
		Ino: a.Ino, Attr: cluster.SetAttr{Mask: cluster.SetMode | cluster.SetUID | cluster.SetGID, Mode: req.Mode, UID: req.UID, GID: req.GID},
	})
}

// ClassRoots lists the directories of a volume whose class differs from their parent's.
func (b *Backend) ClassRoots(ctx context.Context, name string) ([]api.FilePath, error) {
	v, _, err := b.Lookup(ctx, name)
	if err != nil {
		return nil, err
	}
	var dirs []cluster.Ino
	view := v.View()
	for a := range view.Inodes {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if a.Type != cluster.TypeDirectory {
			continue
		}
		if parent, ok := view.Inode(a.Parent); ok && parent.Class != a.Class {
			if dirs = append(dirs, a.Ino); len(dirs) > maxClassRoots {
				return nil, cluster.EFBIG.Errorf("more than %d directories of volume %s differ in class from their parent", maxClassRoots, v.Name())
			}
		}
	}
	list := []api.FilePath{}
	for _, p := range slices.Sorted(maps.Values(view.DirPaths(dirs))) {
		list = append(list, api.NewFilePath("/"+v.Name()+p))
	}
	return list, nil
}

// CheckClass returns a class in canonical form, with the reason why the cluster cannot use it
// now, if there is one.
func (b *Backend) CheckClass(ctx context.Context, class api.Class) (api.ClassCheck, error) {
	c, err := parseClass(class, cluster.Class{Copies: 3})
	if err != nil {
		return api.ClassCheck{}, err
	}
	if class.Remote != "none" { // remote_after may be left over from the old class
		if err := b.applyTier(ctx, class.Tier, &c); err != nil {
			return api.ClassCheck{}, err
		}
	}
	check := api.ClassCheck{Class: b.describeClass("", c)}
	if err = b.checkPlacement(c); err == nil {
		err = b.waitForStripeSupport(ctx, c)
	}
	if err != nil {
		check.Problem = err.Error()
	}
	return check, nil
}
