package volume

import (
	"cmp"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// An ExtractAction is what an Extract does with its Update. The numbers are stored.
type ExtractAction uint8

// The actions, in the order in which a file needs them.
const (
	// ExtractCreate makes the entry Dir/Name for a new, empty inode with the type and owner of an
	// UpdateInode. The inode has no permissions and no ACL. The result is a CreateResult.
	ExtractCreate ExtractAction = iota
	// ExtractLink makes the entry Dir/Name for the inode Update.Child of an UpdateEntry.
	ExtractLink
	// ExtractContents applies an UpdateXattr, or an UpdateData without holes.
	ExtractContents
	// ExtractFinish sets the size, permissions, ACL and times of an UpdateInode. It never shrinks a file.
	ExtractFinish
	// ExtractPublish moves the entry that an UpdateEntry names to Dir/Name, and removes the
	// directory that it came from if that is Dir/Staging and is now empty.
	ExtractPublish
)

// Extract takes one step of copying files from a backup into a writable volume, with root's
// privileges. It uses the handlers of ordinary commands, so that seals, quotas and snapshots
// apply. It replaces nothing: it fails with EEXIST if Dir has Name, and with ECONFLICT unless Fence holds.
type Extract struct {
	Fence   JobFence
	Action  ExtractAction
	Dir     cluster.Ino
	Name    string
	Staging string // of ExtractPublish
	Update  Update // with the inode numbers of this volume
}

// Kind returns KindExtract.
func (Extract) Kind() fsm.Kind { return KindExtract }

// AppendTo appends the command's encoding to dst.
func (c Extract) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(append(c.Fence.appendTo(dst), byte(c.Action)), uint64(c.Dir))
	return c.Update.AppendTo(codec.AppendString(codec.AppendString(dst, c.Name), c.Staging))
}

func (c *Extract) decode(d *codec.Dec) {
	c.Fence.decode(d)
	if c.Action = ExtractAction(d.Uint8()); c.Action > ExtractPublish {
		d.FailUnknown()
	}
	c.Dir, c.Name, c.Staging = cluster.Ino(d.Uvarint()), d.String(cluster.MaxName), d.String(cluster.MaxName)
	c.Update = DecodeUpdate(d)
}

func applyExtract(tx *fsm.Tx, env *fsm.Envelope, c *Extract, dst []byte) ([]byte, cluster.Errno) {
	if !c.Fence.holds(tx) {
		return dst, cluster.ECONFLICT
	}
	var errno cluster.Errno
	switch u := &c.Update; {
	case u.Remove:
		errno = cluster.EINVAL
	case c.Action == ExtractCreate && u.Kind == UpdateInode:
		return c.create(tx, env, dst)
	case c.Action == ExtractLink && u.Kind == UpdateEntry:
		_, errno = applyLink(tx, env, &Link{Ino: u.Child, Dir: c.Dir, Name: c.Name}, nil)
	case c.Action == ExtractContents && u.Kind == UpdateXattr:
		_, errno = applySetXattr(tx, env, &SetXattr{Ino: u.Ino, Name: u.Xattr, Value: []byte(u.Value)}, nil)
	case c.Action == ExtractContents && u.Kind == UpdateData && u.valid(tx):
		_, errno = applyCommit(tx, env, &CommitExtents{Ino: u.Ino, Blobs: u.Blobs, Extents: u.Extents}, nil)
	case c.Action == ExtractFinish && u.Kind == UpdateInode && u.valid(tx):
		errno = c.finish(tx, env)
	case c.Action == ExtractPublish && u.Kind == UpdateEntry:
		errno = c.publish(tx, env)
	default:
		errno = cluster.EINVAL
	}
	return dst, errno
}

func (c *Extract) create(tx *fsm.Tx, env *fsm.Envelope, dst []byte) ([]byte, cluster.Errno) {
	a := &c.Update.Attr
	dst, errno := applyCreate(tx, env, &Create{
		Dir: c.Dir, Name: c.Name, Type: a.Type, How: Guarded, Gen: a.Gen, Target: c.Update.Value, Major: a.Major, Minor: a.Minor,
		Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID, UID: a.UID, GID: a.GID},
	}, dst)
	if errno == cluster.OK {
		n := childInode(tx, c.Dir, c.Name)
		n.Mode, n.ACL = 0, ""
		storeInode(tx, &n)
	}
	return dst, errno
}

