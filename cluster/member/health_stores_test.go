package member

import (
	"bytes"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// TestStoreViews: when a store's copies are not counted on any more.
func TestStoreViews(t *testing.T) {
	const minute = cluster.Time(time.Minute)
	now := 100 * minute
	opening := &storeUp{Opening: "reading the index"}
	downFor := func(minutes cluster.Time) registry.Store {
		return registry.Store{State: registry.StoreDown, Since: now - minutes*minute}
	}
	for name, x := range map[string]struct {
		node     registry.Node
		store    registry.Store
		soft     *storeUp
		up, lost bool
	}{
		"well":                             {soft: &storeUp{Up: true}, up: true},
		"not heard of yet":                 {up: true},
		"away for a moment":                {soft: &storeUp{}},
		"its node is down, for a while":    {node: registry.Node{State: registry.NodeDown, Since: now - 9*minute}, soft: &storeUp{}},
		"its node is down, for long":       {node: registry.Node{State: registry.NodeDown, Since: now - 11*minute}, soft: &storeUp{}, lost: true},
		"its node was up for long":         {node: registry.Node{State: registry.NodeUp, Since: now - 50*minute}, soft: &storeUp{}},
		"its node was removed":             {node: registry.Node{State: registry.NodeRemoved, Since: now}, soft: &storeUp{Up: true}, lost: true},
		"missing on its node, for a while": {store: registry.Store{State: registry.StoreDown, Since: now - 9*minute}, soft: &storeUp{}},
		"missing on its node, for long":    {store: registry.Store{State: registry.StoreDown, Since: now - 11*minute}, soft: &storeUp{}, lost: true},
		"missing, nobody knows since when": {store: registry.Store{State: registry.StoreDown}, soft: &storeUp{}},
		"opening for long":                 {store: downFor(69), soft: opening},
		"opening for too long":             {store: downFor(71), soft: opening, lost: true},
		"opening when its node died":       {node: registry.Node{State: registry.NodeDown, Since: now}, store: downFor(11), soft: opening, lost: true},
		"opened, but not recorded yet":     {store: downFor(11), soft: &storeUp{Up: true, Capacity: 1}},
		"missing, under a new leader":      {store: downFor(11), soft: &storeUp{Up: true}, lost: true},
		"its disk failed":                  {store: registry.Store{State: registry.StoreFailed, Since: now}, soft: &storeUp{Up: true}, lost: true},
		"it was removed":                   {store: registry.Store{State: registry.StoreRemoved, Since: now}, soft: &storeUp{Up: true}, lost: true},
	} {
		x.node.ID, x.store.Node, x.store.ID = "n1", "n1", 4
		soft := map[cluster.StoreID]storeUp{}
		if x.soft != nil {
			soft[4] = *x.soft
		}
		v := storeViews([]registry.Node{x.node}, []registry.Store{x.store}, nil, table{Stores: soft}, now, 10*time.Minute)
		if len(v) != 1 || v[0].Up != x.up || v[0].Lost != x.lost {
			t.Errorf("%s: %+v", name, v)
		}
	}
	reports := table{Stores: map[cluster.StoreID]storeUp{1: {Capacity: 10, Free: 2}, 2: {}}}
	if v := storeViews(nil, []registry.Store{{ID: 1}, {ID: 2, Capacity: 10}}, nil, reports, now, time.Minute); v[0].Unreported || !v[1].Unreported {
		t.Errorf("only store 2 lacks a report, but the views are %+v", v)
	}
	if v := storeViews(nil, []registry.Store{{ID: 1, Node: "gone"}}, nil, table{}, now, time.Minute); !v[0].Lost {
		t.Error("a store of a node that nobody knows is not lost")
	}
}

// TestAwaitedStores checks that a failed store is awaited only for as long as a store may be down.
func TestAwaitedStores(t *testing.T) {
	const minute = cluster.Time(time.Minute)
	now := 100 * minute
	stores := []registry.Store{
		{ID: 1, Node: "n1", State: registry.StoreFailed, Since: now - 9*minute},
		{ID: 2, Node: "n1", State: registry.StoreFailed, Since: now - 11*minute},
		{ID: 3, Node: "n1", State: registry.StoreFailed},
		{ID: 4, Node: "n1", State: registry.StoreRemoved, Since: now},
		{ID: 5, Node: "removed", State: registry.StoreFailed, Since: now},
	}
	for _, v := range storeViews([]registry.Node{{ID: "n1"}}, stores, nil, table{}, now, 10*time.Minute) {
		if v.Awaited != (v.ID == 1) {
			t.Errorf("got %+v, want only store 1 to be awaited", v)
		}
	}
}

// TestFailedStoreReturns has a node report its store as failed, then as reopened, and then as verified. The store
// must be lost but readable until the last report, and up after it.
func TestFailedStoreReturns(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var failed, unverified atomic.Bool
		n := startCluster(t, 1, oneCopy, func(c *Config) {
			healthy := c.Stores
			c.Stores = func() []StoreReport {
				reports := healthy()
				reports[0].Failed, reports[0].Unverified = failed.Load(), unverified.Load()
				return reports
			}
		})[0]
		for _, step := range []struct {
			failed, unverified bool
			problem            string
		}{{true, false, "has failed"}, {false, true, "has been reopened"}, {false, false, ""}} {
			unverified.Store(step.unverified)
			failed.Store(step.failed)
			time.Sleep(10 * time.Second)
			views, _ := n.StoreViews(time.Hour)
			v, problems, up := views[0], strings.Join(n.Status().Problems, "\n"), step.problem == ""
			if v.Up != up || v.Lost == up || v.Readable == up || !strings.Contains(problems, step.problem) {
				t.Errorf("after the report %+v: got %+v and the problems %q", step, v, problems)
			}
		}
	})
}

