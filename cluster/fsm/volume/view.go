package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A View reads a volume. Unless its Reader is a snapshot, the state can change between calls.
// For example, the inode that Lookup returned may be gone, which the caller reports as ESTALE.
type View struct{ fsm.Reader }

// Formatted reports whether Format was applied.
func (v View) Formatted() bool {
	_, ok := loadRecord(v.Reader)
	return ok
}

// Inode returns an inode's attributes, and whether it exists. An unlinked file exists, with
// Nlink 0, until it is reaped.
func (v View) Inode(ino cluster.Ino) (cluster.Attr, bool) {
	n, ok := loadInode(v.Reader, ino)
	return n.Attr, ok
}

// Lookup returns the entry of name in dir, and whether it exists. It does not check that dir is
// a directory.
func (v View) Lookup(dir cluster.Ino, name string) (Dirent, bool) {
	// Every lookup needs the volume's record, so it is not read through the locks of the cache.
	rec := fsm.DeriveFrom(v.Reader, prefixVolume, func() *record {
		if rec, ok := loadRecord(v.Reader); ok {
			return &rec
		}
		return nil
	})
	if rec == nil {
		return Dirent{}, false
	}
	e, ok := findDirent(v.Reader, rec, dir, name)
	return e.Dirent, ok
}

// ReadDir calls fn for each entry of dir with a cookie above cookie, in cookie order, until it
// returns false. eof reports that fn returned true for all of them. The entry is valid only
// during the call, but its name may be kept.
func (v View) ReadDir(dir cluster.Ino, cookie uint64, fn func(e *Dirent) bool) (eof bool) {
	return ascendDirents(v.Reader, dir, cookie, fn)
}

// PreloadInodes reads the inodes of entries into the cache, in parallel.
func (v View) PreloadInodes(entries []Dirent) {
	fsm.Preload(v.Reader, len(entries), func(dst []byte, i int) []byte { return appendInodeKey(dst, entries[i].Ino) })
}

// Readlink returns a symbolic link's target, or EINVAL for another type.
func (v View) Readlink(ino cluster.Ino) (string, error) {
	n, ok := loadInode(v.Reader, ino)
	switch {
	case !ok:
		return "", cluster.ESTALE
	case n.Type != cluster.TypeSymlink:
		return "", cluster.EINVAL
	}
	return n.Target, nil
}

// Xattr returns an extended attribute, or ENODATA if it does not exist.
func (v View) Xattr(ino cluster.Ino, name string) ([]byte, error) {
	if _, ok := loadInode(v.Reader, ino); !ok {
		return nil, cluster.ESTALE
	}
	_, val, ok := loadXattr(v.Reader, ino, name)
	if !ok {
		return nil, cluster.ENODATA
	}
	return val, nil
}

// Xattrs returns the names of an inode's extended attributes, sorted.
func (v View) Xattrs(ino cluster.Ino) ([]string, error) {
	n, ok := loadInode(v.Reader, ino)
	if !ok {
		return nil, cluster.ESTALE
	}
	if n.XattrNames == 0 {
		return nil, nil
	}
	var names []string
	lower := appendXattrBound(nil, ino)
	v.Ascend(lower, codec.AppendUpper(nil, lower), func(key, _ []byte) bool {
		if _, name, ok := parseXattrKey(key); ok {
			names = append(names, string(name))
		}
		return true
	})
	return names, nil
}

// Usage returns the bytes and inodes that the volume uses.
func (v View) Usage() Usage { return loadUsage(v.Reader, usageVolume, 0) }
