package member

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// Features is a bit set of capabilities that earlier releases lack. No command may use one
// before all nodes support it, because an earlier release would refuse the command and its state
// would diverge.
type Features uint64

// The features, in the order of their introduction. Bits are never reused.
const (
	DiskClasses Features = 1 << iota
	StripeUnits
	DeletedVolumes
	allFeatures Features = 1<<iota - 1
)

// know returns the features that every node has reported to this leader.
func (w *watcher) know(nodes []registry.Node) Features {
	f := allFeatures
	for _, node := range nodes {
		switch n := w.nodes[node.ID]; {
		case node.State == registry.NodeRemoved:
		case n == nil || !n.seen:
			return 0
		default:
			f &= n.beat.Knows
		}
	}
	return f
}

// unaware returns the nodes that have not reported support for f to this leader.
func (w *watcher) unaware(nodes []registry.Node, f Features) (ids []cluster.NodeID) {
	for _, node := range nodes {
		if n := w.nodes[node.ID]; node.State != registry.NodeRemoved && (n == nil || !n.seen || n.beat.Knows&f != f) {
			ids = append(ids, node.ID)
		}
	}
	return ids
}
