package placement

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/internal/memstore"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/wait"
)

// A mesh is four nodes on an in-memory network. Node i has the stores i and 10+i.
// Node 1 writes. Its chains run in ascending order, unless a test replaces Config.Rand.
type mesh struct {
	*world
	p     *Placement
	nodes [5]*meshNode
	disks map[cluster.StoreID]*meshDisk
}

type meshNode struct {
	*memnet.Network
	ep   *peer.Endpoint
	sent atomic.Int64 // bytes of requests
	cut  sync.Map     // addresses to which requests are dropped
}

func (n *meshNode) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	return meshConn{c, n, addr}, err
}

type meshConn struct {
	net.Conn
	from *meshNode
	to   string
}

func (c meshConn) Write(p []byte) (int, error) {
	if _, cut := c.from.cut.Load(c.to); cut {
		return len(p), nil
	}
	c.from.sent.Add(int64(len(p)))
	return c.Conn.Write(p)
}

type meshDisk struct {
	memstore.Store
	delay time.Duration
	err   error
	full  bool
}

func (d *meshDisk) Put(ctx context.Context, k cluster.BlobKey, m segment.Meta, s checksum.Sums, p ...[]byte) error {
	if !wait.Sleep(ctx, time.Millisecond+d.delay) {
		return ctx.Err()
	}
	if d.err != nil {
		return d.err
	}
	return d.Store.Put(ctx, k, m, s, p...)
}

func (d *meshDisk) Usage() segment.Usage {
	if d.full {
		return segment.Usage{Capacity: 1 << 30}
	}
	return segment.Usage{Capacity: 1 << 30, Free: 1 << 30}
}

func meshAddr(id cluster.StoreID) string { return fmt.Sprintf("127.0.0.%d:1", id%10) }

func (*mesh) Addr(id cluster.StoreID) (string, bool) { return meshAddr(id), true }

func newMesh(t *testing.T, sets ...SetInfo) *mesh {
	m := &mesh{world: newWorld(t, 0, sets...), disks: map[cluster.StoreID]*meshDisk{}}
	network, all := new(memnet.Network), blob.NewServer(nil)
	m.Client = blob.NewClient(nil, all)
	for i := cluster.StoreID(1); i <= 4; i++ {
		n, srv := &meshNode{Network: network}, blob.NewServer(nil)
		ep, err := peer.Listen(peer.Config{Self: cluster.NodeID(fmt.Sprint(i)), Listen: meshAddr(i), Network: n})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = ep.Close() })
		n.ep, m.nodes[i] = ep, n
		for _, id := range []cluster.StoreID{i, 10 + i} {
			m.disks[id] = new(meshDisk)
			srv.Add(id, m.disks[id])
			all.Add(id, m.disks[id])
		}
		srv.Marks(blob.Marks{Data: 90, Upkeep: 95})
		ep.Handle(peer.ServiceBlob, srv.Handle)
		relay := blob.NewRelay(ep, srv)
		if i == 1 {
			m.p = m.placeWith(Config{Map: m, Client: blob.NewClient(blob.OverPeer(ep), srv), Relay: relay, Rand: func(int) int { return 0 }})
			monitorOf(m.p).ping = ep.Ping
		}
	}
	return m
}

// cut drops the traffic between node a and others.
func (m *mesh) cut(a cluster.StoreID, others ...cluster.StoreID) {
	for _, b := range others {
		m.nodes[a].cut.Store(meshAddr(b), true)
		m.nodes[b].cut.Store(meshAddr(a), true)
	}
}

// blobsSent returns how many times each node has sent the test blob.
func (m *mesh) blobsSent() (n [4]int) {
	for i := range n {
		n[i] = int(m.nodes[i+1].sent.Load()) / (len(data[0]) + len(data[1]))
	}
	return n
}

func TestChainTraffic(t *testing.T) {
	for _, c := range []struct {
		name string
		set  SetInfo
		want [4]int
	}{
		{"local member", set(1, 3, 3, 1, 2), [4]int{6, 6, 0, 0}},
		{"no local member", set(1, 3, 2, 3, 4), [4]int{6, 4, 4, 4}},
		{"two members on a node", set(1, 3, 2, 3, 12), [4]int{6, 4, 2, 0}},
	} {
		bubble.Run(t, c.name, func(t *testing.T) {
			m := newMesh(t, c.set)
			for i := range 6 {
				m.p.cfg.Rand = func(n int) int { return i % n }
				m.mustPut(t, m.p)
			}
			if got := m.blobsSent(); got != c.want {
				t.Errorf("the nodes sent %v blobs, want %v", got, c.want)
			}
		})
	}
}

