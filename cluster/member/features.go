package member

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// Features are what this version of hawser knows of and earlier ones do not: a bit each. No
// command may speak of one before all nodes know of it, since an earlier version would
// refuse the command, and have another state then than the others.
type Features uint64

// The features, in the order in which they came. Their bits are never used again.
const (
	DiskClasses Features = 1 << iota
	StripeUnits
	DeletedVolumes
	allFeatures Features = 1<<iota - 1
)

// know returns the features that all nodes know of, as far as was heard of each since
// this node leads.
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

// unaware returns the nodes that have not said, since this node leads, that their
// version knows of the features.
func (w *watcher) unaware(nodes []registry.Node, f Features) (ids []cluster.NodeID) {
	for _, node := range nodes {
		if n := w.nodes[node.ID]; node.State != registry.NodeRemoved && (n == nil || !n.seen || n.beat.Knows&f != f) {
			ids = append(ids, node.ID)
		}
	}
	return ids
}
