package member

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// evictOtherPools fences the writers and releases the clients of other pools in a volume that this
// node leads. They are left behind by a node that has changed its pool, and nothing else would
// remove them, because failover and client expiry reach only the volumes of one pool.
func (fo *failover) evictOtherPools(v *Volume, r registry.View) error {
	if !r.Pooled() {
		return nil
	}
	writers, clients := v.Machine.Writers(), clientOfEachIdentity(v)
	narrow := func(r registry.View) bool {
		info, _ := r.Volume(v.Info.ID)
		writers = slices.DeleteFunc(slices.Clone(writers), func(w fsm.Writer) bool { return w.Fenced || r.NodePool(w.Node) == info.Pool })
		clients = slices.DeleteFunc(clients, func(client uint64) bool {
			i, ok := r.Identity(cluster.ClientIdentity(client))
			return ok && r.IdentityPool(i) == info.Pool
		})
		return len(writers)+len(clients) > 0
	}
	if !narrow(r) {
		return nil
	}
	return fo.step("evicting the writers and clients of other pools", func(ctx context.Context) error {
		// The local registry may be older than the volume, and then does not know its newest users.
		current, err := fo.groups.RegistryAt(ctx)
		if err != nil || !narrow(current) {
			return err
		}
		if err := fo.fenceWriters(ctx, v, writers); err != nil {
			return err
		}
		defer fo.groups.wakeReconciler() // the identities may have more clients
		return v.releaseClients(ctx, clients)
	})
}

// clientOfEachIdentity returns, for each identity with opens or locks in a volume, one client that
// has some. NLM clients belong to no identity.
func clientOfEachIdentity(v *Volume) (clients []uint64) {
	for id := cluster.IdentityID(1); id <= cluster.MaxIdentity; id++ {
		client, ok := v.View().NextClient(cluster.MakeClientID(id, 0, 0))
		if !ok {
			break
		}
		clients, id = append(clients, client), cluster.ClientIdentity(client)
	}
	return clients
}
