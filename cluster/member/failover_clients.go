package member

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

// Floating addresses belong on the nodes that clients can reach. Each node
// checks that with package clientnet and adds the result to its heartbeats. The leader of group 0 asks
// a node that has lost a network to hand its addresses off, if its pool has a better one.
// It also moves an address that fails alone, unless that has already failed on another node.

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
	defer hc.clients.Wait()
	var scopes registryMemo[clientnet.Scope]
	for next := wait.Tick(clientnet.Interval); ; {
		select {
		case <-next:
		case <-hc.ctx.Done():
			return
		}
		next = wait.Tick(clientnet.Interval)
		r, err := hc.groups.Registry()
		if err != nil {
			continue
		}
		scope := scopes.get(r, func() clientnet.Scope { return clientScope(r, hc.cfg.Self) })
		for _, report := range hc.view().Clients {
			scope.Unusable = append(scope.Unusable, report.Unusable()...)
		}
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
	s.FrontEnds = len(s.Peers)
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

// preferUsable returns places in which a node on which an address has recently failed gets no more, and gives up
// those that still fail, if its pool has a better one. An address that has failed on two nodes counts against neither.
func preferUsable(places []place) []place {
	failures := clientnet.CountFailures(func(yield func(clientnet.Report) bool) {
		for _, p := range places {
			if !yield(p.clients) {
				return
			}
		}
	})
	if len(failures) == 0 {
		return places
	}
	better := map[string]bool{} // by pool
	for _, p := range places {
		better[p.pool] = better[p.pool] || p.ready && !p.draining && !failures.Blames(p.clients)
	}
	preferred := slices.Clone(places)
	for i := range preferred {
		p := &preferred[i]
		p.steady = p.steady && !p.clients.Troubled() // failback would be a second move
		if better[p.pool] && failures.Blames(p.clients) {
			p.ready, p.unusable = false, slices.DeleteFunc(p.clients.Unusable(), failures.Follows)
		}
	}
	return preferred
}

// usable reports whether clients can be expected to reach an address that moves to a node.
func (t *table) usable(id cluster.NodeID) bool {
	report := t.Clients[id]
	return !report.Troubled() || !report.Failed() && !clientnet.CountFailures(maps.Values(t.Clients)).Blames(report)
}

// ClientNetworks returns this node's latest verdicts on the clients' networks. It does not block.
func (n *Node) ClientNetworks() clientnet.Report {
	if n.health.clients == nil {
		return nil
	}
	return n.health.clients.Report()
}

// UncheckedAddresses says why no other node checks that clients could use this node's addresses. It omits what
// Status reports as a problem.
func (n *Node) UncheckedAddresses() (reasons []string) {
	for _, p := range n.health.uncheckedAddresses(false) {
		reasons = append(reasons, p.Text)
	}
	if n.health.lacksNetworkToCheck() {
		reasons = append(reasons, "the check that clients can use this node's NFS port is off: its pool has no floating address")
	}
	return reasons
}

// lacksNetworkToCheck reports whether other front-ends could call this one, if a floating address named the clients' network.
func (hc *health) lacksNetworkToCheck() bool {
	r, err := hc.groups.Registry()
	if err != nil || hc.clients == nil || !hc.cfg.Roles.Has(registry.RoleNFS) {
		return false
	}
	scope := clientScope(r, hc.cfg.Self)
	return len(scope.Floating) == 0 && scope.FrontEnds > 0
}

// uncheckedAddresses returns either the gaps in the check of this node's addresses that are warnings, or the others.
// A firewall is a warning, because it may stop the clients too.
func (hc *health) uncheckedAddresses(warnings bool) (list problem.List) {
	if hc.clients == nil {
		return nil
	}
	gaps, self := hc.clients.Gaps(), hc.cfg.Self
	for _, network := range slices.SortedFunc(maps.Keys(gaps), netip.Prefix.Compare) {
		gap := gaps[network]
		if isWarning := gap == clientnet.Blocked; isWarning == warnings {
			list.Add(problem.AddressesUnchecked, string(self),
				"the check that clients can use node %s on the network of %s is off: %s", self, network, gapCauses[gap])
		}
	}
	return list
}

var gapCauses = map[clientnet.Gap]string{
	clientnet.Disabled:  "addresses.probe is false",
	clientnet.NoWitness: "no other node of its pool can call it there",
	clientnet.Blocked:   "a firewall keeps the other nodes from its NFS port, and may stop clients too",
}

// clientNetworks reports the nodes that have lost a network of the clients, and the addresses that they still hold.
func (d *diagnosis) clientNetworks() {
	d.List = append(d.List, d.n.health.uncheckedAddresses(true)...)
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

func (d *diagnosis) unusableAddress(i registry.Identity, cause string) {
	if clientnet.CountFailures(maps.Values(d.t.Clients)).Follows(i.Addr.Addr()) {
		cause += "; moving it has not helped, so another machine has probably taken the address"
	}
	d.Add(problem.AddressUnusable, i.Addr.String(), "clients cannot use address %s on node %s: %s", i.Addr, i.Node, cause)
}

func (d *diagnosis) clientNetwork(node cluster.NodeID, network netip.Prefix, s clientnet.Status) {
	if s.Closed {
		d.Add(problem.NFSPortClosed, string(node), "new clients cannot use the NFS port of node %s: %s", node, s.Cause)
	} else if s.State.Failed() {
		d.Add(problem.ClientNetworkLost, string(node), "node %s has lost the clients' network of %s: %s", node, network, s.Cause)
	}
	for _, i := range d.r.Identities() {
		switch {
		case !i.Floating() || i.Node != node || !clientnet.SameNetwork(i.Addr, network):
		case s.Closed:
			d.Add(problem.AddressUnusable, i.Addr.String(), "new clients cannot use address %s: its node %s has a closed port", i.Addr, node)
		case s.Unusable[i.Addr.Addr()] != "":
			d.unusableAddress(i, s.Unusable[i.Addr.Addr()])
		case s.State.Failed():
			d.Add(problem.AddressOffNetwork, i.Addr.String(), "clients of address %s wait: its node %s has lost their network", i.Addr, node)
		}
	}
}
