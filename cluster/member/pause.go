package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// PauseDeletions commits registry.PauseDeletions.
func (n *Node) PauseDeletions(ctx context.Context, paused bool) error {
	_, err := n.groups.propose0(ctx, &registry.PauseDeletions{Paused: paused})
	return err
}
