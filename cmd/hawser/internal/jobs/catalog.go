package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// catalogTimeout bounds one query to another node.
const catalogTimeout = 5 * time.Second

// silentFor is how long a pool that has not answered is not asked again, so that its timeouts
// do not slow every step.
const silentFor = 10 * time.Second

// catalog implements scrub.Catalog. For a volume that this node does not replicate, it queries a
// node of the volume's pool.
type catalog struct{ *Scrubs }

// A catalogQuery asks what a store should hold.
type catalogQuery struct {
	Store cluster.StoreID `json:"store"`
	Key   cluster.BlobKey `json:"key"`
	// Limit asks for that many copies after Key; 0 asks for Key itself.
	Limit int  `json:"limit,omitempty"`
	Fresh bool `json:"fresh,omitempty"` // answer as of a read index
	// Examine says that Key could not be repaired, so that its blob may have no good copy.
	Examine bool `json:"examine,omitempty"`
	// Sum asks for the sum of the keys of Key.Group instead.
	Sum bool `json:"sum,omitempty"`
}

type catalogReply struct {
	Wants []scrub.Want `json:"wants,omitempty"`
	// Source and CRC describe the whole blob if the query was for one shard.
	Source *placement.Coded `json:"source,omitempty"`
	CRC    uint32           `json:"crc,omitempty"`
	// Sum is nil unless the query has asked for it, and it is known.
	Sum *uint64 `json:"sum,omitempty"`
}

// Groups implements scrub.Catalog.
func (c catalog) Groups() (ids []cluster.GroupID) {
	if r, err := c.cfg.Member.Registry(); err == nil {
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

var _ scrub.SummingCatalog = catalog{}

// KeySum implements scrub.SummingCatalog.
func (c catalog) KeySum(ctx context.Context, store cluster.StoreID, g cluster.GroupID) (sum uint64, known bool, err error) {
	a, err := c.query(ctx, catalogQuery{Store: store, Key: cluster.BlobKey{Group: g}, Fresh: true, Sum: true})
	if err != nil || a.Sum == nil {
		return 0, false, err
	}
	return *a.Sum, true, nil
}

// keySum returns catalogReply.Sum.
func keySum(v *member.Volume, store cluster.StoreID) (*uint64, error) {
	state := v.Machine.Snapshot()
	if state == nil {
		return nil, nil
	}
	sum, known := volume.View{Reader: state}.KeySum(store)
	if err := state.Close(); err != nil || !known {
		return nil, err
	}
	return &sum, nil
}

func (c catalog) query(ctx context.Context, q catalogQuery) (a catalogReply, err error) {
	m := c.cfg.Member
	r, err := m.Registry()
	if err != nil {
		return a, err
	}
	v, known := r.Volume(q.Key.Group)
	if v.State == registry.VolumePurged { // its blobs may go before its replica closes
		return a, nil
	}
	if v.Orphaned() {
		return a, fmt.Errorf("%w: it has no replica", scrub.ErrGroupUnavailable)
	}
	if !known || m.Metadata().Replicates(v.ID) {
		return c.answer(ctx, q)
	}
	if !r.Pooled() { // then no other volume's metadata is available either
		return c.ask(ctx, v.Pool, q)
	}
	if until, silent := c.silentPools.Load(v.Pool); !silent || time.Now().After(until.(time.Time)) {
		if a, err = c.ask(ctx, v.Pool, q); err == nil || ctx.Err() != nil {
			return a, err
		}
		c.silentPools.Store(v.Pool, time.Now().Add(silentFor))
	}
	return a, fmt.Errorf("%w: pool %s does not answer", scrub.ErrGroupUnavailable, registry.PoolTitle(v.Pool))
}

func (c catalog) ask(ctx context.Context, pool string, q catalogQuery) (a catalogReply, err error) {
	err = c.cfg.Member.Metadata().TryPool(ctx, pool, func(addr string) error {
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
	if q.Examine {
		c.examine(ctx, v, q.Key.Blob)
	}
	if q.Sum {
		a.Sum, err = keySum(v, q.Store)
	} else if q.Limit > 0 {
		a.Wants, err = adapter.WantedNow(v.Machine, q.Key.Group, q.Store, q.Key, q.Limit)
	} else if w, ok := adapter.WantKey(v.View(), q.Store, q.Key); ok {
		a.Wants = []scrub.Want{w}
		if source, crc, ok := adapter.ShardSource(v.View(), w); ok {
			a.Source, a.CRC = &source, crc
		}
	}
	// A replica that has closed seems empty, and the scrub would delete the volume's blobs.
	if still, _ := c.cfg.Member.Volume(q.Key.Group); still != v {
		return catalogReply{}, c.checkGone(ctx, q.Key.Group)
	}
	return a, err
}

// examine records a blob as stranded if no member can deliver it. The scrub repeats a failed
// repair, and with it a failed examination.
func (c catalog) examine(ctx context.Context, v *member.Volume, id cluster.BlobID) {
	b, set, stored := v.View().Home(id)
	if !stored {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout/2)
	defer cancel()
	if err := repair.Examine(ctx, c.cfg.ledger(v), adapter.RepairSet(set, true), repair.Blob{ID: id, Len: b.Len, CRC: b.CRC}); err != nil {
		c.cfg.Logger.Debug("failed to record a blob without a good copy", "volume", v.Name(), "blob", id, "err", err)
	}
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
