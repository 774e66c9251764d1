package volume

import (
	"cmp"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/acl"
)

// An UpdateKind says which part of an inode an Update replaces.
type UpdateKind uint8

// The kinds of updates. The numbers are stored.
const (
	UpdateInode UpdateKind = iota + 1
	UpdateXattr
	UpdateEntry
	UpdateData
)

// An UpdateKey names a part of an inode.
type UpdateKey struct {
	Ino   cluster.Ino
	Kind  UpdateKind
	Pos   uint64 // the cookie of an entry, or the offset of data
	Xattr string
}

// Compare orders keys. The zero key precedes all others.
func (k UpdateKey) Compare(o UpdateKey) int {
	return cmp.Or(cmp.Compare(k.Ino, o.Ino), cmp.Compare(k.Kind, o.Kind), cmp.Compare(k.Pos, o.Pos), cmp.Compare(k.Xattr, o.Xattr))
}

// An Update replaces or removes a part of an inode in a mirror. It is idempotent. An
// UpdateInode must precede the other updates of its inode.
type Update struct {
	UpdateKey
	Remove bool // not for UpdateData

	Attr  cluster.Attr // of UpdateInode
	Value string       // a symbolic link's target, an attribute's value or an entry's name
	Child cluster.Ino  // of UpdateEntry
	// WholeClass gives the inode all of Attr.Class, and not only its consistency, read-ahead and OldVersions.
	WholeClass bool

	// UpdateData maps Extents, which lie within cluster.MaxBlob bytes from Pos. One with
	// neither a blob nor bytes is a hole.
	Blobs   []NewBlob // at most one
	Extents []NewExtent
	// Object, unless it is nil, holds the blob in place of a replica set. It and KeyFence follow
	// the rules of Offload.
	Object   *Object
	KeyFence uint64

	replaced int // extents that apply has freed; not encoded
}

// A switch applies updates phase by phase, so that no entry names a missing inode.
const (
	phaseContents byte = iota
	phaseEntries
	phaseRemovals
)

func (u *Update) phase() byte {
	switch {
	case u.Kind == UpdateEntry:
		return phaseEntries
	case u.Kind == UpdateInode && u.Remove:
		return phaseRemovals
	}
	return phaseContents
}

func (u *Update) cost() int { return 1 + len(u.Extents) }

func (u *Update) valid(r fsm.Reader) bool {
	switch {
	case u.Ino == 0 || u.Ino > math.MaxInt64:
		return false
	case u.WholeClass && !validClass(u.Attr.Class), u.Object != nil && !u.validObject():
		return false
	case u.Kind == UpdateInode && u.Remove:
		return u.Ino != cluster.RootIno
	case u.Kind == UpdateInode:
		return u.validInode()
	case u.Kind == UpdateXattr:
		return checkXattrName(u.Xattr) == cluster.OK
	case u.Kind == UpdateEntry:
		rec, _ := loadRecord(r)
		return u.Remove || CheckName(u.Value) == cluster.OK && u.Child > cluster.RootIno && rec.firstSlot(u.Ino, u.Value) == u.Pos&^(cookieSlots-1)
	}
	return !u.Remove && len(u.Blobs) <= 1 && u.Pos <= cluster.MaxFileSize && !slices.ContainsFunc(u.Extents, u.invalidExtent)
}

func (u *Update) validInode() bool {
	a := &u.Attr
	create := Create{Gen: a.Gen, Type: a.Type, Target: u.Value}
	return create.check() == cluster.OK && (a.Type == cluster.TypeSymlink || u.Value == "") &&
		a.Nlink > 0 && a.Mode&^cluster.ModeMask == 0 && a.Size <= cluster.MaxFileSize && acl.Consistent(a) &&
		a.Class.Consistency <= cluster.Relaxed && a.Class.ReadAhead.Valid() &&
		(u.Ino != cluster.RootIno || a.Type == cluster.TypeDirectory && a.Gen == rootGen && a.Parent == u.Ino)
}

func (u *Update) validObject() bool {
	return len(u.Blobs) == 1 && u.Object.valid() && !u.Object.Imported() && u.Object.Len == u.Blobs[0].Len
}

