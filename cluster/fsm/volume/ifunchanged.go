package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// IfUnchanged applies a command to the inode Ino, unless that could destroy what a client has
// done since the proposer read the inode. It then fails with ECONFLICT.
//
//   - A Clone, SetAttr, SetClass, SetXattr or RemoveXattr requires that Ino still has Change.
//   - A Rename requires that its source is Ino, and that it replaces nothing.
//   - A Remove requires that its entry is Ino. For the last name, Ino must also still have
//     Change, and no write delegation. Clients that have the file open can go on reading it,
//     but their writes fail with EROFS, so that none is acknowledged and then lost.
//
// The result is an AttrResult with the new attributes of Ino. Any other command is invalid.
type IfUnchanged struct {
	Ino     cluster.Ino
	Change  uint64
	Command fsm.Body
}

// Kind returns KindIfUnchanged.
func (IfUnchanged) Kind() fsm.Kind { return KindIfUnchanged }

// AppendTo appends the command's encoding to dst.
func (c IfUnchanged) AppendTo(dst []byte) []byte {
	dst = appendUvarints(dst, uint64(c.Ino), c.Change)
	return c.Command.AppendTo(append(dst, byte(c.Command.Kind()&^byteNames)))
}

func (c *IfUnchanged) decode(d *codec.Dec) {
	c.Ino, c.Change = cluster.Ino(d.Uvarint()), d.Uvarint()
	var inner interface {
		fsm.Body
		decode(*codec.Dec)
	}
	switch fsm.Kind(d.Uint8()) {
	case KindClone:
		inner = new(Clone)
	case KindSetAttr:
		inner = new(SetAttr)
	case KindSetClass:
		inner = new(SetClass)
	case KindSetXattr:
		inner = new(SetXattr)
	case KindRemoveXattr:
		inner = new(RemoveXattr)
	case KindRename:
		inner = new(Rename)
	case KindRemove:
		inner = new(Remove)
	default:
		d.FailUnknown()
		return
	}
	inner.decode(d)
	c.Command = inner
}

func applyIfUnchanged(tx *fsm.Tx, env *fsm.Envelope, c *IfUnchanged, dst []byte) ([]byte, cluster.Errno) {
	n, ok := loadInode(tx, c.Ino)
	if !ok || !c.holds(tx, &n) {
		return dst, cluster.ECONFLICT
	}
	var errno cluster.Errno
	switch inner := c.Command.(type) {
	case *Clone:
		return applyClone(tx, env, inner, dst)
	case *SetAttr:
		return applySetAttr(tx, env, inner, dst)
	case *SetClass:
		return applySetClass(tx, env, inner, dst)
	case *SetXattr:
		_, errno = applySetXattr(tx, env, inner, nil)
	case *RemoveXattr:
		_, errno = applyRemoveXattr(tx, env, inner, nil)
	case *Rename:
		_, errno = applyRename(tx, env, inner, nil)
	case *Remove:
		_, errno = applyRemove(tx, env, inner, nil)
	}
	if errno != cluster.OK {
		return dst, errno
	}
	if n, ok = loadInode(tx, c.Ino); ok && n.Nlink == 0 {
		n.discarded = true
		storeInode(tx, &n)
	}
	return AttrResult{Attr: n.Attr}.AppendTo(dst), cluster.OK
}

// holds evaluates the condition for n, the inode Ino.
func (c *IfUnchanged) holds(tx *fsm.Tx, n *inode) bool {
	switch inner := c.Command.(type) {
	case *Rename:
		return childInode(tx, inner.FromDir, inner.FromName).Ino == n.Ino && childInode(tx, inner.ToDir, inner.ToName).Ino == 0
	case *Remove:
		survives := n.Type != cluster.TypeDirectory && n.Nlink > 1
		return childInode(tx, inner.Dir, inner.Name).Ino == n.Ino && (survives || n.Change == c.Change && !delegated(tx, n.Ino, 0))
	}
	return n.Change == c.Change
}
