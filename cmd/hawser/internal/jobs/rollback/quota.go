package rollback

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// ownQuota returns the quota of which dir is the root. Its Dir is 0 if there is none.
func ownQuota(live volume.View, dir cluster.Ino) volume.Quota {
	if dir == 0 {
		return volume.Quota{}
	}
	return live.Quota(volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(dir)})
}

// quotaTree returns the root of the innermost quota tree that contains dir, or 0.
func quotaTree(live volume.View, dir cluster.Ino) cluster.Ino {
	for a, ok := live.Inode(dir); ok; a, ok = live.Inode(a.Parent) {
		if own := ownQuota(live, a.Ino); own.Dir != 0 || a.Ino == cluster.RootIno {
			return own.Dir
		}
	}
	return 0
}

// A usageChange sums up what a plan adds to each quota, so that a rollback whose result
// cannot fit is refused before it removes anything. The state machine enforces the limits.
type usageChange struct {
	live     volume.View
	now      cluster.Time // for grace periods
	quotas   map[volume.QuotaKey]*quotaChange
	children []*childQuota
}

// A childQuota is one that a directory will get from the each_child limits of its parent.
type childQuota struct {
	path       string
	hard, used volume.Usage
	grows      bool // the rollback creates something in it; what only moves there may exceed the limits
}

func (q *childQuota) add(bytes uint64, created bool) {
	q.used.Bytes += bytes
	q.used.Inodes++
	q.grows = q.grows || created
}

func (q *childQuota) exceeded() bool {
	return q.grows && (q.hard.Bytes != 0 && q.used.Bytes > q.hard.Bytes || q.hard.Inodes != 0 && q.used.Inodes > q.hard.Inodes)
}

type quotaChange struct {
	volume.Quota
	bytes, inodes int64
	// Some step adds bytes, or an inode. The volume refuses such a step while the usage is over the limit.
	addsBytes, addsInodes bool
}

// fits reports whether the volume will accept the steps that change q.
func (q *quotaChange) fits() bool {
	within := func(used uint64, change int64, limit uint64) bool {
		return limit == 0 || uint64(max(int64(used)+change, 0)) <= limit
	}
	limits := q.Enforced()
	return (!q.addsBytes || within(q.Used.Bytes, q.bytes, limits.Bytes)) && (!q.addsInodes || within(q.Used.Inodes, q.inodes, limits.Inodes))
}

// charge returns the bytes that quotas count for a.
func (u usageChange) charge(a *version) uint64 {
	bytes := a.Used
	if u.live.MetadataCounted() {
		a.view.InodesWithMetadata([]cluster.Ino{a.Ino}, func(_ int, _ *cluster.Attr, metadata uint64) { bytes += metadata })
	}
	return bytes
}

// of returns the changes of the quotas of the owners in a, and of the trees that contain the inode at.
func (u usageChange) of(at cluster.Ino, a *cluster.Attr) (changes []*quotaChange) {
	quotas := []volume.Quota{
		u.live.Quota(volume.QuotaTarget{Kind: volume.QuotaUser, ID: uint64(a.UID)}),
		u.live.Quota(volume.QuotaTarget{Kind: volume.QuotaGroup, ID: uint64(a.GID)}),
	}
	for _, q := range u.live.QuotasOf(at) {
		if q.Kind == volume.QuotaTree {
			quotas = append(quotas, q)
		}
	}
	for _, q := range quotas {
		if u.quotas[q.QuotaKey] == nil {
			u.quotas[q.QuotaKey] = &quotaChange{Quota: q.At(u.now)}
		}
		changes = append(changes, u.quotas[q.QuotaKey])
	}
	return changes
}

// replace accounts for the version want of an inode taking the place of have. One of them may be nil. An inode that
// stays keeps its data.
func (u usageChange) replace(at cluster.Ino, have, want *version) {
	var from []*quotaChange
	var before uint64
	if have != nil {
		from, before = u.of(at, &have.Attr), u.charge(have)
	}
	for _, q := range from {
		q.bytes -= int64(before)
		q.inodes--
	}
	if want == nil {
		return
	}
	after, grows := u.charge(want), false
	if have != nil {
		after = after - want.Used + have.Used
		grows = after > before || u.live.MetadataCounted() && len(want.xattrsNotIn(have)) > 0
	}
	for _, q := range u.of(at, &want.Attr) {
		joins := !slices.Contains(from, q)
		q.bytes += int64(after)
		q.inodes++
		q.addsBytes = q.addsBytes || grows || joins && after > 0
		q.addsInodes = q.addsInodes || joins
	}
}

// check returns EDQUOT if the change exceeds an enforced limit.
func (u usageChange) check() error {
	for _, q := range u.children {
		if q.exceeded() {
			return cluster.EDQUOT.Errorf("%q would come back with %s and %d files, which exceeds the each_child quota of its parent: raise it with `hawser quota set`",
				q.path, humanize.IBytes(q.used.Bytes), q.used.Inodes)
		}
	}
	for _, q := range u.quotas {
		if q.fits() {
			continue
		}
		bytes, inodes := uint64(max(q.bytes, 0)), uint64(max(q.inodes, 0))
		owner := fmt.Sprintf("%v %d", q.Kind, q.ID)
		if q.Kind == volume.QuotaTree {
			owner = fmt.Sprintf("the volume's directory %q", "/"+strings.TrimPrefix(u.live.DirPaths([]cluster.Ino{q.Dir})[q.Dir], "/"))
		}
		if bytes == 0 && inodes == 0 {
			return cluster.EDQUOT.Errorf("the rollback must write to the quota of %s, which is exceeded: raise it with `hawser quota set`", owner)
		}
		return cluster.EDQUOT.Errorf("the rollback would add %s and %d files, which exceeds the quota of %s: raise it with `hawser quota set`", humanize.IBytes(bytes), inodes, owner)
	}
	return nil
}
