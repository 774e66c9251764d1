package peer

import (
	"github.com/hawserfs/hawser/cluster"
)

// RequireLevel refuses new connections to and from peers whose program does not
// support the feature level.
func (e *Endpoint) RequireLevel(l cluster.Level) { e.required.Store(uint32(l)) }

// checkLevel returns EVERSION (wrapped) if the sender of h is too old.
func (e *Endpoint) checkLevel(h *hello) error {
	supported, required := max(h.level, cluster.Level1), cluster.Level(e.required.Load())
	if supported >= required {
		return nil
	}
	return cluster.EVERSION.Errorf("node %s supports feature level %d and the cluster requires %d; upgrade that node",
		h.node, supported, required)
}
