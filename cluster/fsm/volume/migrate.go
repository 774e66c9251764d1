package volume

import (
	"cmp"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/acl"
)

// MaxMigrationSteps bounds the steps, and the notes, of one Migrate.
const MaxMigrationSteps = 256

// Migrate brings some entries of one directory up to date with another file system, with root's
// privileges. It is atomic, so no client sees a file without its data or its permissions. It uses
// the handlers of ordinary commands, so that seals, quotas and snapshots apply.
//
// It fails with ECONFLICT unless Fence holds, with ESTALE if an entry or inode is not as a step
// expects, and with EDELEG if a client has such a file open for writing. Its result is a MigrateResult.
type Migrate struct {
	Fence SpecFence
	Dir   cluster.Ino
	// Overwrite permits the steps to replace and remove what a client has created or changed.
	Overwrite bool
	Blobs     []NewBlob // as in CommitExtents, but several files may share one
	Steps     []MigrationStep
	Notes     []JobNote // to store
	Replaced  ReplacedFiles
}

// ReplacedFiles makes a Migrate move the files that it replaces into the job's bin, unless Trash is 0.
// The fields other than DirPath are as in DeleteEntries.
type ReplacedFiles struct {
	Trash   cluster.Time
	Batch   uint64
	Root    cluster.Ino
	Path    string
	DirPath string // of Migrate.Dir below Root, as "a/b" or "."
}

// A MigrateResult has the log index of a Migrate, and the inode of its last step.
type MigrateResult struct {
	Index uint64
	Ino   cluster.Ino
}

// A MigrationAction is what a MigrationStep does. The numbers are stored.
type MigrationAction uint8

// The actions. Those that concern a Name first remove Old.
const (
	MigrateCreate MigrationAction = iota // makes Name a new inode, with its attributes and Extents
	MigrateLink                          // makes Name a hard link to Ino
	MigrateRemove                        // only removes Old
	MigrateUpdate                        // replaces the attributes of Ino, except its size
	MigrateWrite                         // adds Extents to Ino, which must be a PartialCopy
	MigrateMove                          // renames the directory Ino to Name, and gives it Source
)

// A MigrationStep changes one entry or inode.
type MigrationStep struct {
	Action MigrationAction
	Name   string
	Old    cluster.Ino // that Name refers to now, or 0
	Ino    cluster.Ino
	// Shared stores the LinkNote of the step's inode, so that its other names can find it.
	Shared bool

	// The attributes, for MigrateCreate and MigrateUpdate. Attr gives the type, generation,
	// owner, mode, ACL, size, device numbers, and access and modification times.
	Attr   cluster.Attr
	Target string
	Xattrs []Xattr // all that the inode is to have, sorted by name
	Source SourceMark

	Extents []NewExtent // within the size of the file

	From string // for MigrateMove: the name that Ino has now, in any directory
}

// An Xattr is an extended attribute.
type Xattr struct{ Name, Value string }

// A SourceMark says which file of the source an inode is a copy of.
type SourceMark struct {
	ID    uint64 // the file's number in the source
	Stamp uint64 // a digest that changes with any attribute of that file
	State CopyState
}

// A CopyState says how far a copy can be trusted. The numbers are stored.
type CopyState uint8

// The states of a copy. The zero value means that an inode is not a copy, or that a client has written it.
const (
	PartialCopy CopyState = iota + 1 // it has a temporary name, and lacks some data
	RecentCopy                       // the source may have changed again within one tick of its clock
	SettledCopy
)

func (s CopyState) valid() bool { return s >= PartialCopy && s <= SettledCopy }

// A MigratedInode is an inode as a migration sees it.
type MigratedInode struct {
	cluster.Attr
	Target string
	Source SourceMark
	// Intact reports that a migration made the inode, and that no client has changed it since.
	// For a directory, only a rename counts as a change.
	Intact bool
	// Marked is the log index of the last change by a migration. Like a Job's ID, it only grows.
	Marked uint64
}

