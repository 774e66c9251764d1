package billyfs

import (
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// at resolves name and calls do on it.
func (fs *FS) at(op, name string, how resolution, do func(entry) error) error {
	e, err := fs.resolve(name, how)
	if err == nil {
		err = do(e)
	}
	return pathError(op, name, err)
}

// MkdirAll creates a directory and its missing parents.
func (fs *FS) MkdirAll(name string, perm os.FileMode) error {
	dir, err := clean(name)
	if err == nil {
		_, err = fs.walkDirs(append(slices.Clip(fs.chroots), dir), resolution{create: true, dirPerm: perm})
	}
	return pathError("mkdir", name, err)
}

func (s *session) mkdir(dir client.FH, name string, perm os.FileMode) error {
	r, err := s.client.Do(s.ctx, client.NewCompound().PutFH(dir).Create(name, proto.TypeDir, "", 0, 0, new(s.createAttrs(perm))))
	if err != nil {
		return err
	}
	defer r.Release()
	return r.Err()
}

// ReadDir returns a directory's entries, sorted by name.
func (fs *FS) ReadDir(name string) (infos []os.FileInfo, err error) {
	err = fs.at("readdir", name, resolution{follow: true}, func(e entry) error {
		entries, err := fs.client.ReadAllDir(fs.ctx, e.fh, client.StatAttrs...)
		for i := range entries {
			infos = append(infos, fileInfo{entries[i].Name, &entries[i].Attrs})
		}
		return err
	})
	slices.SortFunc(infos, func(a, b os.FileInfo) int { return strings.Compare(a.Name(), b.Name()) })
	return infos, err
}

// Remove removes a file or an empty directory other than the root.
func (fs *FS) Remove(name string) error {
	return fs.at("remove", name, resolution{}, func(e entry) error {
		if e.isRoot() {
			return syscall.EBUSY
		}
		_, err := fs.client.Remove(fs.ctx, e.dir, e.name)
		return err
	})
}

// Rename moves oldPath to newPath, atomically replacing what is there.
func (fs *FS) Rename(oldPath, newPath string) error {
	if _, err := clean(newPath); err != nil {
		return err
	}
	err := fs.at("rename", oldPath, resolution{}, func(from entry) error {
		to, err := fs.resolve(newPath, newName)
		if err != nil {
			return err
		}
		if from.isRoot() || to.isRoot() {
			return syscall.EBUSY
		}
		_, _, err = fs.client.Rename(fs.ctx, from.dir, from.name, to.dir, to.name)
		return err
	})
	if e, ok := err.(*os.PathError); ok {
		return &os.LinkError{Op: e.Op, Old: oldPath, New: newPath, Err: e.Err}
	}
	return err
}

// Symlink creates a symbolic link. The target is stored unchanged.
func (fs *FS) Symlink(target, link string) error {
	return fs.at("symlink", link, newName, func(e entry) error {
		if e.fh != nil {
			return syscall.EEXIST
		}
		_, err := fs.client.Symlink(fs.ctx, e.dir, e.name, target)
		return err
	})
}

// Readlink returns a symbolic link's target.
func (fs *FS) Readlink(link string) (target string, err error) {
	err = fs.at("readlink", link, resolution{}, func(e entry) (err error) {
		target, err = fs.client.Readlink(fs.ctx, e.fh)
		return err
	})
	return target, err
}
