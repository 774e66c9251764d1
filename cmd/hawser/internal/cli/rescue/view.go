package rescue

import (
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/go-git/go-billy/v5"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
)

// A view is the read-only billy.Filesystem that go-nfs serves. Path elements are names
// or inode references. It leaves following symbolic links to the NFS client, and sorting
// directories to go-nfs.
type view struct {
	volumes []*offline.Volume
	report  func(string)
	root    string
}

func (v *view) resolve(name string) (n inode, err error) {
	n = topDir
	for elem := range strings.SplitSeq(v.root+"/"+name, "/") {
		if ref, ok := strings.CutPrefix(elem, refPrefix); ok {
			handle, _ := hex.DecodeString(ref) // byHandle rejects a partial result
			n, err = v.byHandle(handle)
		} else if elem != "" {
			n, err = v.lookup(n, elem)
		}
		if err != nil {
			break
		}
	}
	return n, err
}

func (v *view) lookup(dir inode, name string) (inode, error) {
	if dir.volume == nil {
		for _, vol := range v.volumes {
			if vol.Name == name {
				return v.load(vol, cluster.RootIno, name)
			}
		}
	} else if e, ok := dir.volume.View.Lookup(dir.attr.Ino, name); ok {
		return v.load(dir.volume, e.Ino, name)
	}
	return inode{}, os.ErrNotExist
}

// load returns the inode of a directory entry, and reports corrupt entries.
func (v *view) load(vol *offline.Volume, ino cluster.Ino, name string) (inode, error) {
	a, ok := vol.View.Inode(ino)
	if !ok || !isComponent(name) || name == "." || name == ".." {
		v.report(fmt.Sprintf("volume %s: corrupt directory entry %q for inode %d", vol.Name, name, ino))
		return inode{}, os.ErrNotExist
	}
	return inode{vol, a}, nil
}

// resolveType resolves name and requires an object of the given type.
func (v *view) resolveType(name string, want cluster.FileType) (inode, error) {
	n, err := v.resolve(name)
	if err == nil && n.attr.Type != want {
		err = syscall.EINVAL
	}
	return n, err
}

func (v *view) Lstat(name string) (os.FileInfo, error) {
	n, err := v.resolve(name)
	if err != nil {
		return nil, err
	}
	return n.info(path.Base(name)), nil
}

func (v *view) ReadDir(name string) (infos []os.FileInfo, err error) {
	dir, err := v.resolveType(name, cluster.TypeDirectory)
	if err != nil {
		return nil, err
	}
	add := func(vol *offline.Volume, ino cluster.Ino, name string) {
		if n, err := v.load(vol, ino, name); err == nil {
			infos = append(infos, n.info(name))
		}
	}
	if dir.volume == nil {
		for _, vol := range v.volumes {
			add(vol, cluster.RootIno, vol.Name)
		}
		return infos, nil
	}
	dir.volume.View.ReadDir(dir.attr.Ino, 0, func(e *volume.Dirent) bool {
		add(dir.volume, e.Ino, e.Name)
		return true
	})
	return infos, nil
}

func (v *view) Readlink(name string) (string, error) {
	n, err := v.resolveType(name, cluster.TypeSymlink)
	if err != nil {
		return "", err
	}
	return n.volume.View.Readlink(n.attr.Ino)
}

func (v *view) Chroot(name string) (billy.Filesystem, error) {
	n, err := v.resolveType(name, cluster.TypeDirectory)
	if err != nil {
		return nil, err
	}
	return &view{v.volumes, v.report, n.ref()}, nil
}

func (v *view) OpenFile(name string, flag int, _ os.FileMode) (billy.File, error) {
	if flag != os.O_RDONLY {
		return nil, billy.ErrReadOnly
	}
	n, err := v.resolveType(name, cluster.TypeRegular)
	if err != nil {
		return nil, err
	}
	return file{io.NewSectionReader(contents{n, v.report}, 0, int64(n.attr.Size)), name}, nil
}

func (v *view) Open(name string) (billy.File, error)  { return v.OpenFile(name, os.O_RDONLY, 0) }
func (v *view) Stat(name string) (os.FileInfo, error) { return v.Lstat(name) }
func (v *view) Root() string                          { return v.root }
func (*view) Join(elem ...string) string              { return path.Join(elem...) }
func (*view) Capabilities() billy.Capability          { return billy.ReadCapability | billy.SeekCapability }

func (*view) Create(string) (billy.File, error)        { return nil, billy.ErrReadOnly }
func (*view) TempFile(_, _ string) (billy.File, error) { return nil, billy.ErrReadOnly }
func (*view) MkdirAll(string, os.FileMode) error       { return billy.ErrReadOnly }
func (*view) Symlink(_, _ string) error                { return billy.ErrReadOnly }
func (*view) Rename(_, _ string) error                 { return billy.ErrReadOnly }
func (*view) Remove(string) error                      { return billy.ErrReadOnly }

// contents reads a regular file's bytes, regardless of its size.
type contents struct {
	inode
	report func(string)
}

func (c contents) ReadAt(p []byte, off int64) (int, error) {
	if err := c.volume.ReadFull(c.attr.Ino, p, uint64(off)); err != nil {
		c.report(err.Error())
		return 0, syscall.EIO // go-nfs would take a wrapped io.EOF for the end of the file
	}
	return len(p), nil
}

type file struct {
	*io.SectionReader
	name string
}

func (f file) Name() string            { return f.name }
func (file) Close() error              { return nil }
func (file) Write([]byte) (int, error) { return 0, billy.ErrReadOnly }
func (file) Truncate(int64) error      { return billy.ErrReadOnly }
func (file) Lock() error               { return billy.ErrNotSupported }
func (file) Unlock() error             { return billy.ErrNotSupported }
