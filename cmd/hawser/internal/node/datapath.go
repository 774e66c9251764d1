package node

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/sets"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/segment"
)

// hedgeAfter is placement.Config.Hedge: 0, but where tests look which store was written to.
var hedgeAfter time.Duration

// A dataPath is how this node reaches the blobs of the cluster: it shows the
// datastore what the state machines say of replica sets and stores.
type dataPath struct {
	member    *member.Node
	client    *blob.Client
	placement *placement.Placement
	log       *slog.Logger

	sets  sync.Map // cluster.GroupID -> *sets.Cache
	addrs addrCache

	collectors sync.Map // cluster.VolumeID -> *collect.Collector

	space space
}

func newDataPath(m *member.Node, d *disks, ep *peer.Endpoint, lostAfter time.Duration, report func(placement.Problem), log *slog.Logger) *dataPath {
	p := &dataPath{member: m, client: blob.NewClient(blob.OverPeer(ep), d.server), log: log}
	p.addrs.ask = m.Addr
	p.space.marks = d.marks
	p.space.views = func() ([]member.StoreView, bool) { return m.StoreViews(lostAfter) }
	p.placement = placement.New(placement.Config{
		Map: p, Client: p.client, Logger: log,
		Report: report, Full: p.space.isFull, Has: p.space.has, Stores: p.space.stores, Down: p.space.isDown, Ping: ep.Ping, Hedge: hedgeAfter,
	})
	// For as long as the volumes are open.
	m.OnVolume(func(v *member.Volume) {
		c := sets.New(v.View)
		if _, loaded := p.sets.LoadOrStore(v.Info.ID, c); !loaded {
			v.Machine.Subscribe(c.Event)
		}
	})
	return p
}

// Sets implements placement.Map.
func (p *dataPath) Sets(g cluster.GroupID, copies uint8) []placement.SetInfo {
	if c, ok := p.sets.Load(g); ok {
		return c.(*sets.Cache).Writable(copies)
	}
	return nil // not open here yet
}

// CodedSets implements placement.Map.
func (p *dataPath) CodedSets(g cluster.GroupID, code cluster.Code) []placement.SetInfo {
	if c, ok := p.sets.Load(g); ok {
		return c.(*sets.Cache).Coded(code)
	}
	return nil // not open here yet
}

// Addr implements placement.Map.
func (p *dataPath) Addr(id cluster.StoreID) (addr string, up bool) { return p.addrs.get(id) }

// collect frees what a volume does not refer to any more, while this node
// leads the volume's group.
func (p *dataPath) collect(ctx context.Context, v *member.Volume, delay time.Duration) {
	c := collect.New(collect.Config{
		Group: v.Info.ID, Volume: collected{v}, Stores: p, Delay: max(delay, time.Nanosecond), Logger: p.log,
	})
	p.collectors.Store(v.Info.ID, c)
	defer p.collectors.Delete(v.Info.ID)
	defer p.sets.Delete(v.Info.ID)
	c.Run(ctx, v.Group.IsLeader, collect.Pace{})
}

// All implements collect.Stores.
func (p *dataPath) All() []cluster.StoreID {
	r, err := p.member.Registry()
	if err != nil {
		return nil
	}
	var ids []cluster.StoreID
	for _, s := range r.Stores() {
		ids = append(ids, s.ID)
	}
	return ids
}

// Up implements collect.Stores.
func (p *dataPath) Up(id cluster.StoreID) bool {
	if _, up := p.member.Addr(id); up {
		return true
	}
	// Deleting files must free space on a node that is sick for lack of it.
	views, _ := p.space.views()
	return slices.ContainsFunc(views, func(v member.StoreView) bool { return v.ID == id && v.Bypassed })
}

// List implements collect.Stores.
func (p *dataPath) List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]collect.Copy, error) {
	addr, _ := p.member.Addr(id)
	infos, err := p.client.List(ctx, addr, id, g, after, n)
	copies := make([]collect.Copy, len(infos))
	for i, x := range infos {
		copies[i] = collect.Copy{Key: x.Key, Set: x.Meta.Set, Epoch: x.Meta.Epoch, Len: x.Len, CRC: x.CRC}
	}
	return copies, err
}

// Has implements collect.Stores.
func (p *dataPath) Has(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool {
	addr, _ := p.member.Addr(id)
	info, err := p.client.Stat(ctx, addr, id, key)
	return err == nil && info.Len == length && (info.CRC == crc || key.Shard > 0)
}

// DeleteMoved implements collect.Stores.
func (p *dataPath) DeleteMoved(ctx context.Context, id cluster.StoreID, g cluster.GroupID, copies []collect.Copy) error {
	addr, _ := p.member.Addr(id)
	infos := make([]segment.Info, len(copies))
	for i, x := range copies {
		infos[i] = segment.Info{Key: x.Key, Meta: segment.Meta{Set: x.Set, Epoch: x.Epoch}, Len: x.Len, CRC: x.CRC}
	}
	_, err := p.client.DeleteMoved(ctx, addr, id, g, infos)
	return err
}

// Delete implements collect.Stores.
func (p *dataPath) Delete(ctx context.Context, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error {
	addr, _ := p.member.Addr(id)
	return p.client.Delete(ctx, addr, id, g, keys)
}

// collected is a volume as the collector sees it.
type collected struct{ *member.Volume }

func (v collected) Applied() uint64 { return v.Group.Applied() }

func (v collected) Sets() (sets []collect.Set) {
	for _, s := range v.View().ReplicaSets() {
		sets = append(sets, collect.Set{ID: s.ID, Epoch: s.Epoch, Members: s.Members, Code: s.Code})
	}
	return sets
}

func (v collected) Garbage(set cluster.ReplicaSetID, from cluster.BlobID, n int) (freed []collect.Freed) {
	v.View().Garbage(set, from, func(g volume.Garbage) bool {
		freed = append(freed, collect.Freed{Blob: g.Blob, Index: g.Index})
		return len(freed) < n
	})
	return freed
}

func (v collected) Deletable(b cluster.BlobID) bool { return v.View().Deletable(b) }

func (v collected) Home(b cluster.BlobID) (h collect.Home, ok bool) {
	view := v.View()
	blob, ok := view.StoredBlob(b)
	if !ok || blob.Kind != volume.Copies && blob.Kind != volume.Coded {
		return h, false // of a later version
	}
	set, ok := view.ReplicaSet(blob.Set)
	return collect.Home{Members: set.Members, Code: set.Code, Len: blob.Len, CRC: blob.CRC, Settled: set.State == volume.Writable}, ok
}
