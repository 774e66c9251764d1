package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A quotaMark is the part of an inode that says where it is charged.
type quotaMark struct {
	tree uint64 // the innermost tree; 0: the inode is not counted
	// released: the inode has lost its last name, or has all names in bins, and has not grown since. It is free, so
	// that deleting helps at once, although reaping can take minutes after a failover.
	released bool
	// linked: the file had several names when it was counted, so a directory that
	// contains it may be in another tree.
	linked bool
	// metadata is what the inode is charged besides its data, in bytes; see quotametadata.go.
	metadata uint64
	// binned counts the inode's names that are known to be in bins. Too low a count only keeps it charged.
	binned uint64
}

// nameless reports whether clients can reach n only through a handle.
func (n *inode) nameless() bool {
	return n.links() <= n.quota.binned || n.Type == cluster.TypeDirectory && n.quota.binned > 0
}

// setBinned stores n with a new count of its names in bins, and queues its entries. It enforces no limits.
func (n *inode) setBinned(tx *fsm.Tx, names uint64) {
	if n.quota.binned == names {
		return
	}
	exempt := n.overQuota
	n.quota.binned, n.quota.released, n.overQuota = names, false, true
	storeInode(tx, n)
	n.overQuota = exempt
	if n.Entries > 0 {
		queueCount(tx, n.Ino)
	}
}

// followIntoBin releases n or charges it again, as its directory has entered or left a bin. A count can visit
// a name twice, so it leaves a file with several names as it is.
func (n *inode) followIntoBin(tx *fsm.Tx, dir *inode) {
	if n.Type == cluster.TypeDirectory || n.Nlink == 1 {
		n.setBinned(tx, dir.quota.binned)
	}
}

// leaveBin accounts for a name of n that leaves a bin.
func (n *inode) leaveBin(tx *fsm.Tx) { n.setBinned(tx, max(n.quota.binned, 1)-1) }

// A charge is what an inode adds to its trees, user and group.
type charge struct {
	tree     uint64
	uid, gid uint32
	Usage
}

func (n *inode) charge() charge {
	c := charge{tree: n.quota.tree, uid: n.UID, gid: n.GID}
	if !n.quota.released {
		c.Usage = Usage{Bytes: n.Used + n.quota.metadata, Inodes: 1}
	}
	return c
}

// chargeInode accounts for the difference between n, which is about to be stored, and its
// stored version. It fails the command with EDQUOT if usage grows past an enforced limit.
func chargeInode(tx *fsm.Tx, n *inode) {
	if n.quota.tree == 0 {
		return
	}
	old, _ := loadInode(tx, n.Ino)
	old.catchUp(tx)
	n.quota.metadata = n.metadataDue(tx)
	grown := n.Used > old.Used || n.quota.metadata > old.quota.metadata
	lostName := !old.nameless() || n.Nlink < old.Nlink
	n.quota.released = n.nameless() && (lostName || old.quota.released && !grown)
	moveCharge(tx, old.charge(), n.charge(), !n.overQuota)
}

// unchargeInode accounts for the deletion of the stored inode n.
func unchargeInode(tx *fsm.Tx, n *inode) {
	if n.quota.tree == 0 {
		return
	}
	if tree, ok := n.ownTree(tx); ok {
		tree.retire(tx)
	}
	moveCharge(tx, n.charge(), charge{}, false)
}

func moveCharge(tx *fsm.Tx, from, to charge, enforce bool) {
	if from == to {
		return
	}
	make(quotaChanges, 0, 4).addInode(tx, from, -1).addInode(tx, to, 1).store(tx, enforce)
	moveTreeRef(tx, from.tree, to.tree)
}

// quotaChanges collects changes of usage, so that limits apply to their net effect.
type quotaChanges []quotaChange

type quotaChange struct {
	Quota
	previous Usage
}

// add adds sign × u to one quota, and returns its parent.
func (l quotaChanges) add(r fsm.Reader, key QuotaKey, u Usage, sign int64) (_ quotaChanges, parent uint64) {
	i := slices.IndexFunc(l, func(e quotaChange) bool { return e.QuotaKey == key })
	if i < 0 {
		q := loadQuota(r, key)
		i, l = len(l), append(l, quotaChange{q, q.Used})
	}
	used := &l[i].Used
	used.Bytes, used.Inodes = addClamped(used.Bytes, sign*int64(u.Bytes)), addClamped(used.Inodes, sign*int64(u.Inodes))
	return l, l[i].parent
}

// addTrees adds sign × u to a tree and to those that enclose it.
func (l quotaChanges) addTrees(r fsm.Reader, tree uint64, u Usage, sign int64) quotaChanges {
	for tree != 0 {
		l, tree = l.add(r, QuotaKey{QuotaTree, tree}, u, sign)
	}
	return l
}

func (l quotaChanges) addInode(r fsm.Reader, c charge, sign int64) quotaChanges {
	if c.tree != 0 {
		l = l.addTrees(r, c.tree, c.Usage, sign)
		l, _ = l.add(r, QuotaKey{QuotaUser, uint64(c.uid)}, c.Usage, sign)
		l, _ = l.add(r, QuotaKey{QuotaGroup, uint64(c.gid)}, c.Usage, sign)
	}
	return l
}

func (l quotaChanges) store(tx *fsm.Tx, enforce bool) {
	for i := range l {
		e := &l[i]
		if e.Used == e.previous {
			continue
		}
		d := loadDefault(tx, e.Kind)
		e.noteCrossings(d, e.previous, tx.Time())
		q := e.inherit(d).implyFiles(tx).At(tx.Time())
		if enforce && q.Used.grewPast(e.previous, q.Enforced()) {
			tx.Refuse(cluster.EDQUOT)
		}
		if q.OverSoft() && !e.previous.grewPast(Usage{}, q.Soft) {
			tx.Publish(EventSoftLimit{q})
		}
		storeQuota(tx, &e.Quota)
	}
}
