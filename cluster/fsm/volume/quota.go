package volume

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A QuotaKind says what a quota applies to. The numbers are stored.
type QuotaKind uint8

// The kinds of quotas.
const (
	QuotaTree QuotaKind = iota + 1
	QuotaUser
	QuotaGroup
	QuotaEachChild // in commands only: selects Quota.EachChild of a tree
)

// String returns "tree", "user", "group" or "each-child".
func (k QuotaKind) String() string {
	return map[QuotaKind]string{QuotaTree: "tree", QuotaUser: "user", QuotaGroup: "group", QuotaEachChild: "each-child"}[k]
}

// A QuotaKey identifies a quota in a volume.
type QuotaKey struct {
	Kind QuotaKind
	ID   uint64 // a user or group id, or a tree's serial number, which is never reused
}

// Limits bound a Usage. A zero field means no limit.
type Limits struct{ Hard, Soft Usage }

// A Quota holds the usage and the limits of a tree, user or group. Users and groups are
// charged for the inodes in all trees, so their limits need a tree at the volume's root.
type Quota struct {
	QuotaKey
	Limits
	Used Usage // of a tree: includes its root and nested trees
	// Set is false if the record only supports other quotas.
	Set bool
	// Inherited means that a user or group has the limits of the DefaultQuota. GraceEnds says when
	// the soft limits that it exceeds begin to be enforced. Neither is stored.
	Inherited bool
	GraceEnds GraceTimes

	// Dir is the root of a tree. It is 0 once the tree was removed; the record then
	// passes charges to its parent until nothing refers to it.
	Dir       cluster.Ino
	EachChild Limits // if not zero, each new subdirectory of Dir gets a quota with these

	parent uint64 // the enclosing tree, or 0
	refs   uint64 // inodes and trees that refer to this tree
	walked bool   // Dir was not empty when the tree was created

	crossed GraceTimes   // when the usage rose above the soft limits; see quotagrace.go
	now     cluster.Time // see At; not stored

	impliedFiles uint64 // see implyFiles; not stored
}

// Headroom returns what can be added before an enforced limit; math.MaxUint64 without one.
func (q *Quota) Headroom() Usage {
	left := func(limit, used uint64) uint64 {
		if limit == 0 {
			return math.MaxUint64
		}
		return limit - min(limit, used)
	}
	limits := q.Enforced()
	return Usage{Bytes: left(limits.Bytes, q.Used.Bytes), Inodes: left(limits.Inodes, q.Used.Inodes)}
}

// Full reports whether the usage has reached an enforced limit.
func (q *Quota) Full() bool {
	h := q.Headroom()
	return h.Bytes == 0 || h.Inodes == 0
}

// OverSoft reports whether the usage exceeds a soft limit.
func (q *Quota) OverSoft() bool { return q.Used.grewPast(Usage{}, q.Soft) }

// grewPast reports whether a field of u exceeds both its previous value and its limit.
func (u Usage) grewPast(previous, limit Usage) bool {
	return limit.Bytes != 0 && u.Bytes > max(previous.Bytes, limit.Bytes) ||
		limit.Inodes != 0 && u.Inodes > max(previous.Inodes, limit.Inodes)
}

// EventSoftLimit reports that a quota's usage has risen above a soft limit.
type EventSoftLimit struct{ Quota Quota }

// A QuotaTarget selects a quota in a command.
type QuotaTarget struct {
	Kind QuotaKind
	ID   uint64 // a user id, a group id, or the inode number of a directory
}

// SetQuota creates a quota or replaces its limits, which may be below the usage.
// CountQuotas then counts the existing files.
type SetQuota struct {
	Target QuotaTarget
	Limits Limits
}

// RemoveQuota removes a quota, if it exists.
type RemoveQuota struct{ Target QuotaTarget }

func (t QuotaTarget) isOwner() bool { return t.Kind == QuotaUser || t.Kind == QuotaGroup }

