package member

import (
	"context"
	"fmt"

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
	r, err := fe.groups.Registry()
	if err != nil {
		return false, err
	}
	i, ok := r.Identity(cluster.ClientIdentity(clientID))
	if !ok { // not here yet, or purged, and its clients' state before it
		if r, err = fe.groups.RegistryAt(ctx); err != nil {
			return false, err
		}
		if i, ok = r.Identity(cluster.ClientIdentity(clientID)); !ok {
			return true, nil
		}
	}
	if i.Node == "" || !i.Serving {
		return false, fmt.Errorf("identity %d is served by nobody at the moment: %w", i.ID, cluster.EAGAIN)
	}
	if i.Node == fe.cfg.Self {
		return fe.serveExpire(ctx, expireRequest{Client: clientID})
	}
	addr, ok := fe.locator.resolve(i.Node)
	if !ok {
		return false, fmt.Errorf("the address of node %s is not known: %w", i.Node, cluster.EAGAIN)
	}
	a, err := fe.ask(ctx, addr, request{Expire: &expireRequest{Client: clientID}})
	if err != nil {
		return false, fmt.Errorf("node %s, which serves client %x, does not answer (%w): %w", i.Node, clientID, err, cluster.EAGAIN)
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
		return false, fmt.Errorf("identity %d is not served by node %s: %w", cluster.ClientIdentity(q.Client), fe.cfg.Self, cluster.EAGAIN)
	}
	fn := latest(&fe.mu, &fe.expire)
	if fn == nil || !fe.lease.Valid() {
		return false, fmt.Errorf("node %s has no front-end at the moment: %w", fe.cfg.Self, cluster.EAGAIN)
	}
	return (*fn)(ctx, q.Client), nil
}