// Migrated returns an inode, or one with Ino 0 if it does not exist.
func (v View) Migrated(ino cluster.Ino) MigratedInode {
	n, _ := loadInode(v.Reader, ino)
	return MigratedInode{n.Attr, n.Target, n.copied.SourceMark, n.intact(), n.copied.change}
}

// A copyMark says that a migration made an inode. A change to the file's data clears it.
type copyMark struct {
	SourceMark
	change uint64 // the inode's change attribute after the migration's last command
}

// setSource makes n an intact copy. A directory that an import made ceases to belong to that.
func (n *inode) setSource(s SourceMark) {
	n.copied, n.imported = copyMark{s, n.Change}, importMark{}
}

// disown makes the mark of a restored copy older than any migration, so that none deletes it again.
func (n *inode) disown() { n.copied.change = 0 }

func (n *inode) intact() bool {
	return n.copied.State != 0 && (n.Type == cluster.TypeDirectory || n.copied.change == n.Change)
}

// A migration is the state of a running Migrate. One mapper serves all files, because they share blobs.
type migration struct {
	*Migrate
	tx     *fsm.Tx
	job    uint64
	mapper *mapper
}

func applyMigrate(tx *fsm.Tx, env *fsm.Envelope, c *Migrate, dst []byte) ([]byte, cluster.Errno) {
	job, ok := c.Fence.job(tx)
	if !ok {
		return dst, cluster.ECONFLICT
	}
	m := migration{c, tx, job, beginMap(tx, &inode{})}
	defer m.mapper.abandon()
	if errno := m.enterBlobs(env); errno != cluster.OK {
		return dst, errno
	}
	result := MigrateResult{Index: tx.Index()}
	for i := range c.Steps {
		s := &c.Steps[i]
		n, errno := m.step(s)
		if errno = cmp.Or(tx.Refusal(), errno); errno != cluster.OK {
			return dst, errno
		}
		if result.Ino = n.Ino; s.Shared {
			storeNote(tx, job, LinkNote(n.copied.ID, n.Ino))
		}
	}
	for _, note := range c.Notes {
		storeNote(tx, job, note)
	}
	if errno := m.mapper.led.settle(); errno != cluster.OK {
		return dst, errno
	}
	return result.AppendTo(dst), cluster.OK
}

// enterBlobs checks the command's new blobs, and lets its files refer to them.
func (m *migration) enterBlobs(env *fsm.Envelope) cluster.Errno {
	w, _ := m.tx.Writer(env.Writer)
	for i := range m.Blobs {
		if errno := checkNewBlob(m.tx, &w, &m.Blobs[i]); errno != cluster.OK {
			return errno
		}
	}
	if !m.mapper.led.enter(m.Blobs) {
		return cluster.EINVAL
	}
	return cluster.OK
}

// step runs s, and returns the inode that it has stored.
func (m *migration) step(s *MigrationStep) (n inode, errno cluster.Errno) {
	if s.Action <= MigrateRemove || s.Action == MigrateMove {
		if errno := m.removeOld(s); errno != cluster.OK || s.Action == MigrateRemove {
			return n, errno
		}
	}
	switch s.Action {
	case MigrateCreate:
		n, errno = m.create(s)
	case MigrateLink:
		n, errno = m.link(s)
	case MigrateUpdate:
		n, errno = m.update(s)
	case MigrateWrite:
		n, errno = m.write(s)
	case MigrateMove:
		n, errno = m.move(s)
	}
	if errno == cluster.OK {
		storeInode(m.tx, &n)
	}
	return n, errno
}

