package volume

import (
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// MoveTree moves the file or tree at From, which must be Ino, to the unused path To, with root's privileges. It has
// the effect of a RemoveTree and an UndoRemoval, but the tree is never in the trash. So it crosses quota trees
// whatever their limits are, and CountQuotas then moves the usage, also that of files with hard links.
// Repeating the command has no further effect.
//
// It fails with ENOENT if From is missing or another inode, ESTALE if the directory of To is missing, EEXIST if
// To is taken, EINVAL if To is in the tree, EROFS if Ino or one of the two directories is immutable, and the
// error of View.RemovalObstacle. A seal further down is no obstacle, and moves along.
type MoveTree struct {
	Ino      cluster.Ino
	From, To string        // within the volume, as "/a/b"
	Keep     []cluster.Ino // as in RemoveTree
}

// Kind returns KindMoveTree.
func (MoveTree) Kind() fsm.Kind { return KindMoveTree }

// AppendTo appends the command's encoding to dst.
func (c MoveTree) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	return appendInos(codec.AppendString(codec.AppendString(dst, c.From), c.To), c.Keep)
}

func (c *MoveTree) decode(d *codec.Dec) {
	c.Ino, c.From, c.To, c.Keep = cluster.Ino(d.Uvarint()), d.String(MaxRemovalPath), d.String(MaxRemovalPath), decodeInos(d)
}

func applyMoveTree(tx *fsm.Tx, _ *fsm.Envelope, c *MoveTree, dst []byte) ([]byte, cluster.Errno) {
	v, name := View{Reader: tx}, path.Base(c.To)
	rec, _ := loadRecord(tx)
	from, _ := loadInode(tx, v.DirAt(path.Dir(c.From)))
	dir, hasDir := loadInode(tx, v.DirAt(path.Dir(c.To)))
	e, found := findDirent(tx, &rec, from.Ino, path.Base(c.From))
	other, taken := v.Lookup(dir.Ino, name)
	switch {
	case !found && taken && other.Ino == c.Ino:
		return dst, cluster.OK
	case !found || e.Ino != c.Ino:
		return dst, cluster.ENOENT
	case !hasDir:
		return dst, cluster.ESTALE
	case CheckName(name) != cluster.OK:
		return dst, CheckName(name)
	case taken:
		return dst, cluster.EEXIST
	case within(tx, &dir, c.Ino):
		return dst, cluster.EINVAL
	case dir.Nlink >= maxLinks:
		return dst, cluster.EMLINK
	}
	if _, errno := v.ObstacleBesides(c.Ino, c.Keep, v.Seals()); errno != cluster.OK {
		return dst, errno
	}
	n := mustInode(tx, &e.Dirent)
	n.touch(tx)
	n.arrive(tx)
	n.raiseMoved(tx, from.Ino, &dir)
	if n.Type == cluster.TypeDirectory {
		n.copied = copyMark{}
		tx.Publish(EventPermissions{Ino: n.Ino})
	}
	if from.Ino == dir.Ino {
		errno := moveEntry(tx, &rec, &n, &dir, &e, &dir, name)
		n.joinTree(tx, &dir)
		return dst, errno
	}
	errno, old := moveEntry(tx, &rec, &n, &from, &e, &dir, name), n.quota.tree
	n.joinAsChild(tx, &dir)
	n.noteOrigin(tx, old)
	return dst, errno
}
