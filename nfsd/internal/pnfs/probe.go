package pnfs

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// A client that waits for a data server cannot be interrupted, so the server must not name one
// that the client cannot reach. Each data server therefore probes the client before its first
// layout, and then for as long as it exists: it can use one layout indefinitely.

const (
	// ProbeEvery is the time between two rounds of Probes.Refresh.
	ProbeEvery = 10 * time.Second
	// probeTimeout bounds one probe, including the call to its node.
	probeTimeout = 2 * time.Second
	// refreshWorkers is the number of clients that are probed at a time.
	refreshWorkers = 16
)

// A Prober reports whether a client answers packets from a server's address and port. An error
// means that the answer is unknown.
type Prober func(ctx context.Context, server netip.AddrPort, client netip.Addr) (bool, error)

// A Route is a client's connection to the metadata server.
type Route struct {
	Client  netip.Addr
	Mounted netip.AddrPort
}

type probedClient struct {
	Route
	ready  chan struct{} // closed after the first probes
	silent []netip.Addr  // under Probes.mu; replaced, never modified
}

// Probes tracks the data servers that get no answer from each client. It is safe for concurrent use.
type Probes struct {
	probe   Prober
	servers func(Route) []netip.Addr

	mu      sync.Mutex
	clients map[uint64]*probedClient
}

// NewProbes returns Probes of the data servers that servers lists for a route.
func NewProbes(probe Prober, servers func(Route) []netip.Addr) *Probes {
	return &Probes{probe: probe, servers: servers, clients: map[uint64]*probedClient{}}
}

// Await returns the data servers that a client's next layout must not name. It probes them first
// if the client has had no layout yet.
func (p *Probes) Await(ctx context.Context, client uint64, r Route) []netip.Addr {
	p.mu.Lock()
	c, known := p.clients[client]
	if !known {
		c = &probedClient{Route: r, ready: make(chan struct{})}
		p.clients[client] = c
	}
	p.mu.Unlock()
	if !known {
		p.update(ctx, c)
		close(c.ready)
	}
	<-c.ready
	return p.Silent(client)
}

// Silent returns the data servers that got no answer in a client's latest probes. The caller
// must not modify the result.
func (p *Probes) Silent(client uint64) []netip.Addr {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.clients[client]; c != nil {
		return c.silent
	}
	return nil
}

// Affected returns the clients for which Silent returns a server.
func (p *Probes) Affected() (clients []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, c := range p.clients {
		if len(c.silent) > 0 {
			clients = append(clients, id)
		}
	}
	return clients
}

// Refresh probes again the clients that still exist, and calls lost for each that has stopped
// answering some servers.
func (p *Probes) Refresh(ctx context.Context, exists func(client uint64) bool, lost func(client uint64, r Route, servers []netip.Addr)) {
	p.mu.Lock()
	clients := maps.Clone(p.clients)
	p.mu.Unlock()
	var g errgroup.Group
	g.SetLimit(refreshWorkers)
	for id, c := range clients {
		if !exists(id) {
			p.mu.Lock()
			delete(p.clients, id)
			p.mu.Unlock()
		} else if ctx.Err() == nil {
			g.Go(func() error {
				if servers := p.update(ctx, c); len(servers) > 0 {
					lost(id, c.Route, servers)
				}
				return nil
			})
		}
	}
	_ = g.Wait() // nothing fails
}

// update probes a client, and returns the servers that have become silent. A server that cannot
// probe, as during its failover, keeps its earlier result.
func (p *Probes) update(ctx context.Context, c *probedClient) (lost []netip.Addr) {
	answered, silent := p.askAll(ctx, c.Route, p.servers(c.Route))
	if len(silent) > 0 {
		// Silence means nothing if the client's firewall drops all probes, or if it was paused.
		// So it must answer the mounted address, and then ignore the others again.
		if ok, _ := p.ask(ctx, c.Route, c.Mounted.Addr()); !ok {
			silent = nil
		}
		_, silent = p.askAll(ctx, c.Route, silent)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.silent = slices.DeleteFunc(slices.Clone(c.silent), func(a netip.Addr) bool { return slices.Contains(answered, a) })
	for _, server := range silent {
		if !slices.Contains(c.silent, server) {
			c.silent, lost = append(c.silent, server), append(lost, server)
		}
	}
	return lost
}

// askAll probes from all servers at once. One that fails is in neither result.
func (p *Probes) askAll(ctx context.Context, r Route, servers []netip.Addr) (answered, silent []netip.Addr) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, server := range servers {
		wg.Go(func() {
			ok, err := p.ask(ctx, r, server)
			mu.Lock()
			defer mu.Unlock()
			if ok {
				answered = append(answered, server)
			} else if err == nil {
				silent = append(silent, server)
			}
		})
	}
	wg.Wait()
	return answered, silent
}

func (p *Probes) ask(ctx context.Context, r Route, server netip.Addr) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return p.probe(ctx, netip.AddrPortFrom(server, r.Mounted.Port()), r.Client)
}
