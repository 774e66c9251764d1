package vfs

import (
	"cmp"
	"log/slog"
	"slices"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
)

// A quotaLog names quotas in log messages, and reports the requests that they refuse.
type quotaLog struct {
	*env
	refusals rate.Sometimes
}

// refused reports that a request for an inode, which may be 0, has hit an enforced limit.
func (w *quotaLog) refused(r *Request, ino Ino) {
	w.refusals.Do(func() {
		view := w.View
		candidates := append(view.QuotasOf(ino),
			view.Quota(volume.QuotaTarget{Kind: volume.QuotaUser, ID: uint64(r.cred.UID)}),
			view.Quota(volume.QuotaTarget{Kind: volume.QuotaGroup, ID: uint64(r.cred.GID)}))
		for i, q := range candidates {
			candidates[i] = q.At(w.cfg.Now())
		}
		q := slices.MaxFunc(candidates, func(a, b Quota) int { return cmp.Compare(fullness(a), fullness(b)) })
		log := w.cfg.Logger.With("volume", w.Name)
		beforeGrace := q.At(0)
		hard := beforeGrace.Enforced()
		if q.Enforced() != (volume.Usage{}) {
			log = w.logger(q).With("bytes", q.Used.Bytes, "files", q.Used.Inodes, "hard_bytes", hard.Bytes, "hard_files", hard.Inodes)
		}
		if q.Enforced() != hard {
			log.Warn("soft quota limit exceeded for longer than the grace period; see `hawser quota list`",
				event.Quota.Attr(), "soft_bytes", q.Soft.Bytes, "soft_files", q.Soft.Inodes, "uid", r.cred.UID)
			return
		}
		log.Warn("hard quota limit reached; see `hawser quota list`", event.Quota.Attr(), "uid", r.cred.UID)
	})
}

// logger returns a logger that names a quota.
func (w *quotaLog) logger(q Quota) *slog.Logger {
	log := w.cfg.Logger.With("volume", w.Name)
	if q.Kind == volume.QuotaTree {
		return log.With("path", "/"+w.Name+w.View.DirPaths([]Ino{q.Dir})[q.Dir])
	}
	return log.With(q.Kind.String(), q.ID)
}

// fullness returns the largest share that a quota has used of an enforced limit, or -1 if it has none.
func fullness(q Quota) float64 {
	share, limits := -1.0, q.Enforced()
	if limits.Bytes != 0 {
		share = float64(q.Used.Bytes) / float64(limits.Bytes)
	}
	if limits.Inodes != 0 {
		share = max(share, float64(q.Used.Inodes)/float64(limits.Inodes))
	}
	return share
}
