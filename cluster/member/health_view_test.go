package member

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// leaderTable returns a table with four stores per node and every counter at count.
func leaderTable(nodes, volumes int, count uint64, change func(*table)) *table {
	t := &table{
		Up: map[cluster.NodeID]bool{}, FrontEnds: map[cluster.NodeID]bool{}, Stores: map[cluster.StoreID]storeUp{},
		Applied: map[cluster.NodeID]map[cluster.GroupID]uint64{}, storesOf: map[cluster.NodeID][]cluster.StoreID{},
		RDMA: map[cluster.NodeID]RDMAState{"n00": RDMAServing},
	}
	for i := range nodes {
		id := cluster.NodeID(fmt.Sprintf("n%02d", i))
		t.Up[id], t.FrontEnds[id], t.Applied[id] = true, true, map[cluster.GroupID]uint64{}
		for g := range volumes + 1 {
			t.Applied[id][cluster.GroupID(g)] = count
		}
		for s := cluster.StoreID(4 * i); len(t.storesOf[id]) < 4; s++ {
			t.Stores[s], t.storesOf[id] = storeUp{Up: true, Used: count}, append(t.storesOf[id], s)
		}
	}
	if change != nil {
		change(t)
	}
	t.follow(nil)
	return t
}

func TestPartialTables(t *testing.T) {
	exchange := func(view, leader *table, turn uint32, own uint64) (*table, int) {
		var q *viewRequest
		if view.Digest != 0 {
			q = &viewRequest{Digest: view.Digest, Turn: turn}
		}
		wire, err := json.Marshal(leader.partial(q))
		succeed(t, err)
		var p table
		succeed(t, json.Unmarshal(wire, &p))
		return view.merged(p, map[cluster.GroupID]uint64{1: own}), len(wire)
	}
	small := leaderTable(12, 10, 9000, nil)
	_, limit := exchange(small, small, 0, 9000)
	view, _ := exchange(&table{}, leaderTable(100, 10, 1000, nil), 0, 1000)
	later := leaderTable(100, 10, 9000, func(t *table) { t.Applied["n98"][1] = 1000 })
	for turn := range uint32(13) {
		var size int
		if view, size = exchange(view, later, turn, 9000); size > limit*11/10 {
			t.Errorf("a reply has %d bytes with 100 nodes and %d with 12", size, limit)
		}
		if view.RDMA["n00"] != RDMAServing {
			t.Errorf("turn %d: the states of RDMA are lost", turn)
		}
		if !view.current("n99", 1, 9000) {
			t.Errorf("turn %d: an old row makes its node seem behind", turn)
		}
	}
	if !reflect.DeepEqual(view.Applied, later.Applied) || !reflect.DeepEqual(view.Stores, later.Stores) || view.current("n98", 1, 9000) {
		t.Error("a full rotation did not deliver all counters")
	}
	for name, change := range map[string]func(*table){
		"node down":      func(t *table) { t.Up["n99"] = false },
		"front-end down": func(t *table) { t.FrontEnds["n99"] = false },
		"RDMA failing":   func(t *table) { t.RDMA["n99"] = RDMAFailing },
		"store down":     func(t *table) { t.Stores[399] = storeUp{} },
		"store full":     func(t *table) { t.Stores[399] = storeUp{Up: true, Full: true} },
	} {
		want := leaderTable(100, 10, 9000, change)
		got, _ := exchange(view, want, 0, 9000)
		if got.Up["n99"] != want.Up["n99"] || got.FrontEnds["n99"] != want.FrontEnds["n99"] || got.Stores[399] != want.Stores[399] || !maps.Equal(got.RDMA, want.RDMA) {
			t.Errorf("%s: not delivered by the next reply", name)
		}
	}
}

// TestReplyHasOnlyChangedStores loses a node of a large cluster. A requester with a remembered digest must
// get few stores, any other all of them, and both must end with the leader's view.
func TestReplyHasOnlyChangedStores(t *testing.T) {
	before := leaderTable(100, 1, 1000, nil)
	after := leaderTable(100, 1, 1000, func(t *table) {
		t.Up["n99"] = false
		t.Stores[399], t.Stores[400] = storeUp{}, storeUp{}
	})
	after.follow(before)
	for _, c := range []struct {
		q      viewRequest
		stores int
	}{
		{viewRequest{Digest: before.Digest}, 4*viewWindow + 2},
		{viewRequest{Digest: 1}, 401},
	} {
		wire, err := json.Marshal(after.partial(&c.q))
		succeed(t, err)
		var p table
		succeed(t, json.Unmarshal(wire, &p))
		got := before.merged(p, nil)
		if len(p.Stores) != c.stores || !maps.Equal(got.Stores, after.Stores) || !maps.Equal(got.Up, after.Up) {
			t.Errorf("%+v: the reply has %d stores, want %d; or the merged view differs from the leader's", c.q, len(p.Stores), c.stores)
		}
	}
}

// TestGroupsOfNodesArriveAtOnce changes which groups the nodes of a large cluster run. The next reply must
// say so whatever its window, because only a node that is known to run group 0 can get a new volume.
func TestGroupsOfNodesArriveAtOnce(t *testing.T) {
	before := leaderTable(100, 1, 1000, nil)
	for name, change := range map[string]func(*table){
		"a node joins":            func(t *table) { t.Up["new"], t.Applied["new"] = true, map[cluster.GroupID]uint64{0: 1000} },
		"a node starts a group":   func(t *table) { t.Applied["n99"][2] = 1 },
		"a node leaves a group":   func(t *table) { delete(t.Applied["n99"], 1) },
		"a node has not reported": func(t *table) { delete(t.Applied, "n99") },
	} {
		after := leaderTable(100, 1, 1000, change)
		after.follow(before)
		for _, q := range []viewRequest{{Digest: before.Digest}, {Digest: 1}} {
			wire, err := json.Marshal(after.partial(&q))
			succeed(t, err)
			var p table
			succeed(t, json.Unmarshal(wire, &p))
			if got := before.merged(p, nil); !reflect.DeepEqual(got.Applied, after.Applied) {
				t.Errorf("%s: not delivered by the reply to %+v", name, q)
			}
			if p.ChangedStores && len(p.Applied) > viewWindow+1 {
				t.Errorf("%s: the reply has the indexes of %d nodes", name, len(p.Applied))
			}
		}
	}
}

func TestGoldenChangedStores(t *testing.T) {
	golden, err := os.ReadFile("../../testdata/golden/v7/changed-stores.jsonl")
	succeed(t, err)
	lines := bytes.Split(golden, []byte("\n"))
	asked := bytes.Replace(lines[0], []byte(`,"changes":true`), nil, 1) // no leader reads that field any more
	checkGoldenCall(t, asked, request{Heartbeat: &heartbeat{Node: "n1", View: &viewRequest{Digest: 5, Turn: 2}}})
	checkGoldenCall(t, lines[1], reply{Table: &table{
		Up: map[cluster.NodeID]bool{"n2": false}, Stores: map[cluster.StoreID]storeUp{3: {}}, Digest: 6, ChangedStores: true,
	}})
}
