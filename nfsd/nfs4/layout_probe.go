package nfs4

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/pnfs"
)

// route returns the two ends of the request's connection. They are invalid if it has none.
func (c *compound) route() pnfs.Route {
	if c.call.Conn == nil {
		return pnfs.Route{}
	}
	client, _ := netip.ParseAddrPort(c.call.Conn.RemoteAddr().String())
	mounted, _ := netip.ParseAddrPort(c.call.Conn.LocalAddr().String())
	return pnfs.Route{Client: client.Addr(), Mounted: mounted}
}

// silentServers returns the data servers whose probes the client does not answer.
func (c *compound) silentServers(r pnfs.Route) []netip.Addr {
	if !r.Client.IsValid() {
		return nil
	}
	return c.p.probes.Await(c.call.Context(), c.client.ID, r)
}

func (p *Program) newProbes() *pnfs.Probes {
	probe := func(ctx context.Context, server netip.AddrPort, client netip.Addr) (bool, error) {
		return p.cfg.ProbeClient(ctx, server, client)
	}
	return pnfs.NewProbes(probe, func(r pnfs.Route) (others []netip.Addr) {
		for _, s := range p.cfg.DataServers() {
			if s.Addr.Contains(r.Mounted.Addr()) && s.Addr.Addr() != r.Mounted.Addr() {
				others = append(others, s.Addr.Addr())
			}
		}
		return others
	})
}

// refreshProbes repeats the probes until ctx ends.
//
// If a client has lost a data server, a recall keeps its later requests from going there. Those
// that it has already sent wait until a new connection fails, but Linux keeps the old one for six
// minutes, even if its packets are rejected. So the data server resets that connection.
func (p *Program) refreshProbes(ctx context.Context) {
	exists := func(id uint64) bool { return p.state.Client(id) != nil }
	lost := func(id uint64, r pnfs.Route, servers []netip.Addr) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		var wg sync.WaitGroup
		defer wg.Wait()
		if client := p.state.Client(id); client != nil {
			wg.Go(func() { p.recallLayouts(client) })
		}
		for _, server := range servers {
			p.log.Warn("client no longer reaches a pNFS data server; check routes and firewalls", "client", r.Client, "address", server)
			wg.Go(func() { p.cfg.ResetClient(ctx, server, r.Client) })
		}
	}
	for wait.Sleep(ctx, pnfs.ProbeEvery) {
		if p.gate.IsOpen() {
			p.probes.Refresh(ctx, exists, lost)
		}
	}
}

// UnreachableDataServers returns, for each data server that some clients cannot reach, the sorted
// addresses of those clients. Their layouts leave it out.
func (p *Program) UnreachableDataServers() map[netip.Addr][]string {
	clients, servers := map[netip.Addr][]string{}, p.cfg.DataServers()
	add := func(id uint64, server netip.Addr) {
		client := p.state.Client(id)
		if client != nil && slices.ContainsFunc(servers, func(s DataServer) bool { return s.Addr.Addr() == server }) {
			clients[server] = append(clients[server], client.Peer)
		}
	}
	for _, id := range p.probes.Affected() {
		for _, server := range p.probes.Silent(id) {
			add(id, server)
		}
	}
	for id, server := range p.reach.Relapsed(p.cfg.Now()) {
		add(id, server)
	}
	for server, list := range clients {
		slices.Sort(list)
		clients[server] = slices.Compact(list)
	}
	return clients
}
