package erofsimage

import (
	"cmp"
	"fmt"
	"io/fs"
	"syscall"
)

// rootPath is the path of the source directory itself.
const rootPath = "."

// An entry is a file, directory or symlink of the source.
type entry struct {
	Path   string // relative to the source
	Target string // of a symlink
	Attrs  attributes
	// Withheld has the permission bits that the image omits, because it cannot have the entry's ACL.
	Withheld fs.FileMode
}

// attributes are what an image stores of an inode, and the ctime, which reveals any change.
type attributes struct {
	Mode         fs.FileMode
	UID, GID     uint32
	Size         int64 // 0 for a directory
	Mtime, Ctime syscall.Timespec
}

func attributesOf(info fs.FileInfo) attributes {
	stat := info.Sys().(*syscall.Stat_t)
	a := attributes{Mode: info.Mode(), UID: stat.Uid, GID: stat.Gid, Mtime: stat.Mtim, Ctime: stat.Ctim}
	if !info.IsDir() {
		a.Size = info.Size()
	}
	return a
}

// checkUnchanged fails if the attributes that stat returns are not those that the scan saw.
func (e *entry) checkUnchanged(stat func() (fs.FileInfo, error)) error {
	info, err := stat()
	if err != nil {
		return err
	}
	if attributesOf(info) != e.Attrs {
		return e.changedError()
	}
	return nil
}

func (e *entry) changedError() error {
	return fmt.Errorf("%q changed during packing; stop its writer, then pack into a new directory", e.Path)
}

// compareEntries puts each directory directly before its descendants. Comparing the paths as
// strings would not: a.jpg sorts between a and a/b.
func compareEntries(a, b entry) int {
	switch {
	case a.Path == b.Path:
		return 0
	case a.Path == rootPath:
		return -1
	case b.Path == rootPath:
		return 1
	}
	for i := range min(len(a.Path), len(b.Path)) {
		switch x, y := a.Path[i], b.Path[i]; {
		case x == y:
		case x == '/':
			return -1
		case y == '/':
			return 1
		default:
			return cmp.Compare(x, y)
		}
	}
	return cmp.Compare(len(a.Path), len(b.Path))
}
