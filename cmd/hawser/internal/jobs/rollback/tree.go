package rollback

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
)

const maxDepth = volume.MaxRestoreDepth

func errTooDeep(at string) error {
	return cluster.ELOOP.Errorf("%s is more than %d levels deep: roll back the directories beside it", bytename.Path(at).Brief(), maxDepth)
}

// entries yields the entries of a directory, with no iterator of the database open.
func entries(v volume.View, dir cluster.Ino) iter.Seq[volume.Dirent] {
	return treewalk.Entries(v.ReadDir, dir)
}

// walk calls fn for each entry below dir that is not a directory. The path of dir is at,
// and its depth counts towards maxDepth.
func walk(ctx context.Context, v volume.View, dir cluster.Ino, at string, depth int, fn func(dir cluster.Ino, at string, e volume.Dirent)) error {
	return treewalk.Walk(ctx, v.ReadDir, treewalk.Dir(dir), treewalk.Rules{}, func(n *treewalk.Node) error {
		switch {
		case !n.IsDir():
			fn(n.Parent.Ino, path.Join(at, n.Parent.Path()), n.Entry)
		case depth+n.Depth > maxDepth:
			return errTooDeep(path.Join(at, n.Path()))
		}
		return nil
	})
}

// below reports whether dir is a directory in the tree of top, other than top itself.
func below(v volume.View, dir, top cluster.Ino) bool {
	for range maxDepth + 1 {
		a, ok := v.Inode(dir)
		if !ok || dir == cluster.RootIno || volume.IsTrash(&a) {
			return false
		}
		if dir = a.Parent; dir == top {
			return true
		}
	}
	return false
}

// A version is an inode in one view. Its Ino is 0 if the view does not have it.
type version struct {
	cluster.Attr
	view volume.View
}

func load(v volume.View, ino cluster.Ino) *version {
	if a, ok := v.Inode(ino); ok && a.Nlink > 0 {
		return &version{a, v}
	}
	return &version{view: v}
}

// identical reports whether a and b are one inode that nobody has changed.
func (a *version) identical(b *version) bool { return a.Ino == b.Ino && a.Change == b.Change }

// sameContents compares two inodes that are not directories. It reads no data, so it reports
// a difference for equal bytes in different blobs.
func (a *version) sameContents(b *version) bool {
	switch {
	case a.Type != b.Type || a.Size != b.Size || a.Major != b.Major || a.Minor != b.Minor:
		return false
	case a.identical(b):
		return true
	case a.Type == cluster.TypeRegular:
		return bytes.Equal(a.digest(), b.digest())
	}
	return a.target() == b.target()
}

func (a *version) target() string {
	target, _ := a.view.Readlink(a.Ino) // other types have none
	return target
}

// digest hashes the locations of a file's data and its inline bytes, however they are cut
// into extents.
func (a *version) digest() []byte {
	runs, inline := sha256.New(), sha256.New()
	var run struct {
		off, end, blobOff uint64
		blob              cluster.BlobID
	}
	a.view.Extents(a.Ino, 0, a.Size, func(e *volume.Extent) bool {
		if e.Off != run.end || e.Blob != run.blob || e.Blob != 0 && uint64(e.BlobOff) != run.blobOff+run.end-run.off {
			fmt.Fprintln(runs, run.off, run.end, uint64(run.blob), run.blobOff)
			run.off, run.blob, run.blobOff = e.Off, e.Blob, uint64(e.BlobOff)
		}
		run.end = e.End()
		inline.Write(e.Bytes)
		return true
	})
	fmt.Fprintln(runs, run.off, run.end, uint64(run.blob), run.blobOff)
	return inline.Sum(runs.Sum(nil))
}

func (a *version) samePermissions(b *version) bool {
	return a.UID == b.UID && a.GID == b.GID && a.Mode == b.Mode &&
		(a.ACL == b.ACL || acl.ForSetAttr(&a.Attr) == acl.ForSetAttr(&b.Attr))
}

// sameAttributes ignores the access time, which reading changes.
func (a *version) sameAttributes(b *version) bool {
	return a.identical(b) || a.Mtime == b.Mtime && a.samePermissions(b) && len(a.xattrsNotIn(b)) == 0 && len(b.xattrsNotIn(a)) == 0
}

// xattrsNotIn returns the extended attributes of a that b lacks or has with another value.
func (a *version) xattrsNotIn(b *version) map[string][]byte {
	differing := map[string][]byte{}
	names, _ := a.view.Xattrs(a.Ino) // a missing inode has none
	for _, name := range names {
		value, _ := a.view.Xattr(a.Ino, name)
		if other, err := b.view.Xattr(b.Ino, name); err != nil || !bytes.Equal(value, other) {
			differing[name] = value
		}
	}
	return differing
}