// TestMovedStoreStays moves the two stores of a dead node to another node. The dead node's last heartbeat
// calls one of them unresponsive. Both must be up on the new node, and must stay there while that node lacks them.
func TestMovedStoreStays(t *testing.T) {
	simulate(t, func(t *testing.T) {
		first, second := StoreReport{UUID: strings.Repeat("a", 32)}, StoreReport{UUID: strings.Repeat("b", 32)}
		hung := second
		hung.Unresponsive = "writing hangs"
		var installed atomic.Bool
		nodes := votingCluster(t, 3, threeCopies, func(c *Config) {
			c.Stores = func() []StoreReport {
				switch {
				case c.Self == "n3":
					return []StoreReport{first, hung}
				case c.Self == "n2" && installed.Load():
					return []StoreReport{first, second}
				}
				return nil
			}
		})
		nodes[2].stop(t)
		for _, up := range []bool{true, false, true} {
			installed.Store(up)
			time.Sleep(10 * time.Second)
			views, _ := nodes[0].StoreViews(time.Hour)
			if len(views) != 2 {
				t.Fatalf("the stores are %+v", views)
			}
			for _, v := range views {
				if v.Node != "n2" || v.Up != up {
					t.Errorf("store %d is on %s with Up=%v, want n2 with Up=%v", v.ID, v.Node, v.Up, up)
				}
			}
		}
	})
}

// TestOpeningStore has a node report its store as opening, then not at all, and then as open beside a copy that
// is opening. The store must be lost only while it is not reported, and status must show its progress.
func TestOpeningStore(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var closed, opening atomic.Bool
		n := startCluster(t, 1, oneCopy, func(c *Config) {
			healthy := c.Stores
			c.Stores = func() (reports []StoreReport) {
				if !closed.Load() {
					reports = healthy()
				}
				if opening.Load() {
					reports = append(reports, StoreReport{UUID: healthy()[0].UUID, Opening: "reading the index"})
				}
				return reports
			}
		})[0]
		for _, step := range []struct {
			closed, opening, lost bool
			state, problem        string
		}{
			{closed: true, opening: true, state: "down, opening", problem: "(reading the index)"},
			{closed: true, lost: true, state: "down", problem: "is missing"},
			{opening: true, state: "up"},
		} {
			opening.Store(step.opening)
			closed.Store(step.closed)
			time.Sleep(10 * time.Second)
			if views, _ := n.StoreViews(time.Second); views[0].Up == step.closed || views[0].Lost != step.lost {
				t.Errorf("after %+v: got the view %+v", step, views[0])
			}
			status := n.Status()
			if got := status.Stores[0].State; got != step.state {
				t.Errorf("after %+v: got the state %q", step, got)
			}
			if !strings.Contains(strings.Join(status.Problems, "\n"), step.problem) {
				t.Errorf("after %+v: got the problems %q", step, status.Problems)
			}
		}
	})
}

