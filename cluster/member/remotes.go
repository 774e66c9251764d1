package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// PutRemote commits registry.PutRemote.
func (n *Node) PutRemote(ctx context.Context, r registry.Remote) error {
	_, err := n.groups.propose0(ctx, &registry.PutRemote{Remote: r})
	return err
}
