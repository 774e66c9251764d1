package exports

import (
	"net/netip"
	"sync/atomic"
)

// A Grant is an export's decision for a client.
type Grant struct {
	Export *Export
	// Rule is nil if the decision needs a name lookup that is slow or has failed. The
	// client must then retry; an enclosing export does not apply instead.
	Rule    *Rule
	Limiter *Limiter // nil without limits
}

// Access is what one client may reach under one Table. It is immutable.
type Access struct {
	Table  *Table
	Grants []Grant // for the exports that match the client, or may match
}

// Config configures a Service.
type Config struct {
	// Table returns the current table. It is called for every request.
	Table func() *Table
}

// A Service decides the access of clients. It is safe for concurrent use.
type Service struct{ cfg Config }

// NewService returns a Service.
func NewService(cfg Config) *Service { return &Service{cfg} }

// A Client caches the Access of one address. It is safe for concurrent use.
type Client struct {
	service *Service
	addr    netip.Addr
	access  atomic.Pointer[Access]
}

// Client returns the Client for addr, which a connection keeps. It does not block.
func (s *Service) Client(addr netip.Addr) *Client {
	return &Client{service: s, addr: addr.Unmap().WithZone("")}
}

// Access returns the client's current access: the same pointer until a decision changes.
func (c *Client) Access() *Access {
	t := c.service.cfg.Table()
	if a := c.access.Load(); a != nil && a.Table == t {
		return a
	}
	a := &Access{Table: t}
	for i := range t.Exports {
		e := &t.Exports[i]
		var best *Rule
		for j, r := range e.Rules {
			if (!r.network.IsValid() || r.network.Contains(c.addr)) && (best == nil || r.kind < best.kind) {
				best = &e.Rules[j]
			}
		}
		if best == nil {
			continue
		}
		g := Grant{Export: e}
		if best.network.IsValid() || best.kind == kindAnyone {
			g.Rule = best
			if best.Options.Limits != (Limits{}) {
				g.Limiter = &Limiter{limits: best.Options.Limits}
			}
		}
		a.Grants = append(a.Grants, g)
	}
	c.access.Store(a)
	return a
}
