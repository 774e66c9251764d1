package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// This file decides which tree an inode is in. Each entry of a directory is in that
// directory's tree, or is the root of a tree directly inside it. The exceptions are
// linked files, the entries of the trash and of its stand-ins, and entries that are queued for CountQuotas.
// Commands keep this rule for every entry that they add, so nothing escapes a count that is
// in progress.

// ownTree returns the tree of which n is the root.
func (n *inode) ownTree(r fsm.Reader) (Quota, bool) {
	if n.Type == cluster.TypeDirectory && n.quota.tree != 0 {
		if q := loadTree(r, n.quota.tree); q.Dir == n.Ino {
			return q, true
		}
	}
	return Quota{}, false
}

// finalTree returns the tree that directory n is in once counting has finished.
func (n *inode) finalTree(r fsm.Reader) uint64 {
	if loadQuotaState(r).queued == 0 {
		return n.quota.tree
	}
	for dir, ok := *n, true; ok; dir, ok = loadInode(r, dir.Parent) {
		if q, own := dir.ownTree(r); own || dir.Ino == cluster.RootIno {
			return q.ID
		}
	}
	return 0
}

// countedTree returns the innermost of n's trees that is neither removed nor being counted.
func (n *inode) countedTree(r fsm.Reader) uint64 {
	state := loadQuotaState(r)
	for id := n.quota.tree; id != 0; {
		q := loadTree(r, id)
		if q.Dir != 0 && !state.counting(&q) {
			return id
		}
		id = q.parent
	}
	return 0
}

// moveToTree stores n in another tree, and queues its entries. The charge of n must be
// that of its stored version.
func (n *inode) moveToTree(tx *fsm.Tx, tree uint64, enforce bool) {
	old := n.charge()
	n.quota.tree = tree
	if old.tree == 0 || tree == 0 {
		n.quota.metadata = n.metadataDue(tx)
	}
	moveCharge(tx, old, n.charge(), enforce)
	putInode(tx, n)
	if n.Entries > 0 {
		queueCount(tx, n.Ino)
	}
}

// joinTree establishes the rule for n, an existing inode with a name in dir. It does not
// enforce limits.
func (n *inode) joinTree(tx *fsm.Tx, dir *inode) { n.joinTreeFrom(tx, dir, 0) }

// joinTreeFrom is joinTree with the queuedDir.origin of dir. It returns the depth of dir if it had to visit its ancestors.
func (n *inode) joinTreeFrom(tx *fsm.Tx, dir *inode, origin uint64) (depth int) {
	n.followIntoBin(tx, dir)
	tree := dir.quota.tree
	if n.quota.tree == tree {
		return 0
	}
	if q, ok := n.ownTree(tx); ok {
		if old := q.parent; old != tree && !q.encloses(tx, tree) {
			q.parent = tree
			storeQuota(tx, &q)
			quotaChanges(nil).addTrees(tx, old, q.Used, -1).addTrees(tx, tree, q.Used, 1).store(tx, false)
			moveTreeRef(tx, old, tree)
		}
		return 0
	}
	if n.quota.linked = n.Type != cluster.TypeDirectory && n.Nlink > 1; n.quota.linked {
		// The file only moves inwards, or along with a moved tree. The count may have passed its
		// other names, so it must not take a tree from dir that is out of date.
		root := loadTree(tx, n.quota.tree).Dir
		switch depth = ancestors(tx, dir); {
		case depth <= maxAncestors && (root == 0 || n.quota.tree == origin || within(tx, dir, root)):
			tree = dir.finalTree(tx)
		case root != 0: // in too deep a directory, only a file without a tree moves
			tree = n.quota.tree
		}
	}
	n.moveToTree(tx, tree, false)
	return depth
}

// encloses reports whether a tree is inside q. A directory outside q can be in such a tree while
// it is queued after an UndoRemoval or a MoveTree; the count then comes back to q's root.
func (q *Quota) encloses(r fsm.Reader, tree uint64) bool {
	for tree != 0 && tree != q.ID {
		tree = loadTree(r, tree).parent
	}
	return tree != 0
}

// childLimits returns the limits for n as a new entry of dir.
func (n *inode) childLimits(r fsm.Reader, dir *inode) (Limits, bool) {
	if n.Type != cluster.TypeDirectory {
		return Limits{}, false
	}
	q, _ := dir.ownTree(r)
	return q.EachChild, q.EachChild != Limits{}
}

// joinAsChild puts n, which has come from another directory, into the tree of dir. A directory
// without a quota gets the each-child quota of dir.
func (n *inode) joinAsChild(tx *fsm.Tx, dir *inode) {
	n.joinTree(tx, dir)
	if limits, ok := n.childLimits(tx, dir); ok {
		if _, own := n.ownTree(tx); !own {
			n.moveToTree(tx, createQuotaTree(tx, n, limits), false)
		}
	}
}

// inheritQuota prepares n, a new and empty inode in dir, for its first storeInode.
func (n *inode) inheritQuota(tx *fsm.Tx, dir *inode) {
	n.quota.tree = dir.quota.tree
	if limits, ok := n.childLimits(tx, dir); ok {
		n.quota.tree = createQuotaTree(tx, n, limits)
	}
}

// linkQuota accounts for a new hard link to n in dir, which Nlink already includes.
func (n *inode) linkQuota(tx *fsm.Tx, dir *inode) {
	n.quota.binned = 0 // an undo would not uncount a name below a directory
	if n.quota.tree != dir.quota.tree && n.countedTree(tx) != dir.countedTree(tx) {
		tx.Refuse(cluster.EXDEV)
		return
	}
	n.joinTree(tx, dir)
}

// renameQuota accounts for a rename of n. Only a file with one name can change trees:
// the usage of a directory is not known, nor are a file's other names.
func (n *inode) renameQuota(tx *fsm.Tx, from, to *inode) {
	switch {
	case from == to:
		n.joinTree(tx, to)
	case loadQuotaState(tx).queued > 0 && tooDeep(tx, from, to):
		tx.Refuse(cluster.EXDEV)
	case from.finalTree(tx) == to.finalTree(tx):
		n.joinAsChild(tx, to)
	case n.Type == cluster.TypeDirectory || n.Nlink > 1:
		tx.Refuse(cluster.EXDEV)
	default:
		n.followIntoBin(tx, to)
		n.moveToTree(tx, to.quota.tree, true)
	}
}