// Each fault strikes the middle of the chain (2) and its end (3). The durations are on
// the bubble's clock.
func TestChainBlame(t *testing.T) {
	type id = cluster.StoreID
	for _, c := range []struct {
		name    string
		fault   func(m *mesh, bad id)
		spare   bool // there are sets with store 4
		avoided bool // the blob goes to a set without the bad store
		limit   time.Duration
	}{
		{"dead", func(m *mesh, bad id) { _ = m.nodes[bad].ep.Close() }, false, true, 10 * time.Millisecond},
		{"frozen", func(m *mesh, bad id) { m.cut(bad, 1, 2, 3) }, false, true, time.Second},
		{"failed disk", func(m *mesh, bad id) { m.disks[bad].err = cluster.EDISK }, false, true, 10 * time.Millisecond},
		{"hung disk", func(m *mesh, bad id) { m.disks[bad].delay = time.Hour }, false, true, 12 * time.Second},
		{"slow disk", func(m *mesh, bad id) { m.disks[bad].delay = 8 * time.Second }, false, false, 9100 * time.Millisecond},
		{"members partitioned", func(m *mesh, _ id) { m.cut(2, 3) }, false, false, 1100 * time.Millisecond},
		{"hedged", func(m *mesh, bad id) { m.cut(bad, 1, 2, 3) }, true, true, 210 * time.Millisecond},
		{"full", func(m *mesh, bad id) { m.disks[bad].full = true }, true, true, 10 * time.Millisecond},
	} {
		for bad, good := range map[id]id{2: 3, 3: 2} {
			bubble.Run(t, fmt.Sprint(c.name, " ", bad), func(t *testing.T) {
				m := newMesh(t, set(1, 3, 1, 2, 3), set(2, 3, 1, 2), set(3, 3, 1, 3))
				want := []id{1, 2, 3}
				if c.avoided {
					want = []id{1, good}
				}
				if c.spare {
					m.sets, want = append(m.sets, set(4, 3, 1, 2, 4), set(5, 3, 1, 3, 4)), append(want, 4)
				}
				c.fault(m, bad)
				begin := time.Now()
				placed, abandoned := m.mustPut(t, m.p)
				if got := m.set(placed.Set).Members; !slices.Equal(got, want) || time.Since(begin) > c.limit {
					t.Errorf("stored on %v after %v, want %v within %v", got, time.Since(begin), want, c.limit)
				}
				synctest.Wait()
				if m.p.stores.get(good).suspected.isSet() || m.p.full(good, false) {
					t.Errorf("store %d was blamed for store %d", good, bad)
				}
				if m.disks[bad].full {
					if _, err := m.disks[good].Stat(cluster.BlobKey{Group: 1, Blob: abandoned[0]}); !errors.Is(err, cluster.ENOBLOB) {
						t.Errorf("the unused replica: got %v, want ENOBLOB", err)
					}
				}
			})
		}
	}
}

// TestChainOrderIsRing checks that all writers send in one direction, whatever Config.Rand returns.
func TestChainOrderIsRing(t *testing.T) {
	for local, want := range map[cluster.StoreID][2]cluster.StoreID{1: {2, 3}, 2: {3, 1}, 3: {1, 2}} {
		w := newWorld(t, 0)
		w.local[local] = true
		p := w.place()
		for i := range 3 {
			p.cfg.Rand = func(n int) int { return i % n }
			got := p.chainOrder([]cluster.StoreID{3, 2, 1})
			if len(got) != 2 || got[0].Store != want[0] || got[1].Store != want[1] {
				t.Errorf("from store %d: got %v, want %v", local, got, want)
			}
		}
	}
}

// TestSpreadChains checks that both neighbors of a writer forward half of its blobs.
func TestSpreadChains(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t, set(1, 3, 3, 1, 2))
		m.p.cfg.SpreadChains = true
		for i := range 6 {
			m.p.cfg.Rand = func(n int) int { return i % n }
			m.mustPut(t, m.p)
		}
		if got, want := m.blobsSent(), [4]int{6, 3, 3, 0}; got != want {
			t.Errorf("the nodes sent %v blobs, want %v", got, want)
		}
	})
}

