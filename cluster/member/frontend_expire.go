package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
)

// expireRequest asks the node that serves a client to expire it if it can.
type expireRequest struct {
	Client uint64 `json:"client"`
}

// OnExpire implements [Node.OnExpire].
func (fe *frontEnd) OnExpire(fn func(ctx context.Context, clientID uint64) bool) (cancel func()) {
	return add(&fe.mu, &fe.expire, fn)
}

// ExpireClient implements [Node.ExpireClient].
func (fe *frontEnd) ExpireClient(ctx context.Context, clientID uint64) (bool, error) {
	if cluster.IsNLMClient(clientID) {
		return false, nil // it has no lease
	}
	r, err := fe.groups.Registry()
	if err != nil {
		return false, err
	}
	i, ok := r.Identity(cluster.ClientIdentity(clientID))
	if !ok { // either not applied here yet, or purged along with its clients' state
		if r, err = fe.groups.RegistryAt(ctx); err != nil {
			return false, err
		}
		if i, ok = r.Identity(cluster.ClientIdentity(clientID)); !ok {
			return true, nil
		}
	}
	if i.Node == "" || !i.Serving {
		return false, cluster.EAGAIN.Errorf("no node is serving identity %d", i.ID)
	}
	if i.Node == fe.cfg.Self {
		return fe.serveExpire(ctx, expireRequest{Client: clientID})
	}
	addr, ok := fe.locator.resolve(i.Node)
	if !ok {
		return false, cluster.EAGAIN.Errorf("no known address for node %s", i.Node)
	}
	a, err := fe.ask(ctx, addr, request{Expire: &expireRequest{Client: clientID}})
	if err != nil {
		return false, cluster.EAGAIN.Errorf("failed to ask node %s to expire client %x: %w", i.Node, clientID, err)
	}
	return a.Expired, nil
}

// serveExpire answers ExpireClient of another node.
func (fe *frontEnd) serveExpire(ctx context.Context, q expireRequest) (bool, error) {
	r, err := fe.groups.Registry()
	if err != nil {
		return false, err
	}
	if i, ok := r.Identity(cluster.ClientIdentity(q.Client)); !ok || i.Node != fe.cfg.Self {
		return false, cluster.EAGAIN.Errorf("identity %d is not served by node %s", cluster.ClientIdentity(q.Client), fe.cfg.Self)
	}
	fn := latest(&fe.mu, &fe.expire)
	if fn == nil || !fe.lease.Valid() {
		return false, cluster.EAGAIN.Errorf("node %s is not serving clients", fe.cfg.Self)
	}
	return (*fn)(ctx, q.Client), nil
}
