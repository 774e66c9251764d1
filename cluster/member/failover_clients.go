package member

import (
	"context"
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

// Floating addresses belong on the nodes that clients can reach. From feature level 7, each node
// checks that with package clientnet and adds the result to its heartbeats. The leader of group 0 asks
// a node that has lost a network to hand its addresses off, if its pool has a better one.

// newClientWatcher returns the watcher of the clients' networks, or nil if the node has no access to them.
func newClientWatcher(e *env, l *locator) *clientnet.Watcher {
	if e.cfg.ClientNetwork == nil {
		return nil
	}
	ask := func(ctx context.Context, node string, q clientnet.Question) (clientnet.Answer, error) {
		addr, ok := l.resolve(cluster.NodeID(node))
		if !ok {
			return clientnet.Answer{}, cluster.EAGAIN.Errorf("no known address for node %s", node)
		}
		a, err := e.ask(ctx, addr, request{Witness: &q})
		return a.Witness, err
	}
	return &clientnet.Watcher{Machine: *e.cfg.ClientNetwork, Ask: ask, Logger: e.log}
}

// watchClients checks the clients' networks until the node stops.
func (hc *health) watchClients() {
	if hc.clients == nil || !hc.cfg.Roles.Has(registry.RoleNFS) {
		return
	}
	var scopes registryMemo[clientnet.Scope]
	for next := wait.Tick(clientnet.Interval); ; {
		select {
		case <-next:
		case <-hc.ctx.Done():
			return
		}
		next = wait.Tick(clientnet.Interval)
		r, err := hc.groups.Registry()
		if err != nil || hc.local.Level() < cluster.Level7 {
			continue
		}
		scope := scopes.get(r, func() clientnet.Scope { return clientScope(r, hc.cfg.Self) })
		changed := hc.clients.Check(hc.ctx, scope)
		if changed {
			hc.beatSoon()
		}
	}
}

// clientScope returns what a node has to check. Its witnesses are the front-ends of its pool and then
// the other nodes, each beginning after the node itself, so that the probes are spread evenly.
func clientScope(r registry.View, self cluster.NodeID) (s clientnet.Scope) {
	pool := r.NodePool(self)
	for _, i := range r.Identities() {
		if !i.Floating() || i.Retired || i.Pool != pool {
			continue
		}
		s.Floating = append(s.Floating, i.Addr)
		if i.Node == self && i.Serving {
			s.Held = append(s.Held, i.Addr.Addr())
		}
	}
	nodes := r.Nodes()
	own := slices.IndexFunc(nodes, func(node registry.Node) bool { return node.ID == self })
	var others []string
	for k := 1; k < len(nodes); k++ {
		switch node := nodes[(own+k)%len(nodes)]; {
		case node.State != registry.NodeUp:
		case node.Pool == pool && node.Roles.Has(registry.RoleNFS):
			s.Peers = append(s.Peers, string(node.ID))
		default:
			others = append(others, string(node.ID))
		}
	}
	s.Peers = append(s.Peers, others...)
	return s
}

// clientReports returns table.Clients. The caller holds mu.
func (ld *leadership) clientReports(up map[cluster.NodeID]bool) map[cluster.NodeID]clientnet.Report {
	reports, troubled := map[cluster.NodeID]clientnet.Report{}, false
	for id, w := range ld.watcher.nodes {
		if up[id] && len(w.beat.Clients) > 0 {
			reports[id], troubled = w.beat.Clients, troubled || w.beat.Clients.Troubled()
		}
	}
	if !troubled {
		return nil
	}
	return reports
}

// preferReached returns places in which a node that clients may not reach gets no addresses if its
// pool has a better one, and gives up its own once that is certain. Without a better one it remains
// the last resort, so that a wrong verdict cannot leave an address unserved.
func preferReached(places []place) []place {
	preferred := slices.Clone(places)
	for i := range preferred {
		p := &preferred[i]
		if !p.clients.Suspect() {
			continue
		}
		for _, other := range places {
			if verdict := p.clients.Against(other.clients); other.ready && other.pool == p.pool && verdict != clientnet.NoWorse {
				p.ready, p.offNetwork = false, p.offNetwork || verdict == clientnet.Leave && !other.draining
			}
		}
		p.draining = p.draining || p.offNetwork
	}
	return preferred
}

// clientNetworks reports the nodes that have lost a network of the clients, and the addresses that they still hold.
func (d *diagnosis) clientNetworks() {
	for _, node := range d.r.Nodes() {
		report := d.t.Clients[node.ID]
		if node.ID == d.s.Self && d.n.health.clients != nil {
			report = d.n.health.clients.Report() // which needs no leader
		}
		for _, network := range report.Networks() {
			d.clientNetwork(node.ID, network, report[network])
		}
	}
}

func (d *diagnosis) clientNetwork(node cluster.NodeID, network netip.Prefix, s clientnet.Status) {
	if s.State.Failed() {
		d.Add(problem.ClientNetworkLost, string(node), "node %s has lost the clients' network of %s: %s", node, network, s.Cause)
	}
	for _, i := range d.r.Identities() {
		switch {
		case !i.Floating() || i.Node != node || !clientnet.SameNetwork(i.Addr, network):
		case s.State.Failed():
			d.Add(problem.AddressOffNetwork, i.Addr.String(), "clients of address %s wait: its node %s has lost their network", i.Addr, node)
		case slices.Contains(s.Silent, i.Addr.Addr()):
			d.Add(problem.AddressSilent, i.Addr.String(), "other nodes do not reach the NFS port of address %s, although its node %s is on their network", i.Addr, node)
		}
	}
}