func TestChainRetriesRoute(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t, set(1, 3, 1, 2, 3))
		m.cut(2, 3)
		m.mustPut(t, m.p)
		begin := time.Now()
		if m.mustPut(t, m.p); time.Since(begin) >= minResponseTimeout {
			t.Error("the second put waited for the broken route too")
		}
		m.nodes[2].cut.Clear()
		time.Sleep(routeRetry)
		m.mustPut(t, m.p)
		if got, want := m.blobsSent(), [4]int{5, 1}; got != want {
			t.Errorf("the nodes sent %v blobs, want %v", got, want)
		}
	})
}

// Copies forwarded to a store must not hide that direct puts cannot reach it.
func TestChainWithWriterPartitioned(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t, set(1, 3, 2, 3, 4), set(2, 3, 2, 4))
		m.p.cfg.Rand = m.intN
		m.cut(1, 3)
		var wg sync.WaitGroup
		for range 40 {
			wg.Go(func() {
				begin := time.Now()
				if got := m.copies(t, m.p, 0); got < 2 || time.Since(begin) > 2*time.Second {
					t.Errorf("got %d copies after %v, want at least 2 within 2s", got, time.Since(begin))
				}
			})
			time.Sleep(50 * time.Millisecond)
		}
		wg.Wait()
	})
}

// A forward request that comes after the put reads the store, and must name the same content.
func TestLateForward(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t, set(1, 3, 1, 2, 3))
		placed, _ := m.mustPut(t, m.p)
		q := blob.ForwardRequest{
			Key:  cluster.BlobKey{Group: 1, Blob: placed.Blob},
			From: blob.Source{Store: 2, Addr: meshAddr(2)}, To: blob.Source{Store: 4, Addr: meshAddr(4)},
		}
		for _, c := range []struct {
			len, crc uint32
			want     error
		}{{0, placed.CRC, cluster.EINVAL}, {placed.Len, ^placed.CRC, cluster.ECONFLICT}, {placed.Len, placed.CRC, nil}} {
			q.Len, q.CRC = c.len, c.crc
			_, err := m.p.cfg.Relay.Forward(bg, &q)
			if _, missing := m.disks[4].Stat(q.Key); !errors.Is(err, c.want) || (missing == nil) != (err == nil) {
				t.Errorf("got %v and a replica with error %v, want %v", err, missing, c.want)
			}
		}
	})
}

func TestBusyRelayIsBypassed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMesh(t, set(1, 3, 1, 2, 3))
		ctx, cancel := context.WithCancel(bg)
		for range 64 { // these blobs never arrive
			go func() {
				_, _ = m.p.cfg.Relay.Forward(ctx, &blob.ForwardRequest{Len: cluster.MaxBlob, From: blob.Source{Store: 2, Addr: meshAddr(2)}})
			}()
		}
		for _, want := range [][4]int{{2}, {3, 1}} {
			synctest.Wait()
			m.mustPut(t, m.p)
			if got := m.blobsSent(); got != want {
				t.Errorf("the nodes sent %v blobs, want %v", got, want)
			}
			cancel()
		}
		cancel()
	})
}

// TestSlowHopIsAwaited has a chain whose source needs 3 s, as on full links. A hop that needs a few times
// as long must not be repeated, but one that delivers nothing must be, before the attempt's time is up.
func TestSlowHopIsAwaited(t *testing.T) {
	for name, cut := range map[string]bool{"slow": false, "cut": true} {
		bubble.Run(t, name, func(t *testing.T) {
			m := newMesh(t, set(1, 3, 1, 2, 3))
			m.disks[2].delay = 3 * time.Second
			if cut {
				m.cut(2, 3)
			} else {
				m.disks[3].delay = 9 * time.Second
			}
			_, abandoned := m.mustPut(t, m.p)
			if len(abandoned) > 0 {
				t.Errorf("%d attempts were abandoned", len(abandoned))
			}
			if bypassed := m.p.stores.route(2, 3).failed.isSet(); bypassed != cut {
				t.Errorf("the hop was bypassed: %v", bypassed)
			}
		})
	}
}
