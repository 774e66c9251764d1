// Package datapath connects blob placement to the cluster's metadata: replica sets,
// store addresses and free space.
package datapath

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// spreadChainsCores is the number of cores from which a node spreads its writes over its neighbors.
// Up to that size, its connections to one neighbor grow with its cores (peer.Config.BulkConns).
const spreadChainsCores = 64

// Config configures a Path.
type Config struct {
	Member    *member.Node
	Peer      *peer.Endpoint
	Local     *blob.Server // this node's stores
	Marks     func() blob.Marks
	LostAfter func() time.Duration    // how long a store is down before it counts as lost
	Hedge     time.Duration           // see placement.Config.Hedge
	Report    func(placement.Problem) // see placement.Config.Report
	Logger    *slog.Logger
	FreeDelay time.Duration // how long garbage stays in the delete queue
	// Collected returns how many blobs this node has removed from a volume's delete queues.
	Collected func(cluster.VolumeID) uint64
	// Behind returns the stores that have missed deletions of a volume, and are about to be searched for them.
	Behind func(cluster.VolumeID) []cluster.StoreID
}

// A Path gives a node access to the cluster's blobs. It implements placement.Map and
// collect.Stores.
type Path struct {
	adapter.Blobs
	Placement *placement.Placement
	Space     Space
	Returning *Returning

	member *member.Node
	sets   sync.Map // cluster.GroupID -> *adapter.SetCache
	addrs  addrCache
	peer   *peer.Endpoint
	log    *slog.Logger
	homes  atomic.Pointer[homeList]
}

// New returns the data path of a node.
func New(cfg Config) *Path {
	m, ep := cfg.Member, cfg.Peer
	p := &Path{member: m, peer: ep, log: cfg.Logger, Client: blob.NewClient(blob.OverPeer(ep), cfg.Local), Locate: m.Addr}
	p.addrs.ask = m.Addr
	p.Space.marks = cfg.Marks
	p.Space.views = func() ([]member.StoreView, bool) { return m.StoreViews(cfg.LostAfter()) }
	p.Returning = newReturning(p, cfg)
	p.Placement = placement.New(placement.Config{
		Map: p, Monitor: monitor{&p.Space, m, ep}, Client: p.Client, Relay: blob.NewRelay(ep, cfg.Local),
		Report: cfg.Report, Review: p.Returning.reviewPut,
		SpreadChains: runtime.GOMAXPROCS(0) >= spreadChainsCores, Hedge: cfg.Hedge, Logger: cfg.Logger,
	})
	// The callback is never cancelled, because volumes can open at any time.
	m.OnVolume(func(v *member.Volume) {
		// A volume that moves away and back is opened again, and needs a new cache.
		c := adapter.NewSetCache(v.View)
		v.Machine.Listen(c.Event)
		p.sets.Store(v.Info.ID, c)
		closed, release := v.While(context.Background())
		context.AfterFunc(closed, func() {
			release()
			p.sets.CompareAndDelete(v.Info.ID, c)
		})
	})
	return p
}

// Sets implements placement.Map.
func (p *Path) Sets(g cluster.GroupID, copies uint8) []placement.SetInfo {
	if c, ok := p.sets.Load(g); ok {
		return c.(*adapter.SetCache).Writable(copies)
	}
	return nil // not open here yet
}

// CodedSets implements placement.Map.
func (p *Path) CodedSets(g cluster.GroupID, code cluster.Code) []placement.SetInfo {
	if c, ok := p.sets.Load(g); ok {
		return c.(*adapter.SetCache).Coded(code)
	}
	return nil // not open here yet
}

// Addr implements placement.Map.
func (p *Path) Addr(id cluster.StoreID) (addr string, up bool) { return p.addrs.get(id) }

// monitor implements placement.Monitor.
type monitor struct {
	*Space
	member *member.Node
	peer   *peer.Endpoint
}

// Status counts a store behind a broken link as down. That store may still answer pings, and
// even complete a put now and then, so the puts alone would keep returning to it.
func (m monitor) Status(id cluster.StoreID) placement.Status {
	store := m.store(id)
	store.Down = store.Down || m.member.LinkBroken(store.node)
	return store.Status
}

func (m monitor) Ping(ctx context.Context, addr string) error { return m.peer.Ping(ctx, addr) }

// All implements collect.Stores.
func (p *Path) All() []cluster.StoreID {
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
func (p *Path) Up(id cluster.StoreID) bool {
	if _, up := p.member.Addr(id); up {
		return true
	}
	// Deleting files must free space on a node that is sick for lack of it.
	views, _ := p.Space.views()
	return slices.ContainsFunc(views, func(v member.StoreView) bool { return v.ID == id && v.Bypassed })
}

// Full implements collect.Inspector.
func (p *Path) Full(id cluster.StoreID) bool { return p.Space.store(id).Full }

// MakeShard fetches or rebuilds a shard for a local store.
func (p *Path) MakeShard(ctx context.Context, q *blob.ShardRequest, dst []byte, pay func(int) error) error {
	c := placement.Coded{Blob: q.Key.Blob, Len: q.Len, Code: q.Code, Members: q.From}
	err := p.Placement.Shard(ctx, q.Key.Group, c, q.CRC, int(q.Key.Shard)-1, dst, pay)
	if errors.Is(err, cluster.EIO) { // other stores' shards are corrupt; EIO would blame this store
		return fmt.Errorf("%v: %w", err, cluster.ECORRUPT)
	}
	return err
}

// WaitWritable waits until every volume with a leader has replica sets to write to.
func (p *Path) WaitWritable(ctx context.Context) error {
	unready := func(v *member.Volume) bool {
		_, led := v.Group.Leader()
		return led && !slices.ContainsFunc(v.View().OpenSets(), func(s volume.ReplicaSet) bool { return s.State == volume.Writable })
	}
	for slices.ContainsFunc(p.member.Volumes(), unready) {
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("waiting for replica sets: a node with the data role must be up: %w", ctx.Err())
		}
	}
	return nil
}
