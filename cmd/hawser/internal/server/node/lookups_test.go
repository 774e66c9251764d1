package node

import (
	"testing"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestLookupsAreSharedAndSaved gives one node an answer. Another node must get it, and still have it when it restarts alone.
func TestLookupsAreSharedAndSaved(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	nodes, confs := startNodes(t, 3, func(int, *conf.Config) {})
	hosts := func(n *testNode) lastgood.Table[string] {
		return lastgood.Table[string]{Store: n.lookups, Service: lastgood.DNS, Kind: "test"}
	}
	if _, err := hosts(nodes[0]).Settle("gpu1", "answer", nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the answer has arrived", func() bool { return hosts(nodes[1]).Last("gpu1").Valid() })
	for _, n := range nodes {
		n.stop()
	}
	if got := hosts(start(t, confs[1])).Last("gpu1"); !got.Valid() || got.Value != "answer" {
		t.Errorf("after the restart, the answer is %+v", got)
	}
}
