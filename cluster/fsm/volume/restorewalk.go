package volume

import (
	"cmp"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The bounds of one AdvanceRestore. They must not change: logs replay with them.
const (
	restoreStep      = 512     // units of work: a record, or restoreUnit bytes in records
	restoreUnit      = 4 << 10 // bytes
	restoreLinksStep = 4096    // link records deleted
)

// A restoreLevel is an unfinished inode on the stack of a restore's depth-first walk.
type restoreLevel struct {
	source, target cluster.Ino
	position       uint64 // the last cookie of a directory, or the next offset of a file
	change         uint64 // the target's change attribute after the last step
}

// A restoreWalk runs one step of a restore. It uses the handlers of ordinary commands, so
// that seals and quotas apply.
type restoreWalk struct {
	Restore
	tx   *fsm.Tx
	from View
	work int
	scan *restoreScan
}

func (w *restoreWalk) step() cluster.Errno {
	for ; w.State == Restoring && w.work+w.scan.work() < restoreStep; w.work++ {
		errno := w.advance(&w.walk[len(w.walk)-1])
		if errno = cmp.Or(w.tx.Refusal(), errno); errno != cluster.OK {
			return errno
		}
	}
	return cluster.OK
}

// advance copies the next entry or extents of the innermost level, or finishes it.
func (w *restoreWalk) advance(l *restoreLevel) cluster.Errno {
	source, _ := loadInode(w.from.Reader, l.source)
	target, ok := loadInode(w.tx, l.target)
	isDir := source.Type == cluster.TypeDirectory
	switch {
	case !ok || !isDir && target.Change != l.change:
		return cluster.ECONFLICT
	case source.Type == cluster.TypeRegular && l.position < source.Size:
		return w.cloneExtents(l, &source, &target)
	case isDir:
		var next Dirent
		last := w.scan.entryWindow(l.source, l.position)
		ascendDirentsTo(w.from.Reader, l.source, l.position, last, func(e *Dirent) bool {
			next = *e
			return false
		})
		if next.Ino != 0 {
			l.position = next.Cookie
			return w.enter(next.Ino, l.target, next.Name)
		}
		if last < lastCookie {
			l.position = last
			return cluster.OK
		}
	}
	if target.Entries != source.Entries || target.UID != source.UID || target.GID != source.GID {
		return cluster.ECONFLICT
	}
	target.Mode, target.ACL, target.Atime, target.Mtime = source.Mode, source.ACL, source.Atime, source.Mtime
	target.touch(w.tx)
	if len(w.walk) == 1 {
		dir, _ := loadInode(w.tx, w.Dir)
		target.raiseMoved(w.tx, source.Parent, &dir)
	}
	storeInode(w.tx, &target)
	if w.walk = w.walk[:len(w.walk)-1]; len(w.walk) == 0 {
		return w.publish(target.Ino)
	}
	return cluster.OK
}

// enter creates dir/name as the copy of an inode, without content or permissions so far.
func (w *restoreWalk) enter(ino, dir cluster.Ino, name string) cluster.Errno {
	source, ok := loadInode(w.from.Reader, ino)
	isDir := source.Type == cluster.TypeDirectory
	switch {
	case !ok || source.Nlink == 0:
		return cluster.ENOENT
	case !isDir:
		w.Files++
	case len(w.walk) == MaxRestoreDepth:
		return cluster.ELOOP
	default:
		w.Dirs++
	}
	rec, _ := loadRecord(w.tx)
	if !isDir && source.Nlink > 1 {
		key := restoreLinkKey(w.ID, ino)
		if val, ok := w.tx.Get(nil, key); ok {
			d := codec.NewDec(val)
			_, errno := applyLink(w.tx, w.tx.Envelope(), &Link{Ino: cluster.Ino(d.Uvarint()), Dir: dir, Name: name}, nil)
			return errno
		}
		w.tx.Set(key, codec.AppendUvarint(nil, uint64(rec.NextIno)))
		w.hasLinks = true
	}
	if _, errno := applyCreate(w.tx, w.tx.Envelope(), &Create{
		Dir: dir, Name: name, Type: source.Type, How: Guarded, Gen: source.Gen, Target: source.Target, Major: source.Major, Minor: source.Minor,
		Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID, UID: source.UID, GID: source.GID},
	}, nil); errno != cluster.OK {
		return errno
	}
	target, _ := loadInode(w.tx, rec.NextIno)
	target.Mode, target.ACL, target.Class = 0, "", source.Class
	w.copyXattrs(&source, &target)
	storeInode(w.tx, &target)
	w.walk = append(w.walk, restoreLevel{source: ino, target: target.Ino, change: target.Change})
	return cluster.OK
}

func (w *restoreWalk) copyXattrs(source, target *inode) {
	names, _ := w.from.Xattrs(source.Ino) // the inode exists
	for _, name := range names {
		_, val, _ := loadXattr(w.from.Reader, source.Ino, name)
		storeXattr(w.tx, appendXattrKey(nil, target.Ino, name), val)
		w.work += 1 + len(val)/restoreUnit
	}
	target.XattrNames, target.XattrBytes = source.XattrNames, source.XattrBytes
}

// cloneExtents clones as many of a file's remaining extents as the step allows.
func (w *restoreWalk) cloneExtents(l *restoreLevel, source, target *inode) cluster.Errno {
	end := w.scan.extentWindow(source.fileMap(), l.position, source.Size)
	w.from.Extents(l.source, l.position, end, func(e *Extent) bool {
		if w.work += 1 + len(e.Bytes)/restoreUnit; w.work >= restoreStep {
			end = e.End()
		}
		return w.work < restoreStep
	})
	c := Clone{Src: l.source, Dst: l.target, SrcOff: l.position, DstOff: l.position, Len: end - l.position}
	_, errno := cloneFrom(w.tx, w.from.Reader, *source, *target, &c, nil) // within the bounds of one Clone
	l.position, l.change = end, w.tx.Index()
	w.Bytes += c.Len
	return errno
}

// publish gives the complete copy its name. It replaces nothing.
func (w *restoreWalk) publish(ino cluster.Ino) cluster.Errno {
	v := View{Reader: w.tx}
	if e, _ := v.Lookup(w.Dir, w.TempName()); e.Ino != ino {
		return cluster.ECONFLICT
	}
	if _, exists := v.Lookup(w.Dir, w.Name); exists {
		return cluster.EEXIST
	}
	w.State = Restored
	_, errno := applyRename(w.tx, w.tx.Envelope(), &Rename{FromDir: w.Dir, FromName: w.TempName(), ToDir: w.Dir, ToName: w.Name}, nil)
	return errno
}