// removeOld removes the entry that a step replaces. This is the check that protects the
// work of clients, because the proposer's view may be out of date.
func (m *migration) removeOld(s *MigrationStep) cluster.Errno {
	old := childInode(m.tx, m.Dir, s.Name)
	switch {
	case old.Ino != s.Old:
		return cluster.ESTALE
	case old.Ino == 0:
		return cluster.OK
	case !old.intact() && !m.Overwrite && old.copied.State != PartialCopy:
		return cluster.ESTALE
	case awaitWriters(m.tx, old.Ino):
		return cluster.EDELEG
	}
	losesData := old.Type != cluster.TypeDirectory && old.Nlink == 1 && old.copied.State != PartialCopy
	if m.Replaced.Trash > 0 && s.Action != MigrateRemove && losesData {
		if errno := m.keepReplaced(s, &old); errno != cluster.ENOSPC { // a full trash does not stop a copy
			return errno
		}
	}
	if _, errno := applyRemove(m.tx, m.tx.Envelope(), &Remove{Dir: m.Dir, Name: s.Name}, nil); errno != cluster.OK {
		return errno
	}
	if n, ok := loadInode(m.tx, old.Ino); ok {
		if old.intact() {
			n.copied.change = n.Change // its other names remain intact
		}
		n.discarded = n.Nlink == 0 // a write that a front-end has buffered must fail, and not vanish
		storeInode(m.tx, &n)
	}
	return cluster.OK
}

// keepReplaced moves the file that a step replaces into the job's bin, and records that.
func (m *migration) keepReplaced(s *MigrationStep, old *inode) cluster.Errno {
	r := &m.Replaced
	e := DoomedEntry{Path: path.Join(r.DirPath, s.Name), Ino: old.Ino}
	if !e.hasValidPath() {
		return cluster.EINVAL
	}
	d := deleter{tx: m.tx, job: m.job, DeleteEntries: &DeleteEntries{
		Cause: CauseMigration, Title: r.Path, Reason: "the source's version has replaced it",
		Root: r.Root, Path: r.Path, Trash: r.Trash, Batch: r.Batch, FreesQuota: true,
	}}
	size := Usage{}.WithName(&old.Attr)
	errno := d.moveToBin(&e, m.Dir, s.Name, size)
	if errno == cluster.OK {
		d.record(&e, old, size)
	}
	return errno
}

func (m *migration) create(s *MigrationStep) (inode, cluster.Errno) {
	a := &s.Attr
	_, errno := applyCreate(m.tx, m.tx.Envelope(), &Create{
		Dir: m.Dir, Name: s.Name, Type: a.Type, How: Guarded, Gen: a.Gen, Target: s.Target, Major: a.Major, Minor: a.Minor,
		Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID, UID: a.UID, GID: a.GID},
	}, nil)
	if errno = cmp.Or(m.tx.Refusal(), errno); errno != cluster.OK {
		return inode{}, errno
	}
	n := childInode(m.tx, m.Dir, s.Name)
	if a.Type == cluster.TypeRegular {
		if errno := m.addExtents(&n, a.Size, s.Extents); errno != cluster.OK {
			return n, errno
		}
	}
	errno = m.setAttributes(&n, s)
	return n, errno
}

// loadCopy returns a file whose data a migration has written, and that this one may change.
func (m *migration) loadCopy(ino cluster.Ino) (inode, cluster.Errno) {
	n, _ := loadInode(m.tx, ino)
	switch state := n.copied.State; {
	case n.Nlink == 0, state == 0, !n.intact() && (!m.Overwrite || state == PartialCopy):
		return n, cluster.ESTALE
	case awaitWriters(m.tx, ino):
		return n, cluster.EDELEG
	}
	return n, cluster.OK
}

func (m *migration) link(s *MigrationStep) (inode, cluster.Errno) {
	n, errno := m.loadCopy(s.Ino)
	if errno != cluster.OK {
		return n, errno
	}
	intact := n.intact()
	if _, errno := applyLink(m.tx, m.tx.Envelope(), &Link{Ino: s.Ino, Dir: m.Dir, Name: s.Name}, nil); errno != cluster.OK {
		return n, errno
	}
	if n, _ = loadInode(m.tx, s.Ino); intact {
		n.copied.change = n.Change
	}
	return n, cluster.OK
}

