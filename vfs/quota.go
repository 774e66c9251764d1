package vfs

import (
	"context"
	"math"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// A Quota holds the limits and the usage of a user or group.
type Quota = volume.Quota

// QuotaFS is the part of FS for the quotas of users and groups.
//
// Changing a user's soft limit restarts that user's grace period. Changing the default's soft limit or --grace
// restarts all periods.
type QuotaFS interface {
	// OwnerQuota returns the quota of a user, or of a group, in f's volume. Set is false
	// if there is none. It checks no permissions.
	OwnerQuota(r *Request, f File, id uint32, group bool) (Quota, error)
	// HomeQuota returns the quota of a tree that a user other than root owns, and whose parent has an each-child
	// quota. It prefers a tree at or below dir, a path in root's volume, and then dir's own quota if the user may
	// write in dir, with the groups of r. Set is false if there is none, and can be for a tree that the user has
	// only just received.
	HomeQuota(r *Request, root File, dir string, uid uint32) (Quota, error)
}

// OwnerQuota implements QuotaFS.
func (s *System) OwnerQuota(r *Request, f File, id uint32, group bool) (Quota, error) {
	m, err := s.mount(f)
	if err == nil {
		err = m.replica.strict(r)
	}
	if err != nil {
		return Quota{}, err
	}
	target := volume.QuotaTarget{Kind: volume.QuotaUser, ID: uint64(id)}
	if group {
		target.Kind = volume.QuotaGroup
	}
	return m.View.Quota(target).At(s.cfg.Now()), nil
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
func (rep *replica) headroom(ino Ino) (bytes uint64, tightest volume.QuotaKey) {
	bytes = math.MaxUint64
	for _, q := range rep.View.QuotasOf(ino) {
		q = q.At(rep.cfg.Now())
		if left := q.Headroom().Bytes; left < bytes {
			bytes, tightest = left, q.QuotaKey
		}
	}
	return bytes, tightest
}

// A quotaWorker does a volume's background work for quotas while this node leads it.
//
// A file that had hard links in several trees before they got their quotas is charged to only one of those trees.
// An undo of a removal into another quota tree, and a restore below an --each-child quota, can exceed the quota.
// The option --existing gives no quota to a subdirectory that is a junction.
type quotaWorker struct {
	*env
	proposer *proposer
	quotaLog *quotaLog

	wake     wait.Signal // there are directories to count
	warned   wait.Signal // overSoft has a quota
	overSoft chan Quota
	logRate  *rate.Limiter
}

const (
	// resumeCountEvery bounds how long a count pauses after a change of leader.
	resumeCountEvery = 3 * time.Second
	softLimitBurst   = 16 // warnings; then one per second
)

// counting reports whether any directory remains to be counted.
func (w *quotaWorker) counting() bool { return w.View.Uncounted() > 0 }

// warn schedules a warning about a soft limit. It does not block.
func (w *quotaWorker) warn(q Quota) {
	select {
	case w.overSoft <- q:
		w.warned.Notify()
	default:
	}
}

// logWarnings logs the pending warnings.
func (w *quotaWorker) logWarnings() {
	for range len(w.overSoft) {
		if q := <-w.overSoft; w.Group.IsLeader() && w.logRate.Allow() {
			w.quotaLog.logger(q).Warn("soft quota limit exceeded", event.Quota.Attr(), "bytes", q.Used.Bytes, "files", q.Used.Inodes, "soft_bytes", q.Soft.Bytes, "soft_files", q.Soft.Inodes)
		}
	}
}

// job counts while there is something to count and this node leads the group.
func (w *quotaWorker) job() runner.Job {
	return runner.Job{
		Name: "quota count", Every: resumeCountEvery, Wake: w.wake, Step: w.count,
		Leads: func() bool { return w.Group.IsLeader() && w.counting() },
		Recheck: func() time.Duration {
			if w.counting() {
				return resumeCountEvery
			}
			return runner.Never
		},
	}
}

// count takes one step of counting, and makes the next one due.
func (w *quotaWorker) count(ctx context.Context) error {
	_, err := w.proposer.propose(jobRequest(ctx), volume.CountQuotas{})
	if err == nil {
		w.wake.Notify()
	}
	return jobError(err)
}
