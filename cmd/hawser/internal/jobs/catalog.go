package jobs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// catalogTimeout bounds one query to another node.
const catalogTimeout = 5 * time.Second

// catalog implements scrub.Catalog. On a data-only node it queries another node.
type catalog struct{ *Scrubs }

// A catalogQuery asks what a store should hold.
type catalogQuery struct {
	Store cluster.StoreID `json:"store"`
	Key   cluster.BlobKey `json:"key"`
	// Limit asks for that many copies after Key; 0 asks for Key itself.
	Limit int  `json:"limit,omitempty"`
	Fresh bool `json:"fresh,omitempty"` // answer as of a read index
}

type catalogReply struct {
	Wants []scrub.Want `json:"wants,omitempty"`
	// Source and CRC describe the whole blob if the query was for one shard.
	Source *placement.Coded `json:"source,omitempty"`
	CRC    uint32           `json:"crc,omitempty"`
}

// Groups implements scrub.Catalog.
func (c catalog) Groups() (ids []cluster.GroupID) {
	m := c.cfg.Member
	if !m.Metadata().Remote() {
		for _, v := range m.Volumes() {
			ids = append(ids, v.Info.ID)
		}
	} else if r, err := m.Registry(); err == nil {
		for _, v := range r.Kept() {
			ids = append(ids, v.ID)
		}
	}
	return ids
}

// List implements scrub.Catalog.
func (c catalog) List(ctx context.Context, store cluster.StoreID, after cluster.BlobKey, n int) ([]scrub.Want, error) {
	a, err := c.query(ctx, catalogQuery{Store: store, Key: after, Limit: n})
	return a.Wants, err
}

// Lookup implements scrub.Catalog.
func (c catalog) Lookup(ctx context.Context, store cluster.StoreID, key cluster.BlobKey, fresh bool) (scrub.Want, bool, error) {
	a, err := c.query(ctx, catalogQuery{Store: store, Key: key, Fresh: fresh})
	if err != nil || len(a.Wants) == 0 {
		return scrub.Want{}, false, err
	}
	return a.Wants[0], true, nil
}

func (c catalog) query(ctx context.Context, q catalogQuery) (a catalogReply, err error) {
	metadata := c.cfg.Member.Metadata()
	if !metadata.Remote() {
		return c.answer(ctx, q)
	}
	err = metadata.Try(ctx, func(addr string) error {
		reply, err := c.Call(ctx, addr, ScrubRequest{Op: scrubCatalog, Query: q}, catalogTimeout)
		a = reply.Catalog
		return err
	})
	return a, err
}

// answer executes a query on the local replica.
func (c catalog) answer(ctx context.Context, q catalogQuery) (a catalogReply, err error) {
	if q.Limit < 0 || q.Limit > maxScrubKeys {
		return a, cluster.EINVAL
	}
	v, err := c.cfg.Member.Volume(q.Key.Group)
	if err != nil {
		return a, c.checkGone(ctx, q.Key.Group)
	}
	// A replica that is still being filled would list too little.
	if _, filling := v.Group.CatchingUp(); q.Fresh || filling {
		if err := v.Sync(ctx); err != nil {
			return a, err
		}
	}
	if q.Limit > 0 {
		a.Wants = adapter.Wanted(v.View(), q.Key.Group, q.Store, q.Key, q.Limit)
	} else if w, ok := adapter.WantKey(v.View(), q.Store, q.Key); ok {
		a.Wants = []scrub.Want{w}
		if source, crc, ok := adapter.ShardSource(v.View(), w); ok {
			a.Source, a.CRC = &source, crc
		}
	}
	return a, nil
}

// checkGone returns nil if a volume that is not open is purged or does not exist.
func (c catalog) checkGone(ctx context.Context, id cluster.VolumeID) error {
	r, err := c.cfg.Member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	if _, exists := r.Volume(id); exists && !c.cfg.Member.Purged(id) {
		return cluster.EAGAIN.Errorf("volume %d is not open on node %s", id, c.cfg.Member.Self())
	}
	return nil
}
