package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// PutRemote commits registry.PutRemote. From feature level 6 on, it stores r.Keys among the
// Secrets instead of in the remote's record. If they are empty and r is Sealed, the stored ones stay.
func (n *Node) PutRemote(ctx context.Context, r registry.Remote) error {
	v, err := n.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	if r.Access != (registry.RemoteAccess{}) {
		if err := registry.FeatureRemoteAccess.Check(v.Level()); err != nil {
			return err
		}
	}
	if v.Level() >= cluster.Level6 || r.Sealed || r.KeyID != 0 {
		return n.secrets.putRemote(ctx, r)
	}
	_, err = n.groups.propose0(ctx, &registry.PutRemote{Remote: r})
	return err
}