func (m *migration) update(s *MigrationStep) (inode, cluster.Errno) {
	n, errno := m.loadCopy(s.Ino)
	switch {
	case n.Type != s.Attr.Type:
		return n, cluster.ESTALE
	case errno != cluster.OK && !(n.Type == cluster.TypeDirectory && m.Overwrite):
		return n, errno
	}
	n.touch(m.tx)
	errno = m.setAttributes(&n, s)
	return n, errno
}

func (m *migration) write(s *MigrationStep) (inode, cluster.Errno) {
	n, errno := m.loadCopy(s.Ino)
	if errno != cluster.OK {
		return n, errno
	}
	if n.copied.State != PartialCopy || n.Type != cluster.TypeRegular {
		return n, cluster.ESTALE
	}
	n.touch(m.tx)
	n.copied.change = n.Change
	errno = m.addExtents(&n, n.Size, s.Extents)
	return n, errno
}

// move renames a directory that is still the copy of the same directory of the source.
func (m *migration) move(s *MigrationStep) (inode, cluster.Errno) {
	n, _ := loadInode(m.tx, s.Ino)
	switch {
	case !s.Source.State.valid():
		return n, cluster.EINVAL
	case n.Type != cluster.TypeDirectory, !n.intact(), n.copied.ID != s.Source.ID, childInode(m.tx, n.Parent, s.From).Ino != n.Ino:
		return n, cluster.ESTALE
	}
	_, errno := applyRename(m.tx, m.tx.Envelope(), &Rename{FromDir: n.Parent, FromName: s.From, ToDir: m.Dir, ToName: s.Name}, nil)
	n, _ = loadInode(m.tx, s.Ino)
	n.setSource(s.Source)
	return n, errno
}

// addExtents gives a regular file its size and some data.
func (m *migration) addExtents(n *inode, size uint64, extents []NewExtent) cluster.Errno {
	if size > cluster.MaxFileSize {
		return cluster.EFBIG
	}
	p := m.mapper
	p.fileMap, p.size, p.delta, p.led.class = n.fileMap(), n.Size, 0, n.Class
	for i := range extents {
		x := &extents[i]
		if errno := p.checkNewExtent(x); errno != cluster.OK {
			return errno
		}
		e := Extent(*x)
		if e.End() > size {
			return cluster.EINVAL
		}
		p.put(&e)
		p.markExtent(size, &e)
	}
	n.Size, n.Used = size, addClamped(n.Used, p.delta)
	if len(extents) > 0 {
		addUsage(m.tx, p.delta, 0)
		n.queueWritten(m.tx)
	}
	return cluster.OK
}

// setAttributes replaces the attributes of n, including any ACL that it has inherited.
func (m *migration) setAttributes(n *inode, s *MigrationStep) cluster.Errno {
	a := &s.Attr
	if !s.Source.State.valid() || a.Mode&^cluster.ModeMask != 0 || !acl.Consistent(a) {
		return cluster.EINVAL
	}
	n.UID, n.GID, n.Mode, n.ACL, n.Atime, n.Mtime = a.UID, a.GID, a.Mode, a.ACL, a.Atime, a.Mtime
	n.setSource(s.Source)
	if n.XattrNames > 0 {
		names, _ := View{Reader: m.tx}.Xattrs(n.Ino) // the inode exists
		for _, name := range names {
			if _, kept := slices.BinarySearchFunc(s.Xattrs, name, func(x Xattr, name string) int { return cmp.Compare(x.Name, name) }); !kept {
				(&Update{Xattr: name, Remove: true}).setXattr(m.tx, n)
			}
		}
	}
	for i, x := range s.Xattrs {
		sorted := i == 0 || s.Xattrs[i-1].Name < x.Name
		if !sorted || checkXattrName(x.Name) != cluster.OK || n.Type > cluster.TypeDirectory {
			return cluster.EINVAL
		}
		(&Update{Xattr: x.Name, Value: x.Value}).setXattr(m.tx, n)
	}
	if n.XattrNames > maxXattrNames || n.XattrBytes > maxXattrBytes {
		return cluster.EINVAL
	}
	return cluster.OK
}