func TestGoldenStoreConditions(t *testing.T) {
	golden, err := os.ReadFile("../../testdata/golden/v7/store-conditions.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	lines := bytes.Split(golden, []byte("\n"))
	condition := StoreCondition{Unresponsive: "writing hangs", Unverified: true, Incomplete: true}
	checkGoldenCall(t, lines[0], request{Join: &heartbeat{Node: "n1", Stores: []StoreReport{{UUID: "a", Cluster: "b", StoreCondition: condition}}}})
	checkGoldenCall(t, lines[1], reply{Table: &table{Stores: map[cluster.StoreID]storeUp{1: {StoreCondition: condition}}}})
}

// TestExcusedStores checks which stores a maintenance and a power-down keep from being lost.
func TestExcusedStores(t *testing.T) {
	const minute = cluster.Time(time.Minute)
	const now, began = 1000 * minute, 900 * minute
	of := func(c registry.BeginMaintenance) registry.Maintenances {
		return registry.Maintenances{{BeginMaintenance: c, Began: began, Since: began + 30*minute}} // it has been renewed
	}
	own, powerDown := of(registry.BeginMaintenance{Node: "n1"}), of(registry.BeginMaintenance{})
	down := registry.Node{State: registry.NodeDown, Since: began + minute}
	for name, x := range map[string]struct {
		planned registry.Maintenances
		node    registry.Node
		store   registry.Store
		excused bool
	}{
		"its node is in maintenance":       {own, down, registry.Store{}, true},
		"another node is in maintenance":   {of(registry.BeginMaintenance{Node: "n2"}), down, registry.Store{}, false},
		"unmounted in the maintenance":     {own, registry.Node{}, registry.Store{State: registry.StoreDown, Since: began + minute}, true},
		"missing before the maintenance":   {own, down, registry.Store{State: registry.StoreDown, Since: began - minute}, false},
		"failed in the maintenance":        {own, down, registry.Store{State: registry.StoreFailed, Since: began + minute}, false},
		"its node was removed":             {own, registry.Node{State: registry.NodeRemoved}, registry.Store{}, false},
		"its node was powered down":        {powerDown, down, registry.Store{}, true},
		"its node was dead before that":    {of(registry.BeginMaintenance{Absent: []cluster.NodeID{"n1"}}), down, registry.Store{}, false},
		"its node has returned without it": {powerDown, registry.Node{}, registry.Store{State: registry.StoreDown, Since: began + minute}, false},
	} {
		x.node.ID, x.store.Node = "n1", "n1"
		v := storeViews([]registry.Node{x.node}, []registry.Store{x.store}, x.planned, table{}, now, 10*time.Minute)[0]
		if v.Up || v.Excused != x.excused || v.Lost == x.excused {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// TestGivenUpStores checks that reads keep waiting for the disks of a node that may be about to join again.
func TestGivenUpStores(t *testing.T) {
	const removed = cluster.Time(time.Hour)
	for name, x := range map[string]struct {
		joined, age cluster.Time // of the third node; of the removal
		state       registry.StoreState
		want        bool
	}{
		"a removed node":           {age: replacementGrace + 1, want: true},
		"during a replacement":     {age: replacementGrace},
		"after a recovery":         {joined: removed + 1, age: recoveryGrace},
		"long after a recovery":    {joined: removed + 1, age: recoveryGrace + 1, want: true},
		"the disk was removed too": {joined: removed + 1, state: registry.StoreRemoved, want: true},
	} {
		nodes := []registry.Node{{ID: "n1", State: registry.NodeRemoved, Since: removed}, {ID: "n2"}, {ID: "n3", Joined: x.joined}}
		stores := []registry.Store{{ID: 1, Node: "n1", State: x.state}, {ID: 2, Node: "n2", State: registry.StoreFailed}}
		if v := storeViews(nodes, stores, nil, table{}, removed+x.age, time.Minute); v[0].GivenUp != x.want || v[1].GivenUp {
			t.Errorf("%s: got %+v", name, v)
		}
	}
}