func (u *Update) invalidExtent(x NewExtent) bool {
	switch {
	case x.Len == 0 || x.Off < u.Pos || x.Off > cluster.MaxFileSize || x.Off-u.Pos+uint64(x.Len) > cluster.MaxBlob:
		return true
	case x.Blob != 0:
		return len(u.Blobs) == 0 || x.Blob != u.Blobs[0].ID || uint64(x.BlobOff)+uint64(x.Len) > uint64(u.Blobs[0].Len)
	}
	return len(x.Bytes) != 0 && (len(x.Bytes) != int(x.Len) || x.Len > cluster.MaxInline)
}

// pinBlob commits the update's blob with a reference like a snapshot's, so that garbage
// collection, repair and scrub need no special case. again means that this command has
// already committed the blob, which then only gains a reference.
func (u *Update) pinBlob(tx *fsm.Tx, w *fsm.Writer, again bool) cluster.Errno {
	if len(u.Blobs) == 0 {
		return cluster.OK
	}
	if u.Object != nil {
		return u.pinObject(tx, w)
	}
	pin := ledgerEntry{id: u.Blobs[0].ID, ino: u.Ino, history: 1}
	if !again {
		pin.fresh = &u.Blobs[0]
		if errno := checkNewBlob(tx, w, pin.fresh); errno != cluster.OK {
			return errno
		}
	}
	var led ledger
	led.begin(tx, cluster.Class{})
	led.append(pin)
	return led.settle()
}

// pinObject is pinBlob for a blob that the writer has uploaded and verified.
func (u *Update) pinObject(tx *fsm.Tx, w *fsm.Writer) cluster.Errno {
	fresh := &u.Blobs[0]
	_, discarded := tx.Get(nil, remoteKey(remoteGarbage, u.Object.Remote, uint64(fresh.ID)))
	switch {
	case u.KeyFence != (View{Reader: tx}).KeyFence(u.Object.KeyID):
		return cluster.ECONFLICT
	case discarded || !unusedID(tx, w, fresh.ID):
		return cluster.ERETRY
	}
	b := Blob{ID: fresh.ID, Len: fresh.Len, CRC: fresh.CRC, Counted: true, Ino: u.Ino, Refs: 1, HistoryRefs: 1}
	noteTier(tx, u.Object.Remote)
	storeObject(tx, &b, b.ID, u.Object)
	addSnapshotSpace(tx, b.snapshotBytes(), 0)
	return cluster.OK
}

func (u *Update) unpinBlob(tx *fsm.Tx) cluster.Errno {
	if len(u.Blobs) == 0 {
		return cluster.OK
	}
	var led ledger
	led.begin(tx, cluster.Class{})
	led.append(ledgerEntry{id: u.Blobs[0].ID, history: -1})
	return led.settle()
}

// apply takes a bounded step of a valid update, and reports whether that completed it.
func (u *Update) apply(tx *fsm.Tx) (done bool, errno cluster.Errno) {
	n, exists := loadInode(tx, u.Ino)
	done = true
	switch {
	case u.Kind == UpdateInode && !u.Remove:
		done, errno = u.setInode(tx, &n, exists)
	case u.Remove && n.Nlink == 0:
		return true, cluster.OK
	case !exists:
		return false, cluster.ESTALE
	case u.Kind == UpdateInode:
		n.Nlink = 1
		return true, dropName(tx, &n)
	case u.Kind == UpdateXattr:
		u.setXattr(tx, &n)
	case u.Kind == UpdateEntry:
		errno = u.setEntry(tx, &n)
	default:
		errno = u.setData(tx, &n)
	}
	n.Change, n.Kept = tx.Index(), cluster.Kept{}
	n.emitChanged(tx)
	storeInode(tx, &n)
	return done, errno
}

