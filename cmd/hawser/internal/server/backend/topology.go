package backend

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// relayDialTimeout is how long one node of a pool has to accept a relayed call.
const relayDialTimeout = 2 * time.Second

// topology implements api.Topology.
type topology struct {
	member *member.Node
	peer   *peer.Endpoint
}

// Layout implements api.Topology.
func (t topology) Layout(ctx context.Context, fresh bool) (api.Layout, error) {
	r, err := t.member.Registry()
	if err == nil && fresh {
		r, err = t.member.RegistryAt(ctx)
	}
	if err != nil {
		return api.Layout{}, err
	}
	l := api.Layout{Volumes: slices.DeleteFunc(r.Kept(), func(v registry.Volume) bool { return v.Orphaned() }), Resolve: r.ResolvePath}
	for _, p := range r.Pools() {
		if len(p.Nodes) > 0 {
			l.Pools = append(l.Pools, p.Name)
		}
	}
	return l, nil
}

// Pool implements api.Topology.
func (t topology) Pool() (name string, replica bool) {
	return t.member.Pool(), !t.member.Metadata().Remote()
}

// Dial implements api.Topology.
func (t topology) Dial(ctx context.Context, pool string) (conn net.Conn, err error) {
	err = t.member.Metadata().TryPool(ctx, pool, func(addr string) (err error) {
		ctx, cancel := context.WithTimeout(ctx, relayDialTimeout)
		defer cancel()
		conn, err = t.peer.DialRequest(ctx, addr, api.RelayStream)
		return err
	})
	return conn, err
}