func (c *Extract) finish(tx *fsm.Tx, env *fsm.Envelope) cluster.Errno {
	a := &c.Update.Attr
	set := cluster.SetAttr{Mask: cluster.SetAtime | cluster.SetMtime, Atime: a.Atime, Mtime: a.Mtime, Size: a.Size}
	switch n, _ := loadInode(tx, c.Update.Ino); {
	case n.Type != a.Type:
		return cluster.ESTALE
	case n.Type == cluster.TypeRegular && n.Size < a.Size:
		set.Mask |= cluster.SetSize
	}
	if _, errno := applySetAttr(tx, env, &SetAttr{Ino: c.Update.Ino, Attr: set}, nil); errno != cluster.OK {
		return errno
	}
	n, _ := loadInode(tx, c.Update.Ino)
	n.Mode, n.ACL = a.Mode, a.ACL
	storeInode(tx, &n)
	return cluster.OK
}

func (c *Extract) publish(tx *fsm.Tx, env *fsm.Envelope) cluster.Errno {
	u := &c.Update
	if _, taken := (View{Reader: tx}).Lookup(c.Dir, c.Name); taken {
		return cluster.EEXIST
	}
	if _, errno := applyRename(tx, env, &Rename{FromDir: u.Ino, FromName: u.Value, ToDir: c.Dir, ToName: c.Name}, nil); errno != cluster.OK {
		return errno
	}
	if from := childInode(tx, c.Dir, c.Staging); from.Ino != u.Ino || from.Entries > 0 {
		return cluster.OK
	}
	_, errno := applyRemove(tx, env, &Remove{Dir: c.Dir, Name: c.Staging}, nil)
	return errno
}

// ExtractFiles does the work of Extract for several whole files at once. It creates them as Migrate
// does, but marks none as a copy, so that no migration takes it for its own. It fails as Extract does.
type ExtractFiles struct {
	Fence JobFence
	Blobs []NewBlob       // as in Migrate
	Files []MigrationStep // with MigrateCreate, and without Old, Shared and Source
	Dirs  []cluster.Ino   // of each file
}

// Kind returns KindExtractFiles.
func (ExtractFiles) Kind() fsm.Kind { return KindExtractFiles }

// AppendTo appends the command's encoding to dst.
func (c ExtractFiles) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(appendNewBlobs(c.Fence.appendTo(dst), c.Blobs), uint64(len(c.Files)))
	for i := range c.Files {
		dst = c.Files[i].AppendTo(codec.AppendUvarint(dst, uint64(c.Dirs[i])))
	}
	return dst
}

func (c *ExtractFiles) decode(d *codec.Dec) {
	c.Fence.decode(d)
	c.Blobs = decodeNewBlobs(d)
	if n := decodeMigrationCount(d); n > 0 {
		c.Files, c.Dirs = make([]MigrationStep, n), make([]cluster.Ino, n)
	}
	for i := range c.Files {
		c.Dirs[i] = cluster.Ino(d.Uvarint())
		c.Files[i].decode(d)
	}
}

func applyExtractFiles(tx *fsm.Tx, env *fsm.Envelope, c *ExtractFiles, dst []byte) ([]byte, cluster.Errno) {
	if !c.Fence.holds(tx) {
		return dst, cluster.ECONFLICT
	}
	m := migration{Migrate: &Migrate{Blobs: c.Blobs}, tx: tx, mapper: beginMap(tx, &inode{})}
	defer m.mapper.abandon()
	if errno := m.enterBlobs(env); errno != cluster.OK {
		return dst, errno
	}
	for i, s := range c.Files {
		if s.Action != MigrateCreate {
			return dst, cluster.EINVAL
		}
		m.Dir, s.Source.State = c.Dirs[i], SettledCopy
		n, errno := m.create(&s)
		if errno = cmp.Or(tx.Refusal(), errno); errno != cluster.OK {
			return dst, errno
		}
		n.copied = copyMark{}
		storeInode(tx, &n)
	}
	return dst, m.mapper.led.settle()
}
