package vfs

import (
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	// rescanAfter is how long a homeDirIndex is kept for each quota of its volume. A scan therefore
	// takes a small share of the time at any size: with 50,000 quotas, at most one runs in 50 s.
	rescanAfter = time.Millisecond
	// maxHomeDirs bounds the work for a user who owns many trees. The oldest are kept.
	maxHomeDirs = 16
)

// A homeDirIndex finds home directories: the quota trees that a user owns, and whose parent has an each-child quota.
// No stored record leads from a user to a tree. The index can be out of date, so each answer is checked.
type homeDirIndex struct {
	dirs atomic.Pointer[map[uint32][]Ino] // by owner, oldest first

	mu      sync.Mutex // held during a scan
	scanned cluster.Time
	keep    time.Duration
}

// HomeQuota implements QuotaFS.
func (s *System) HomeQuota(r *Request, root File, dir string, uid uint32) (Quota, error) {
	m, err := s.mount(root)
	if err == nil {
		err = m.replica.strict(r)
	}
	if err != nil || uid == 0 {
		return Quota{}, err
	}
	now, mounted := s.cfg.Now(), m.View.DirAt(path.Clean("/"+dir))
	a, exists := m.View.Inode(mounted)
	home := m.homeDirs.find(m.View, uid, mounted, now)
	own := m.View.Quota(volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(mounted)})
	limitsUser := exists && own.Set && volume.Allowed(&a, &Cred{UID: uid, GID: r.cred.GID, GIDs: r.cred.GIDs}, volume.MayWrite)
	if limitsUser && !(home.Set && liesIn(m.View, home.Dir, mounted)) {
		return own.At(now), nil
	}
	return home.At(now), nil
}

func (x *homeDirIndex) find(v volume.View, uid uint32, mounted Ino, now cluster.Time) Quota {
	q, inMount := x.choose(v, uid, mounted)
	if !q.Set {
		x.mu.Lock()
	} else if inMount || !x.mu.TryLock() { // an answer does not wait for another query's scan
		return q
	}
	defer x.mu.Unlock()
	if time.Duration(now-x.scanned).Abs() >= x.keep { // the clock can go back
		x.scan(v, now)
	}
	q, _ = x.choose(v, uid, mounted)
	return q
}

func (x *homeDirIndex) scan(v volume.View, now cluster.Time) {
	var trees []Ino
	hasHomes, dirs := map[Ino]bool{}, map[uint32][]Ino{}
	x.scanned, x.keep = now, 0
	v.Quotas(func(q *Quota) {
		x.keep += rescanAfter
		if q.Kind == volume.QuotaTree && q.Set {
			trees = append(trees, q.Dir)
		}
		if q.EachChild != (volume.Limits{}) {
			hasHomes[q.Dir] = true
		}
	})
	for _, dir := range trees {
		if a, ok := v.Inode(dir); ok && hasHomes[a.Parent] && len(dirs[a.UID]) < maxHomeDirs {
			dirs[a.UID] = append(dirs[a.UID], dir)
		}
	}
	x.dirs.Store(&dirs)
}

// choose returns the quota of the user's first home that is the mounted directory or lies below it, or else of
// the first of all. It omits the directories that the user does not own now.
func (x *homeDirIndex) choose(v volume.View, uid uint32, mounted Ino) (first Quota, inMount bool) {
	dirs := x.dirs.Load()
	if dirs == nil {
		return first, false
	}
	for _, dir := range (*dirs)[uid] {
		a, exists := v.Inode(dir)
		q := v.Quota(volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(dir)})
		switch {
		case !exists || a.UID != uid || !q.Set || v.Removed(&a):
		case liesIn(v, dir, mounted):
			return q, true
		case !first.Set:
			first = q
		}
	}
	return first, false
}

// liesIn reports whether dir is outer or one of its descendants within maxDepth levels.
func liesIn(v volume.View, dir, outer Ino) bool {
	const maxDepth = 64
	for range maxDepth {
		if dir == outer || dir <= cluster.RootIno {
			break
		}
		a, _ := v.Inode(dir)
		dir = a.Parent
	}
	return dir == outer && dir != 0
}
