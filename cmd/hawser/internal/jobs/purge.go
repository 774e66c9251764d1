package jobs

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// purger deletes the blobs of purged volumes from the local stores. Each node works from
// its own registry replica, so a node that was down catches up without coordination.
type purger struct {
	member *member.Node
	server *blob.Server
	log    *slog.Logger
	// clean records when a store was first found to have no blobs of a volume.
	clean map[leftover]time.Time
}

type leftover struct {
	store  cluster.StoreID
	volume cluster.VolumeID
}

const (
	purgeEvery = 5 * time.Second
	// purgeAgain is how long a clean store is still rechecked, for puts that were in flight at
	// the purge. Later puts are refused.
	purgeAgain = 2 * time.Minute
	purgeBatch = 1000 // blobs
)

// Purge deletes the blobs of purged volumes from the stores of s until ctx ends.
func (j *Jobs) Purge(ctx context.Context, s *blob.Server) {
	p := &purger{member: j.cfg.Member, server: s, log: j.cfg.Logger, clean: map[leftover]time.Time{}}
	changed := wait.NewSignal()
	defer p.member.OnVolumeRecord(func(cluster.VolumeID) { changed.Notify() })()
	j.cfg.Runner.Run(ctx, runner.Job{Name: "purge", Every: purgeEvery, Immediate: true, Wake: changed, Step: p.pass})
}

// pass examines every store once.
func (p *purger) pass(ctx context.Context) (failure error) {
	r, err := p.member.Registry()
	if err != nil {
		return nil // this node is not a member yet
	}
	for _, v := range r.Volumes() {
		if v.State != registry.VolumePurged {
			continue
		}
		for _, id := range p.server.Stores() {
			k := leftover{id, v.ID}
			if at, ok := p.clean[k]; ok && time.Since(at) > purgeAgain {
				continue
			}
			n, err := p.purge(ctx, k)
			switch {
			case err != nil:
				failure = fmt.Errorf("volume %s, disk %d: %w", v.Name, id, err)
			case n > 0:
				p.log.Info("deleted the blobs of a purged volume", "volume", v.Name, "id", uint32(v.ID), "store", uint32(id), "blobs", n)
			}
			if _, ok := p.clean[k]; err == nil && (n > 0 || !ok) {
				p.clean[k] = time.Now()
			}
		}
	}
	return failure
}

// purge deletes all of a volume's blobs from a store, and returns their number.
func (p *purger) purge(ctx context.Context, k leftover) (n int, err error) {
	st, ok := p.server.Local(k.store)
	if !ok {
		return 0, nil
	}
	for ctx.Err() == nil {
		infos, err := st.List(k.volume, cluster.BlobKey{Group: k.volume}, purgeBatch)
		if err != nil || len(infos) == 0 {
			return n, err
		}
		keys := make([]cluster.BlobKey, len(infos))
		for i := range infos {
			keys[i] = infos[i].Key
		}
		if err := st.Delete(ctx, keys); err != nil {
			return n, err
		}
		n += len(keys)
	}
	return n, ctx.Err()
}