func (u *Update) setInode(tx *fsm.Tx, n *inode, exists bool) (done bool, _ cluster.Errno) {
	// A number comes back if the mirror or its source returns to an earlier state.
	reused := exists && (n.Nlink == 0 || n.Gen != u.Attr.Gen || n.Type != u.Attr.Type)
	keep := u.Attr.Size
	u.replaced = 0
	if reused {
		keep = 0
	}
	if n.Used > 0 && keep < n.Size {
		from := keep
		if keep > 0 || !level6Rules(tx) {
			from = (&Punch{Ino: n.Ino, Off: keep}).stepStart(tx, n, n.Size)
		}
		u.replaced = n.countRecords(tx, from, n.Size, false, MaxPunch)
		if errno := truncate(tx, n, from); errno != cluster.OK || from > keep {
			return false, errno
		}
	}
	if resume, queued := staleResume(tx, n.Ino); queued && u.Attr.Type != cluster.TypeRegular {
		// An inode of another type is deleted with its name, and cannot wait for Reap.
		freed, errno := n.deleteStale(tx, resume, maxTruncate.value())
		if u.replaced += freed; errno != cluster.OK || freed == maxTruncate.value() {
			return false, errno
		}
	}
	if reused {
		dropXattrs(tx, n.Ino)
		n.XattrNames, n.XattrBytes, n.Hidden = 0, 0, 0
		deleteIfStored(tx, asideKey(n.Ino))
		deleteUnlinked(tx, unlinkedHeld, n.Ino)
		deleteUnlinked(tx, unlinkedReady, n.Ino)
	}
	if !exists {
		root, _ := loadInode(tx, cluster.RootIno)
		rec, _ := loadRecord(tx)
		n.Class, rec.NextIno = root.Class, max(rec.NextIno, u.Ino+1)
		storeRecord(tx, &rec)
		addUsage(tx, 0, 1)
	}
	if is := IsTrash(&u.Attr); (is || IsTrash(&n.Attr)) && level6Rules(tx) { // older replicas keep no trashKey
		noteTrash(tx, u.Ino, is)
	}
	class, used, hidden := n.Class, n.Used, n.Hidden
	class = (FieldConsistency | FieldReadAhead | FieldOldVersions).Merge(class, u.Attr.Class)
	emitPermissions(tx, &n.Attr, &u.Attr)
	n.Attr, n.Target = u.Attr, u.Value
	n.Ino, n.Class, n.Used, n.Hidden = u.Ino, class, used, hidden
	switch {
	case !u.WholeClass:
	case n.Type == cluster.TypeRegular:
		n.setFileClass(tx, u.Attr.Class)
	default:
		n.requeue(tx, cluster.Class{}) // a file may have had the number
		n.Class = u.Attr.Class
	}
	return true, cluster.OK
}

func (u *Update) setXattr(tx *fsm.Tx, n *inode) {
	key, old, exists := loadXattr(tx, n.Ino, u.Xattr)
	if exists {
		n.XattrNames -= uint32(len(u.Xattr)) + 1
		n.XattrBytes -= uint32(len(old))
	}
	if u.Remove {
		deleteVersioned(tx, nil, 0, key)
		return
	}
	n.XattrNames += uint32(len(u.Xattr)) + 1
	n.XattrBytes += uint32(len(u.Value))
	storeXattr(tx, key, []byte(u.Value))
}

func (u *Update) setEntry(tx *fsm.Tx, dir *inode) cluster.Errno {
	e, _ := getSlot(tx, dir.Ino, u.Pos)
	if u.Remove {
		if e.Ino != 0 {
			deleteDirent(tx, dir.Ino, &e)
			dir.Entries--
		}
		return cluster.OK
	}
	child, _ := loadInode(tx, u.Child)
	if child.Nlink == 0 || dir.Type != cluster.TypeDirectory || child.Type == cluster.TypeDirectory && child.Parent != dir.Ino {
		return cluster.EINVAL
	}
	if e.Ino == 0 {
		dir.Entries++
	}
	e.Dirent = Dirent{Cookie: u.Pos, Ino: child.Ino, Gen: child.Gen, Type: child.Type, Name: u.Value}
	putSlot(tx, dir.Ino, &e)
	if first := u.Pos &^ (cookieSlots - 1); first != u.Pos {
		head, _ := getSlot(tx, dir.Ino, first)
		head.Cookie, head.chained = first, true
		putSlot(tx, dir.Ino, &head)
	}
	return cluster.OK
}

func (u *Update) setData(tx *fsm.Tx, n *inode) cluster.Errno {
	m := beginMap(tx, n)
	for _, x := range u.Extents {
		switch e := Extent(x); {
		case e.inline() && len(e.Bytes) == 0:
			m.hole(e.Off, e.End())
		case n.Type != cluster.TypeRegular || e.End() > n.Size:
			m.abandon()
			return cluster.EINVAL
		default:
			m.put(&e)
			m.markExtent(n.Size, &e)
		}
	}
	u.replaced = int(m.freed)
	n.queueWritten(tx)
	return cmp.Or(m.end(&n.Attr), u.unpinBlob(tx))
}
