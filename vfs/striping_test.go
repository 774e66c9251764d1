package vfs_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/placement/placementtest"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/adapter"
)

var sixNodes = []cluster.NodeID{"n1", "n2", "n3", "n4", "n5", "n6"}

// A site is the data path as one of six nodes sees it. Store i is on node ni and discards its data.
type site struct {
	placement.Client
	sets *adapter.SetCache
	node cluster.NodeID
}

func (s site) Sets(_ cluster.GroupID, copies uint8) []placement.SetInfo {
	return s.sets.Writable(copies)
}

func (s site) CodedSets(_ cluster.GroupID, c cluster.Code) []placement.SetInfo {
	return s.sets.Coded(c)
}
func (site) Addr(cluster.StoreID) (string, bool) { return "", true }
func (s site) Local(id cluster.StoreID) bool     { return sixNodes[id-1] == s.node }

func (site) Put(context.Context, string, cluster.StoreID, cluster.BlobKey, blob.PutOptions, checksum.Sums, [][]byte) (segment.Usage, error) {
	return segment.Usage{}, nil
}

// A roamingEnv places blobs as the node that it was last moved to.
type roamingEnv struct {
	*env
	*placement.Placement
	nodes map[cluster.NodeID]*placement.Placement
}

func (*roamingEnv) NodeOf(id cluster.StoreID) cluster.NodeID { return sixNodes[id-1] }

func (*roamingEnv) OnHardDisks([]cluster.StoreID) bool { return false }

// newRoamingEnv has the uneven sets of a cluster that has grown from three nodes.
func newRoamingEnv(t *testing.T, class cluster.Class) *roamingEnv {
	e := &roamingEnv{nodes: map[cluster.NodeID]*placement.Placement{}}
	e.env = newEnv(t, class, func(c *vfs.Config) { c.Placer, c.Locator = e, e })
	for _, m := range [][]cluster.StoreID{
		{1, 2, 3}, {1, 2, 3}, {1, 2, 3}, {1, 2, 4}, {1, 3, 4}, {2, 3, 4}, {1, 4, 5}, {2, 3, 5}, {1, 2, 5}, {4, 5, 6}, {1, 3, 6}, {2, 4, 6}, {1, 5, 6},
	} {
		e.group.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: m, Copies: 3}})
		e.group.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: m, Copies: 1, Code: code21}})
	}
	for _, n := range sixNodes {
		s := site{sets: adapter.NewSetCache(e.view), node: n}
		e.nodes[n] = placementtest.New(placement.Config{Map: s, Client: s, Hedge: time.Hour})
	}
	e.Placement = e.nodes["n1"]
	return e
}

// striping returns a function from an offset to its server.
func (e *roamingEnv) striping(f vfs.File, q vfs.StripingQuery) func(off uint64) cluster.NodeID {
	if _, err := e.Getattr(req(), f); err != nil { // waits for the local replica
		e.Fatal(err)
	}
	s, err := e.Striping(req(), f, q)
	if err != nil || len(s.Nodes) == 0 {
		e.Fatalf("striping: %+v, %v", s, err)
	}
	return func(off uint64) cluster.NodeID {
		return s.Nodes[(uint64(s.First)+off/uint64(s.Unit))%uint64(len(s.Nodes))]
	}
}

// holders returns the nodes that store a byte.
func (e *roamingEnv) holders(f vfs.File, off uint64) (nodes []cluster.NodeID) {
	e.view().Extents(f.Ino, off, off+1, func(x *volume.Extent) bool {
		b, _ := e.view().Blob(x.Blob)
		set, _ := e.view().ReplicaSet(b.Set)
		for i, id := range set.Members {
			if set.Code.IsZero() || uint32(i) == x.BlobOff/set.Code.ShardLen(b.Len) {
				nodes = append(nodes, e.NodeOf(id))
			}
		}
		return false
	})
	return nodes
}

// TestStripingFindsReplicas writes a sparse file of more than one period.
func TestStripingFindsReplicas(t *testing.T) {
	const size, stripe, first = 400 << 20, 4 << 20, 3 << 19
	for _, c := range []struct {
		unit   cluster.StripeUnit
		direct bool // the writer follows the striping
	}{{cluster.NoUnit, true}, {cluster.NoUnit, false}, {3, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			e := newRoamingEnv(t, cluster.Class{Copies: 3, Unit: c.unit})
			f := e.create("f")
			writer := func(uint64) cluster.NodeID { return "n1" }
			if c.direct {
				writer = e.striping(f, vfs.StripingQuery{Write: true, Servers: sixNodes})
			}
			data := make([]byte, cluster.MaxInline+1)
			for off := uint64(first); off < size; off += stripe {
				e.Placement = e.nodes[writer(off)]
				e.write(f, off, data)
			}
			e.Placement = e.nodes["n6"]
			a := e.striping(f, vfs.StripingQuery{Servers: sixNodes})
			b := e.striping(f, vfs.StripingQuery{Servers: sixNodes, Reader: 1})
			degraded := e.striping(f, vfs.StripingQuery{Servers: sixNodes[1:]})
			differ := 0
			for off := uint64(first); off < size; off += stripe {
				for _, node := range []cluster.NodeID{writer(off), a(off), b(off), degraded(off)} {
					if holders := e.holders(f, off); !slices.Contains(holders, node) {
						t.Fatalf("offset %d goes through %s, but is on %v", off, node, holders)
					}
				}
				if degraded(off) == "n1" {
					t.Fatalf("offset %d goes through n1, which is no server", off)
				}
				if a(off) != b(off) {
					differ++
				}
			}
			if differ < size/stripe/4 {
				t.Errorf("two readers use different replicas for %d of %d stripes", differ, size/stripe)
			}
			served := map[cluster.NodeID]int{}
			for off := uint64(0); off < size; off += 1 << 20 {
				served[a(off)] += 1 << 20
			}
			for node, n := range served {
				if n > size/5 {
					t.Errorf("%s serves more than a fifth: %v", node, served)
				}
			}
		})
	}
}

func TestStripingFindsShards(t *testing.T) {
	const size = 3 << 20
	e := newRoamingEnv(t, cluster.Class{Copies: 3, Code: code21, Unit: 1})
	f := e.create("f")
	e.write(f, 0, make([]byte, size))
	server := e.striping(f, vfs.StripingQuery{Servers: sixNodes})
	for off := uint64(0); off < size; off += 256 << 10 {
		if want := e.holders(f, off); len(want) != 1 || server(off) != want[0] {
			t.Errorf("offset %d goes through %s, but is on %v", off, server(off), want)
		}
	}
}

func stripedRequest() *vfs.Request {
	r := req()
	r.Striped()
	return r
}

func TestStripedReadLoadsOnlyItsRange(t *testing.T) {
	const n = 64 << 10
	e, loaded := meteredEnv(t, cluster.AdaptiveReadAhead)
	f, _ := e.randomFile("f", 8*n, 8*n)
	for off := uint64(0); off < 4*n; off += n {
		d, err := e.Read(stripedRequest(), f, off, n)
		if err != nil {
			t.Fatal(err)
		}
		d.Release()
	}
	if got := loaded(); got != 4*n {
		t.Errorf("loaded %d bytes, want %d", got, 4*n)
	}
}
