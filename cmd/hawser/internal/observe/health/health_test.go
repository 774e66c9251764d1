package health

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
)

func assess(kinds ...problem.Kind) Report {
	var st api.Status
	for _, k := range kinds {
		st.Cluster.Report(k.New("7", "group 0 has no leader")) // the text must not matter
	}
	return Assess(st)
}

func TestSeverity(t *testing.T) {
	if r := assess(); r.Status != problem.OK || r.Remedies() != nil {
		t.Errorf("healthy: got %+v", r)
	}
	if r := assess(problem.NodeSick, problem.StoreFull, problem.DataDegraded); r.Status != problem.Warning {
		t.Errorf("degraded: got %+v", r)
	}
	for _, k := range []problem.Kind{
		problem.NotMember, problem.SelfSick, problem.NotServing, problem.NoLeader, problem.DataUnavailable, problem.WritesBlocked,
		problem.NoSpace, problem.AllStoresFull, problem.AddressUnrouted, problem.AddressUnserved,
	} {
		if r := assess(problem.NodeDown, k, k); r.Status != problem.Critical || len(r.Critical) != 1 {
			t.Errorf("%s: got %+v", k, r)
		}
	}
}

func TestEachCauseHasOneRemedy(t *testing.T) {
	for want, kinds := range map[string][]problem.Kind{
		"cluster init":       {problem.NotMember},
		"Restore the quorum": {problem.NoLeader, problem.NoLeader, problem.StoreDown, problem.NotServing},
		"Start node 7":       {problem.NodeDown, problem.DataDegraded, problem.UnderReplicated},
		"sick node 7":        {problem.NodeSick, problem.StoreIdle},
		"disk replace 7":     {problem.StoreFailed, problem.DataDegraded},
		"node of disk 7":     {problem.StoreDown},
		"add disks":          {problem.StoreFull, problem.NoSpace},
		"undrain":            {problem.AddressUnserved},
		"If this persists":   {problem.Other},
	} {
		if got := assess(kinds...).Remedies(); len(got) != 1 || !strings.Contains(got[0].Action, want) {
			t.Errorf("%v: got %v, want one remedy with %q", kinds, got, want)
		}
	}
}

// TestFillMark checks that a data disk and node.data get their warnings at the same usage.
func TestFillMark(t *testing.T) {
	for _, c := range []struct {
		settings conf.Store
		free     uint64 // of 1,000
		want     bool
	}{
		{settings: conf.Default().Store, free: 130},
		{settings: conf.Default().Store, free: 129, want: true},
		{settings: conf.Store{HighWater: 80, WarnMargin: 10}, free: 299, want: true},
		{settings: conf.Store{HighWater: 92}, free: 1},
		{settings: conf.Store{HighWater: 100, WarnMargin: 5}, free: 1},
	} {
		mark := FillMarkOf(c.settings)
		store := mark.Stores([]member.StoreStatus{{Up: true, Capacity: 1000, Free: c.free}})
		nodeData := mark.NodeData("n1", 1000, c.free)
		if store.Has(problem.StoreFilling) != c.want || nodeData.Has(problem.NodeDataFilling) != c.want {
			t.Errorf("%+v: got %q and %q", c, store.Texts(), nodeData.Texts())
		}
	}
	mark := FillMarkOf(conf.Default().Store)
	downFullAndUnreported := []member.StoreStatus{{Capacity: 1000, Free: 1}, {Up: true, Full: true, Capacity: 1000, Free: 1}, {Up: true, Capacity: 1000}}
	if got := append(mark.Stores(downFullAndUnreported), mark.NodeData("unmeasured", 0, 0)...); len(got) > 0 {
		t.Errorf("got %q, want no warning", got.Texts())
	}
}
