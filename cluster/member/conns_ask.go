package member

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// AskConns asks the other front-ends for the client ends of an identity's connections. A node
// that takes the identity over lacks them if it has just restarted, or if the previous node
// could not reach it. found is called, one call at a time, with those that are neither in
// known nor in an earlier call. AskConns returns when all have answered, or within seconds.
func (n *Node) AskConns(ctx context.Context, id cluster.IdentityID, known []netip.AddrPort, found func([]netip.AddrPort)) {
	r, err := n.groups.Registry()
	if err != nil {
		return
	}
	var mu sync.Mutex
	seen := map[netip.AddrPort]bool{}
	repeated := func(c netip.AddrPort) bool {
		was := seen[c]
		seen[c] = true
		return was
	}
	for _, c := range known {
		seen[c] = true
	}
	ctx, cancel := context.WithTimeout(ctx, 3*connsTimeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, node := range r.Nodes() {
		if node.ID == n.cfg.Self || node.State == registry.NodeRemoved || !node.Roles.Has(registry.RoleNFS) {
			continue
		}
		wg.Go(func() {
			a, err := n.ask(ctx, node.PeerAddr, request{Conns: &connsRequest{ID: id}})
			if err != nil {
				return
			}
			conns, _ := unpackConns(a.Conns) // a malformed list counts as empty
			mu.Lock()
			defer mu.Unlock()
			if conns = slices.DeleteFunc(conns, repeated); len(conns) > 0 {
				found(conns)
			}
		})
	}
}

// serve takes a list of client ends. A request without an epoch asks for this node's list
// instead. Older releases ignore it as outdated, and answer with none.
func (c *connTable) serve(q connsRequest) (packed []byte) {
	if q.Epoch != 0 {
		c.hear(q)
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lists[q.ID].packed
}
