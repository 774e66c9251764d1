package volume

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
