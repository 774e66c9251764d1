package member

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// TestKnow: nothing is said of a feature while a node may run a version that would refuse
// to hear of it.
func TestKnow(t *testing.T) {
	nodes := []registry.Node{{ID: "n1"}, {ID: "n2"}, {ID: "n3", State: registry.NodeRemoved}}
	for name, c := range map[string]struct {
		heard map[cluster.NodeID]Features
		want  Features
	}{
		"all know all":                  {map[cluster.NodeID]Features{"n1": allFeatures, "n2": allFeatures}, allFeatures},
		"one is of an earlier version":  {map[cluster.NodeID]Features{"n1": allFeatures, "n2": DiskClasses}, DiskClasses},
		"one knows of none":             {map[cluster.NodeID]Features{"n1": allFeatures, "n2": 0}, 0},
		"one is of a later version":     {map[cluster.NodeID]Features{"n1": allFeatures, "n2": ^Features(0)}, allFeatures},
		"one was not heard":             {map[cluster.NodeID]Features{"n1": allFeatures}, 0},
		"only the removed one does not": {map[cluster.NodeID]Features{"n1": StripeUnits, "n2": StripeUnits, "n3": 0}, StripeUnits},
	} {
		w := newWatcher(time.Second, time.Second)
		for id, knows := range c.heard {
			w.record(time.Now(), heartbeat{Node: id, Knows: knows})
		}
		w.node(time.Now(), "n2") // known of, at least
		if got := w.know(nodes); got != c.want {
			t.Errorf("%s: all know of %b, want %b", name, got, c.want)
		}
		if unaware := w.unaware(nodes, DeletedVolumes); (len(unaware) == 0) != (c.want&DeletedVolumes != 0) {
			t.Errorf("%s: %v do not know of deleted volumes", name, unaware)
		}
	}
}
