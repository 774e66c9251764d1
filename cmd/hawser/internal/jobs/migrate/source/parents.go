package source

import (
	"context"
	"errors"
	"net/url"
	"path"
	"path/filepath"

	"github.com/hawserfs/hawser/internal/acl"
)

// A Parent describes a directory above a source. Its mode allows no more than its ACL.
type Parent struct {
	Mode uint32 `json:"mode"`
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
}

// Parents returns up to n directories above a source, from the nearest on. It omits the root, and
// stops at a directory whose permissions it cannot tell, such as one that an NFS server does not export.
// The caller must have opened the source, because a parent need not be among the allowed directories.
func (o Opener) Parents(ctx context.Context, l Location, n int) (parents []Parent, err error) {
	dir := l.Directory()
	if !l.IsNFS() {
		if dir, err = await(ctx, func() (string, error) { return filepath.EvalSymlinks(l.Source) }); err != nil {
			return nil, err
		}
	}
	o.Directories = []string{"/"}
	for dir = path.Dir(dir); dir != "/" && len(parents) < n; dir = path.Dir(dir) {
		p, err := o.describe(ctx, l.at(dir))
		if errors.Is(err, ErrUnavailable) {
			return nil, err
		}
		if err != nil {
			break
		}
		parents = append(parents, p)
	}
	return parents, ctx.Err()
}

// at returns the location of another directory of the same node or server.
func (l Location) at(dir string) Location {
	if u, err := url.Parse(l.Source); err == nil && l.IsNFS() {
		dir = (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: dir}).String()
	}
	l.Source = dir
	return l
}

func (o Opener) describe(ctx context.Context, l Location) (Parent, error) {
	tree, err := o.Open(ctx, l)
	if err != nil {
		return Parent{}, err
	}
	defer tree.Root.Close(ctx)
	d, err := tree.Root.Details(ctx)
	return Parent{Mode: acl.SafeMode(&d.Attr), UID: d.Attr.UID, GID: d.Attr.GID}, err
}
