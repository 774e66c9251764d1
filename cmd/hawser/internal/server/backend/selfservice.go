package backend

import (
	"context"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// WarmAs loads the files below root that a user can read into the caches, without a pin. The loads take that user's
// turns in the queues of the disks. With warm.ErrLimit, and after ctx has ended, the results say what is loaded.
// An epoch is warmed only on this node.
func (b *Backend) WarmAs(ctx context.Context, v *member.Volume, root cluster.Attr, user warm.User) ([]api.WarmResult, error) {
	q := warm.Request{Op: warm.Load, User: &user.Cred.UID}
	var nodes []string
	if user.EpochBytes > 0 {
		q.Epoch = root.Ino
		nodes = []string{string(b.caches.member.Self())}
	}
	run, err := b.caches.newCacheRun(nodes)
	if err != nil {
		return nil, err
	}
	return b.caches.walk(ctx, run, treeVersion{volume: v, root: root}, q, &user, func(api.WarmResult) {})
}

// AnnounceEpoch tells the other front-ends that a user reads a sealed directory through this node.
func (b *Backend) AnnounceEpoch(ctx context.Context, dir vfs.File, uid uint32) error {
	_, err := b.caches.askAll(ctx, warm.Request{Op: warm.Announce, Volume: dir.Volume, User: &uid, Epoch: dir.Ino})
	return err
}

// framesFor returns the size of a user's next batch, up to most. The batch takes about a second of the
// user's bandwidth, and fits into each node's budget even if that node gets all of it.
func (run *cacheRun) framesFor(user *warm.User, most int) int {
	bytes := max(user.Bandwidth(), blobcache.Frame)
	for _, r := range run.results {
		if r.Error == "" {
			budget := r.UserBudget(user)
			bytes = min(bytes, budget-min(budget, r.Share.Here))
		}
	}
	return int(min(bytes/blobcache.Frame, uint64(most)))
}

// covered returns the bytes of the frames that the run has loaded. A frame counts once, however many nodes have it.
func (run *cacheRun) covered() (bytes uint64) {
	for _, r := range run.results {
		bytes = max(bytes, r.Share.Here+r.Share.Elsewhere)
	}
	return bytes
}

// CancelWarmUps ends the warm-ups that users have started at or below a path, on all nodes.
func (svc *cacheService) CancelWarmUps(ctx context.Context, req api.CancelWarmRequest) (monitor.Jobs, error) {
	name := path.Clean("/" + req.Exact())
	if name != "/" {
		if _, _, err := Lookup(ctx, svc.member, name); err != nil {
			return monitor.Jobs{}, err
		}
	}
	return svc.monitor.CancelWarmUps(ctx, name, req.UID), nil
}
