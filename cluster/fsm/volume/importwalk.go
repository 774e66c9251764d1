package volume

import (
	"fmt"
	"path"
	"strings"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// importStep is the number of blobs and directories after which an ImportObjects starts no
// further object. It must not change: logs replay with it.
const importStep = 512

// An importWalk runs one ImportObjects. It uses the handlers of ordinary commands, so that
// seals, quotas and snapshots apply. It follows no symbolic links.
type importWalk struct {
	*ImportObjects
	tx       *fsm.Tx
	uid, gid uint32
	dirs     map[string]cluster.Ino // resolved so far
	work     int
}

// object imports o. The outcome is 0 if that needs another command.
func (w *importWalk) object(o *ImportedObject) (ImportOutcome, cluster.Errno) {
	name, isDir := strings.CutSuffix(o.Path, "/")
	if CheckImportPath(name) != cluster.OK || !isDir && o.ETag == "" {
		return 0, cluster.EINVAL
	}
	dir, errno := w.directory(path.Dir(o.Path))
	switch {
	case dir == 0:
		return ImportConflict, errno
	case isDir:
		return ImportUnchanged, cluster.OK
	}
	mark := importMark{
		path: w.pathHash(name), pass: w.Number, outcome: ImportAdded,
		version: siphash.Hash(uint64(w.Remote), o.Size, []byte(w.Prefix+name+"\x00"+o.ETag)),
	}
	old := childInode(w.tx, dir, path.Base(name))
	switch {
	case old.Ino == 0:
	case old.Type == cluster.TypeDirectory:
		return ImportIsDirectory, cluster.OK
	case !w.owns(&old, name):
		return ImportConflict, cluster.OK
	case old.imported.version == mark.version:
		w.keep(&old)
		return old.imported.outcome, cluster.OK
	case awaitWriters(w.tx, old.Ino):
		w.keep(&old)
		return ImportConflict, cluster.OK
	default:
		mark.outcome = ImportReplaced
	}
	return w.file(dir, o, mark, &old)
}

// keep records that this pass has listed n. Its change attribute stays, so clients keep their caches.
func (w *importWalk) keep(n *inode) {
	if n.imported.pass != w.Number {
		n.imported.pass, n.imported.outcome = w.Number, ImportUnchanged
		storeInode(w.tx, n)
	}
}

// directory finds or creates a directory, which displaces an imported file. It returns 0
// on an error, or if a client's file is in the way.
func (w *importWalk) directory(name string) (cluster.Ino, cluster.Errno) {
	if ino, ok := w.dirs[name]; ok {
		return ino, cluster.OK
	}
	w.work++
	parent, errno := w.directory(path.Dir(name))
	if parent == 0 {
		return 0, errno
	}
	n := childInode(w.tx, parent, path.Base(name))
	switch owned := w.owns(&n, name); {
	case n.Type == cluster.TypeDirectory && owned:
		w.keep(&n)
	case n.Type == cluster.TypeDirectory:
	case n.Ino != 0 && (!owned || awaitWriters(w.tx, n.Ino)):
		return 0, cluster.OK
	default:
		if n, errno = w.replace(parent, path.Base(name), cluster.TypeDirectory, w.uid, w.gid, 0o755); errno != cluster.OK {
			return 0, errno
		}
		n.imported = importMark{path: w.pathHash(name), pass: w.Number}
		storeInode(w.tx, &n)
	}
	w.dirs[name] = n.Ino
	return n.Ino, cluster.OK
}

// replace creates an empty inode in place of any file of that name. The caller must store it.
func (w *importWalk) replace(dir cluster.Ino, name string, typ cluster.FileType, uid, gid, mode uint32) (inode, cluster.Errno) {
	_, errno := applyRemove(w.tx, w.tx.Envelope(), &Remove{Dir: dir, Name: name, NoDirectory: true}, nil)
	if errno == cluster.OK || errno == cluster.ENOENT {
		_, errno = applyCreate(w.tx, w.tx.Envelope(), &Create{
			Dir: dir, Name: name, Type: typ, How: Guarded, Gen: w.Gen,
			Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID | cluster.SetMode, UID: uid, GID: gid, Mode: mode},
		}, nil)
	}
	n := childInode(w.tx, dir, name)
	n.inheritSeal(w.tx, dir)
	return n, errno
}

// file creates the file of an object. One that needs several commands grows under a
// temporary name, which PruneImport removes if the object changes meanwhile. It takes the
// owner and permissions of old, if that exists, without the set-ID bits.
func (w *importWalk) file(dir cluster.Ino, o *ImportedObject, mark importMark, old *inode) (_ ImportOutcome, errno cluster.Errno) {
	var n inode
	name, temporary := o.Path, o.Size > importStep*cluster.MaxBlob
	if temporary {
		name = path.Join(path.Dir(name), fmt.Sprintf(".hawser-import-%016x", mark.version))
		if n = childInode(w.tx, dir, path.Base(name)); n.Ino != 0 && (!w.owns(&n, name) || n.imported.version != mark.version) {
			return ImportConflict, cluster.OK
		}
	}
	if n.Ino == 0 {
		uid, gid := w.uid, w.gid
		if old.Ino != 0 {
			uid, gid = old.UID, old.GID
		}
		if n, errno = w.replace(dir, path.Base(name), cluster.TypeRegular, uid, gid, 0o644); errno != cluster.OK {
			return 0, errno
		}
	}
	if old.Ino != 0 {
		n.Mode, n.ACL = old.Mode&0o777, old.ACL
	}
	blobs, errno := attachObject(w.tx, &n, ObjectSource{Remote: w.Remote, Key: w.Prefix + o.Path, ETag: o.ETag}, o.Size, importStep)
	if errno != cluster.OK {
		return 0, errno
	}
	w.work += blobs
	if n.Size < o.Size {
		mark = importMark{path: w.pathHash(name), version: mark.version}
	}
	n.touch(w.tx)
	n.Mtime, n.imported = o.Modified, mark
	storeInode(w.tx, &n)
	if temporary && n.Size == o.Size {
		_, errno = applyRename(w.tx, w.tx.Envelope(), &Rename{FromDir: dir, FromName: path.Base(name), ToDir: dir, ToName: path.Base(o.Path)}, nil)
	}
	return mark.outcome, errno
}
