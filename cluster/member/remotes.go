package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// PutRemote commits registry.PutRemote.
func (n *Node) PutRemote(ctx context.Context, r registry.Remote) error {
	if n.Level() < cluster.Level5 {
		return cluster.EINVAL.Errorf("remotes need feature level %d: upgrade every node, then run `hawser upgrade finish`", cluster.Level5)
	}
	_, err := n.groups.propose0(ctx, &registry.PutRemote{Remote: r})
	return err
}
