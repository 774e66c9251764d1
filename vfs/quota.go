package vfs

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// A Quota holds the limits and the usage of a user or group.
type Quota = volume.Quota

// A QuotaFS is an FS with quotas for users and groups.
type QuotaFS interface {
	// OwnerQuota returns the quota of a user, or of a group, in f's volume. Set is false
	// if there is none. It checks no permissions.
	OwnerQuota(r *Request, f File, id uint32, group bool) (Quota, error)
}

// OwnerQuota implements QuotaFS.
func (s *System) OwnerQuota(r *Request, f File, id uint32, group bool) (Quota, error) {
	m, err := s.mount(f)
	if err == nil {
		err = m.strict(r)
	}
	if err != nil {
		return Quota{}, err
	}
	target := volume.QuotaTarget{Kind: volume.QuotaUser, ID: uint64(id)}
	if group {
		target.Kind = volume.QuotaGroup
	}
	return m.View.Quota(target), nil
}

// limitTo makes st show the innermost hard limits of a file's trees. What is available
// also respects the outer trees and the disks.
func (st *Statfs) limitTo(quotas []Quota) {
	soft := uint64(math.MaxUint64)
	for i := len(quotas) - 1; i >= 0; i-- {
		q := &quotas[i]
		if q.Kind != volume.QuotaTree {
			continue
		}
		left := q.Headroom()
		if q.Hard.Bytes != 0 {
			if st.TotalBytes == 0 || left.Bytes < st.AvailBytes { // 0: the capacity is unknown
				st.AvailBytes = left.Bytes
			}
			st.TotalBytes, st.FreeBytes, st.UsedBytes = q.Hard.Bytes, left.Bytes, q.Used.Bytes
		}
		if q.Hard.Inodes != 0 {
			st.TotalFiles, st.FreeFiles, st.AvailFiles = q.Hard.Inodes, left.Inodes, min(st.AvailFiles, left.Inodes)
		}
		if q.Soft.Bytes != 0 {
			soft = min(soft, q.Soft.Bytes-min(q.Soft.Bytes, q.Used.Bytes))
		}
	}
	st.OverSoftBytes = st.AvailBytes - min(st.AvailBytes, soft)
}

// headroom returns by how many bytes a file may grow, and the quota that limits it. The
// key is zero if none does.
func (m *mount) headroom(ino Ino) (bytes uint64, tightest volume.QuotaKey) {
	bytes = math.MaxUint64
	for _, q := range m.View.QuotasOf(ino) {
		if left := q.Headroom().Bytes; left < bytes {
			bytes, tightest = left, q.QuotaKey
		}
	}
	return bytes, tightest
}

// A quotaWorker does a volume's background work for quotas while this node leads it.
type quotaWorker struct {
	m        *mount
	wake     wait.Signal
	overSoft chan Quota
	logRate  *rate.Limiter
	refusals *rate.Sometimes
}

const (
	// resumeCountEvery bounds how long a count pauses after a change of leader.
	resumeCountEvery = 3 * time.Second
	softLimitBurst   = 16 // warnings; then one per second
)

func newQuotaWorker(m *mount) quotaWorker {
	return quotaWorker{m, wait.NewSignal(), make(chan Quota, softLimitBurst), rate.NewLimiter(1, softLimitBurst), &rate.Sometimes{Interval: time.Minute}}
}

// counting reports whether any directory remains to be counted.
func (w *quotaWorker) counting() bool { return w.m.View.Uncounted() > 0 }

// warn schedules a warning about a soft limit. It does not block.
func (w *quotaWorker) warn(q Quota) {
	select {
	case w.overSoft <- q:
		w.wake.Notify()
	default:
	}
}

// refused reports that a request for an inode, which may be 0, has hit a hard limit.
func (w *quotaWorker) refused(r *Request, ino Ino) {
	w.refusals.Do(func() {
		view := w.m.View
		candidates := append(view.QuotasOf(ino),
			view.Quota(volume.QuotaTarget{Kind: volume.QuotaUser, ID: uint64(r.cred.UID)}),
			view.Quota(volume.QuotaTarget{Kind: volume.QuotaGroup, ID: uint64(r.cred.GID)}))
		log := w.m.sys.cfg.Logger.With("volume", w.m.Name)
		if q := slices.MaxFunc(candidates, func(a, b Quota) int { return cmp.Compare(fullness(a), fullness(b)) }); q.Hard != (volume.Usage{}) {
			log = w.logger(q).With("bytes", q.Used.Bytes, "files", q.Used.Inodes, "hard_bytes", q.Hard.Bytes, "hard_files", q.Hard.Inodes)
		}
		log.Warn("hard quota limit reached; see `hawser quota list`", event.Quota.Attr(), "uid", r.cred.UID)
	})
}

// fullness returns the largest share that a quota has used of a hard limit, or -1 if it has none.
func fullness(q Quota) float64 {
	share := -1.0
	if q.Hard.Bytes != 0 {
		share = float64(q.Used.Bytes) / float64(q.Hard.Bytes)
	}
	if q.Hard.Inodes != 0 {
		share = max(share, float64(q.Used.Inodes)/float64(q.Hard.Inodes))
	}
	return share
}

// chargedInode returns the inode whose quotas a command is charged to, or 0.
func chargedInode(b fsm.Body) Ino {
	switch c := b.(type) {
	case volume.Create:
		return c.Dir
	case volume.Link:
		return c.Dir
	case volume.Rename:
		return c.ToDir
	case volume.Clone:
		return c.Dst
	case volume.CommitExtents:
		return c.Ino
	case volume.Punch:
		return c.Ino
	case volume.SetAttr:
		return c.Ino
	}
	return 0
}

// logger returns a logger that names a quota.
func (w *quotaWorker) logger(q Quota) *slog.Logger {
	m := w.m
	log := m.sys.cfg.Logger.With("volume", m.Name)
	if q.Kind == volume.QuotaTree {
		return log.With("path", "/"+m.Name+m.View.DirPaths([]Ino{q.Dir})[q.Dir])
	}
	return log.With(q.Kind.String(), q.ID)
}

// run logs the pending warnings and takes one step of counting.
func (w *quotaWorker) run() {
	m := w.m
	for range len(w.overSoft) {
		if q := <-w.overSoft; m.Group.IsLeader() && w.logRate.Allow() {
			w.logger(q).Warn("soft quota limit exceeded", event.Quota.Attr(), "bytes", q.Used.Bytes, "files", q.Used.Inodes, "soft_bytes", q.Soft.Bytes, "soft_files", q.Soft.Inodes)
		}
	}
	if !w.counting() || !m.Group.IsLeader() {
		return
	}
	if _, err := m.propose(NewRequest(m.base, Cred{}), volume.CountQuotas{}); err == nil {
		w.wake.Notify()
	} else if m.base.Err() == nil {
		m.sys.cfg.Logger.Warn("failed to count quota usage; will retry", "volume", m.Name, "err", err)
	}
}
