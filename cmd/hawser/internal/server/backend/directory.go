package backend

import (
	"context"
	"errors"
	"math/rand/v2"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/acl"
)

// directoryService creates directories and sets their permissions.
type directoryService struct {
	member *member.Node
}

// Directory describes the directory at a path. It returns nil if the path does not exist.
func (svc *directoryService) Directory(ctx context.Context, name string) (*api.Directory, error) {
	v, a, err := Lookup(ctx, svc.member, name)
	switch {
	case errors.Is(err, cluster.ENOENT):
		return nil, nil
	case err != nil:
		return nil, err
	case a.Type != cluster.TypeDirectory:
		return nil, cluster.ENOTDIR.Errorf("%q is a %s, not a directory", name, typeName(a.Type))
	}
	d := &api.Directory{Mode: a.Mode, UID: a.UID, GID: a.GID, Empty: true, Sealed: v.View().Immutable(a.Ino)}
	if hasNFS4ACL(&a) {
		d.NFS4ACL, d.Shared = true, acl.ExceedsMode(&a)
	} else {
		d.DefaultACL = api.FormatACL(acl.ViewOf(&a).Default)
	}
	v.View().ReadDir(a.Ino, 0, func(*volume.Dirent) bool {
		d.Empty = false
		return false
	})
	return d, nil
}

func hasNFS4ACL(a *cluster.Attr) bool { return a.ACL != "" && !acl.IsPOSIX(a.ACL) }

// CreateDirectory creates a directory in an existing parent. It succeeds if the directory
// already exists.
func (svc *directoryService) CreateDirectory(ctx context.Context, req api.DirectoryRequest) error {
	parent, name := path.Split(path.Clean("/" + req.Exact()))
	if err := api.CheckDirectoryName(name); err != nil {
		return err
	}
	v, dir, err := Lookup(ctx, svc.member, parent)
	if err != nil {
		return err
	}
	if dir.Type != cluster.TypeDirectory {
		return cluster.ENOTDIR.Errorf("%q is a %s, not a directory", path.Clean(parent), typeName(dir.Type))
	}
	err = commitAt(ctx, v, parent, dir.Ino, &volume.Create{
		Dir: dir.Ino, Name: name, Type: cluster.TypeDirectory, How: volume.Guarded, Gen: max(1, rand.Uint32()),
		Attr: cluster.SetAttr{Mask: cluster.SetMode | cluster.SetUID | cluster.SetGID, Mode: req.Mode, UID: req.UID, GID: req.GID},
	})
	if errors.Is(err, cluster.EEXIST) { // also after a lost reply
		_, err = svc.Directory(ctx, parent+name)
	}
	return err
}

// SetPermissions sets the mode, the owners and the default ACL of a directory.
func (svc *directoryService) SetPermissions(ctx context.Context, req api.DirectoryRequest) error {
	v, a, err := Lookup(ctx, svc.member, req.Exact())
	if err != nil {
		return err
	}
	if a.Type != cluster.TypeDirectory {
		return cluster.ENOTDIR.Errorf("%q is a %s, not a directory", req.Exact(), typeName(a.Type))
	}
	set := cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID, UID: req.UID, GID: req.GID}
	if req.Mode != a.Mode || req.Unshare { // even the same mode would limit the named entries of an ACL
		set.Mask, set.Mode = set.Mask|cluster.SetMode, req.Mode
	}
	if req.DefaultACL != "" {
		if hasNFS4ACL(&a) {
			return cluster.EINVAL.Errorf("%q has an NFSv4 ACL, which a default ACL would replace", req.Exact())
		}
		acl.Chmod(&a, req.Mode)
		both := acl.ViewOf(&a).POSIX
		if both.Default, err = api.ParseACL(req.DefaultACL); err != nil {
			return cluster.EINVAL.Errorf("%w", err)
		}
		set.Mask, set.ACL = set.Mask|cluster.SetACL, both.Encode()
	}
	return commitAt(ctx, v, req.Exact(), a.Ino, &volume.SetAttr{Ino: a.Ino, Attr: set})
}
