package jobs

import (
	"context"
	"log/slog"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/blob"
)

// purger deletes the blobs of purged volumes from the local stores. Each node works from
// its own registry replica, so a node that was down catches up without coordination.
type purger struct {
	member *member.Node
	server *blob.Server
	log    *slog.Logger
	// clean is when a store was found to have nothing of a volume, first.
	clean map[leftover]time.Time
}

type leftover struct {
	store  cluster.StoreID
	volume cluster.VolumeID
}

const (
	purgeEvery = 5 * time.Second
	// purgeAgain is how long it is looked again for puts that were under way when the
	// volume was purged; later ones are refused.
	purgeAgain = 2 * time.Minute
	purgeBatch = 1000 // blobs
)

// Purge deletes the blobs of purged volumes from the stores of s until ctx ends.
func Purge(ctx context.Context, m *member.Node, s *blob.Server, log *slog.Logger) {
	p := &purger{member: m, server: s, log: log, clean: map[leftover]time.Time{}}
	changed := make(chan struct{}, 1)
	defer p.member.OnVolumeRecord(func(cluster.VolumeID) {
		select {
		case changed <- struct{}{}:
		default:
		}
	})()
	for ctx.Err() == nil {
		p.pass(ctx)
		select {
		case <-changed:
		case <-time.After(purgeEvery):
		case <-ctx.Done():
		}
	}
}

// pass looks at every store once.
func (p *purger) pass(ctx context.Context) {
	r, err := p.member.Registry()
	if err != nil {
		return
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
			case err != nil && ctx.Err() == nil:
				p.log.Warn("failed to delete the blobs of a purged volume; will retry", "volume", v.Name, "id", uint32(v.ID), "store", uint32(id), "err", err)
			case n > 0:
				p.log.Info("deleted the blobs of a purged volume", "volume", v.Name, "id", uint32(v.ID), "store", uint32(id), "blobs", n)
			}
			if _, ok := p.clean[k]; err == nil && (n > 0 || !ok) {
				p.clean[k] = time.Now()
			}
		}
	}
}

// purge deletes all that a store has of a volume's group, and returns how many blobs.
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
