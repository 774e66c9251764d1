package volume

import "github.com/hawserfs/hawser/cluster"

// QuotasNestBeyond reports whether setting the quota t would put a file into more than limit
// trees, including one that an each-child quota would create. It reads all quotas, so it is for
// the proposer of a SetQuota and not for the command.
func (v View) QuotasNestBeyond(t QuotaTarget, limit int) bool {
	dir, _ := t.dir(v.Reader)
	own, exists := dir.ownTree(v.Reader)
	if exists && (t.Kind != QuotaEachChild || own.EachChild != Limits{}) {
		return false // only limits change
	}
	trees := map[uint64]Quota{}
	above, nesting := v.ancestors(dir.Ino), 1
	if t.Kind == QuotaEachChild {
		nesting++
	}
	v.Quotas(func(q *Quota) {
		if q.Kind != QuotaTree {
			return
		}
		if trees[q.ID] = *q; q.Dir != dir.Ino && above[q.Dir] {
			nesting++
		}
	})
	if nesting > limit || exists {
		return nesting > limit
	}
	// The new tree also adds a level to each tree below it.
	for _, inner := range trees {
		if inner.Dir != 0 && inner.nesting(trees) >= limit && v.ancestors(inner.Dir)[dir.Ino] {
			return true
		}
	}
	return false
}

// MoveNestsBeyond reports whether moving the tree at top into dir would put a file into more than limit
// quota trees. Like QuotasNestBeyond, it is for the proposer.
func (v View) MoveNestsBeyond(top, dir cluster.Ino, limit int) bool {
	trees := map[uint64]Quota{}
	v.Quotas(func(q *Quota) {
		if q.Kind == QuotaTree {
			trees[q.ID] = *q
		}
	})
	to, _ := loadInode(v.Reader, dir)
	around := trees[to.finalTree(v.Reader)].nesting(trees)
	moved, _ := loadInode(v.Reader, top)
	left := trees[moved.quota.tree]
	if left.Dir == top {
		left = trees[left.parent]
	}
	left.EachChild = Limits{}
	gain := around - left.nesting(trees)
	for _, inner := range trees {
		if gain > 0 && inner.nesting(trees)+gain > limit && v.ancestors(inner.Dir)[top] {
			return true
		}
	}
	return false
}

// nesting returns how many trees a new subdirectory of q's root is in.
func (q Quota) nesting(trees map[uint64]Quota) (n int) {
	if q.EachChild != (Limits{}) {
		n++
	}
	for ; q.ID != 0; q = trees[q.parent] {
		if q.Dir != 0 {
			n++
		}
	}
	return n
}
