package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// TestNodeDataNotMounted restarts the node of a cluster with an empty node.data. Its status must
// name the old store and not advise a new cluster. It must refuse to create one and to join another,
// and serve again once node.data is back.
func TestNodeDataNotMounted(t *testing.T) {
	t.Parallel()
	c := config(t, "n1")
	n := startSingle(t, c, api.Class{})
	other := startSingle(t, config(t, "n2"), api.Class{})
	eventually(t, "the store is served", func() bool { return len(n.disks.Server.Stores()) == 1 })
	id := n.member.Status().UUID
	n.stop()

	unmounted := c
	unmounted.Node.Data = t.TempDir()
	n = start(t, unmounted)
	st, err := n.Status(within(t))
	if err != nil || !st.Cluster.Details.Has(problem.NodeDataMissing) || strings.Contains(fmt.Sprint(st.Cluster.Details), "cluster init") {
		t.Errorf("the problems are %+v, %v", st.Cluster.Details, err)
	}
	for name, err := range map[string]error{
		"init": n.Init(within(t), api.InitRequest{Name: "new"}),
		"join": n.Join(within(t), api.JoinRequest{Address: other.conf.Listen.Peer}),
	} {
		if err == nil || !strings.Contains(err.Error(), c.Node.Disks[0]) || !strings.Contains(err.Error(), id) {
			t.Errorf("%s: got %v, want a refusal that names the disk and its cluster", name, err)
		}
	}
	if n.member.Member() || len(other.member.Status().Nodes) != 1 {
		t.Error("a refused command has changed a membership")
	}
	n.stop()
	start(t, c).serving()
}