// dir returns the root of the tree that counts for t.
func (t QuotaTarget) dir(r fsm.Reader) (inode, cluster.Errno) {
	ino := cluster.Ino(t.ID)
	if t.isOwner() {
		ino = cluster.RootIno
	}
	n, ok := loadInode(r, ino)
	switch {
	case t.Kind < QuotaTree || t.Kind > QuotaEachChild || t.isOwner() && t.ID > math.MaxUint32:
		return n, cluster.EINVAL
	case !ok:
		return n, cluster.ESTALE
	case n.Type != cluster.TypeDirectory:
		return n, cluster.ENOTDIR
	}
	return n, cluster.OK
}

func applySetQuota(tx *fsm.Tx, _ *fsm.Envelope, c *SetQuota, dst []byte) ([]byte, cluster.Errno) {
	return dst, configureQuota(tx, c.Target, c.Limits, true)
}

func applyRemoveQuota(tx *fsm.Tx, _ *fsm.Envelope, c *RemoveQuota, dst []byte) ([]byte, cluster.Errno) {
	return dst, configureQuota(tx, c.Target, Limits{}, false)
}

func configureQuota(tx *fsm.Tx, t QuotaTarget, limits Limits, set bool) cluster.Errno {
	return changeQuotaTree(tx, t, set, func(tree *Quota) {
		switch t.Kind {
		case QuotaTree:
			tree.Limits, tree.Set = limits, set
		case QuotaEachChild:
			tree.EachChild = limits
		default:
			configureOwner(tx, QuotaKey(t), limits, set)
		}
	})
}

// configureOwner sets or removes the own quota of a user or group.
func configureOwner(tx *fsm.Tx, key QuotaKey, limits Limits, set bool) {
	q, d := loadQuota(tx, key), loadDefault(tx, key.Kind)
	countOwnerQuota(tx, q.Set, set)
	oldSoft := q.inherit(d).Soft
	q.Limits, q.Set = limits, set
	if q.inherit(d).Soft != oldSoft {
		q.noteCrossings(d, Usage{}, tx.Time()) // the grace periods begin again
	}
	storeQuota(tx, &q)
}

// countOwnerQuota keeps quotaState.owners up to date when a quota or a default is set or removed.
func countOwnerQuota(tx *fsm.Tx, existed, exists bool) {
	state := loadQuotaState(tx)
	if existed {
		state.owners--
	}
	if exists {
		state.owners++
	}
	state.store(tx)
}

// changeQuotaTree calls change with the tree that counts for t. If there is none, it creates one or
// does nothing. Afterwards it removes the tree if no quota needs it.
func changeQuotaTree(tx *fsm.Tx, t QuotaTarget, create bool, change func(tree *Quota)) cluster.Errno {
	refuseOnMirror(tx)
	dir, errno := t.dir(tx)
	if errno != cluster.OK {
		return errno
	}
	if _, ok := dir.ownTree(tx); !ok {
		if !create {
			return cluster.OK
		}
		dir.moveToTree(tx, createQuotaTree(tx, &dir, Limits{}), false)
	}
	tree := loadTree(tx, dir.quota.tree)
	change(&tree)
	if tree.Set || tree.EachChild != (Limits{}) || dir.Ino == cluster.RootIno && loadQuotaState(tx).owners > 0 {
		storeQuota(tx, &tree)
		return cluster.OK
	}
	tree.retire(tx)
	dir.moveToTree(tx, tree.parent, false)
	return cluster.OK
}

// createQuotaTree creates a tree inside the one that dir is in. The caller moves dir to it.
func createQuotaTree(tx *fsm.Tx, dir *inode, limits Limits) uint64 {
	state := loadQuotaState(tx)
	state.lastTree++
	state.store(tx)
	storeQuota(tx, &Quota{
		QuotaKey: QuotaKey{QuotaTree, state.lastTree}, Limits: limits, Set: limits != Limits{},
		Dir: dir.Ino, parent: dir.quota.tree, walked: dir.Entries > 0,
	})
	moveTreeRef(tx, 0, dir.quota.tree)
	return state.lastTree
}

// retire marks a tree as removed.
func (q *Quota) retire(tx *fsm.Tx) {
	q.Dir, q.Set, q.Limits, q.EachChild = 0, false, Limits{}, Limits{}
	storeQuota(tx, q)
}
