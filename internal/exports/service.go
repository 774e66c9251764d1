package exports

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/internal/totals"
)

const (
	requestWait  = 100 * time.Millisecond // how long requests wait for a new lookup
	recheckEvery = 2 * time.Second        // for decisions that depend on lookups
)

// A Grant is an export's decision for a client.
type Grant struct {
	Export *Export
	// Rule is nil if the decision needs a name lookup that is slow or has failed. The
	// client must then retry; an enclosing export does not apply instead.
	Rule    *Rule
	Limiter *Limiter // nil if Rule is
	// Undecided are the earlier rules that lack an answer, and that grant more than Rule.
	// A request that one of them would treat differently must be retried.
	Undecided []*Rule
}

func (g Grant) equal(other Grant) bool {
	return g.Export == other.Export && g.Rule == other.Rule && g.Limiter == other.Limiter && slices.Equal(g.Undecided, other.Undecided)
}

// Access is what one client may reach under one Table, and through its Attachments. It is immutable.
type Access struct {
	Table  *Table
	Grants []Grant // for the exports that match the client, or may match
	Scoped []Dir   // of Table.Scoped, likewise
	// Attached is a version of the Attachments. It is higher after the client's have changed.
	Attached uint64

	awaited []lastgood.Service // those whose failures leave a rule undecided
	kept    *lastgood.Store
}

// NoteDelay tells health that one of the client's requests was delayed, if a failed lookup may be the cause.
func (a *Access) NoteDelay() {
	for _, service := range a.awaited {
		a.kept.NoteWaiting(service)
	}
}

// Config configures a Service.
type Config struct {
	// Table returns the current table. It is called for every request.
	Table       func() *Table
	Attachments *Attachments    // nil: none
	Resolver    Resolver        // nil: the node's name services
	Kept        *lastgood.Store // nil: the last answers end with the Service
}

// A Service decides the access of clients. It is safe for concurrent use.
type Service struct {
	table     func() *Table
	attached  *Attachments
	resolver  Resolver
	kept      *lastgood.Store
	hosts     *lookupCache[string, []netip.Addr]
	names     *lookupCache[netip.Addr, []string]
	netgroups *lookupCache[string, map[string]bool]
	users     *userDebts
	totals    *totals.Table
	ruleUsage ledger[RuleName]
	userUsage ledger[uint32]

	mu      sync.Mutex
	clients map[netip.Addr]weak.Pointer[Client]
}

// NewService returns a Service.
func NewService(cfg Config) *Service {
	r, kept := cfg.Resolver, cmp.Or(cfg.Kept, lastgood.New(lastgood.Config{}))
	if r == nil {
		// Without StrictErrors, a lost A query beside an answered AAAA query looks like a full answer.
		r = systemResolver{&net.Resolver{StrictErrors: true}}
	}
	hosts := lastgood.Table[[]netip.Addr]{Store: kept, Service: lastgood.DNS, Kind: "host"}
	names := lastgood.Table[[]string]{Store: kept, Service: lastgood.DNS, Kind: "the name of"}
	netgroups := lastgood.Table[map[string]bool]{Store: kept, Service: lastgood.Users, Kind: "netgroup"}
	return &Service{
		table: cfg.Table, attached: cmp.Or(cfg.Attachments, new(Attachments)), resolver: r, clients: map[netip.Addr]weak.Pointer[Client]{},
		users: &userDebts{debts: map[userKey]debt{}}, totals: totals.NewTable(), kept: kept,
		hosts: newLookupCache(hosts, 256, r.Addrs),
		names: newLookupCache(names, 1024, func(ctx context.Context, addr netip.Addr) ([]string, error) {
			return confirmedNames(ctx, r, addr)
		}),
		netgroups: newLookupCache(netgroups, 32, func(ctx context.Context, name string) (map[string]bool, error) {
			return netgroupMembers(ctx, r, name)
		}),
	}
}

// Close cancels the lookups in progress and waits for them.
func (s *Service) Close() {
	s.hosts.close()
	s.names.close()
	s.netgroups.close()
}

// A Client caches the Access of one address. It is safe for concurrent use.
type Client struct {
	service *Service
	addr    netip.Addr
	mu      sync.Mutex // serializes updates
	current atomic.Pointer[decision]
}

type decision struct {
	access   *Access
	recheck  time.Time // zero if no lookup was involved
	attached []Export
	version  uint64 // of the Attachments, when attached was last seen to be current
}

func (d *decision) expired() bool { return !d.recheck.IsZero() && time.Until(d.recheck) <= 0 }

// isCurrent reports whether d rests on the current table and attachments.
func (s *Service) isCurrent(d *decision) bool {
	return d.access.Table == s.table() && d.version == s.attached.Version()
}

// Client returns the Client for addr without blocking. A connection must keep it: the
// connections of an address share their limiters as long as one of them does.
func (s *Service) Client(addr netip.Addr) *Client {
	addr = canonicalAddr(addr)
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.clients[addr].Value()
	if c == nil {
		c = &Client{service: s, addr: addr}
		c.current.Store(&decision{access: &Access{}})
		s.clients[addr] = weak.Make(c)
		runtime.AddCleanup(c, forgetClient, clientKey{weak.Make(s), addr})
	}
	return c
}

// A clientKey must not keep the Service alive, whose owner may reference the Client.
type clientKey struct {
	service weak.Pointer[Service]
	addr    netip.Addr
}

func forgetClient(k clientKey) {
	s := k.service.Value()
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients[k.addr].Value() == nil {
		delete(s.clients, k.addr)
	}
}

// Access returns the client's current access: the same pointer until a decision changes.
// It waits up to 100 ms for lookups that have just started.
func (c *Client) Access() *Access {
	if d := c.current.Load(); c.service.isCurrent(d) && !d.expired() {
		return d.access
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestWait)
	defer cancel()
	for {
		d, pending := c.update()
		if !pending.wait(ctx, requestWait) && c.service.isCurrent(d) {
			return d.access
		}
	}
}

// update evaluates the table and the attachments. It also returns a lookup that an export is waiting for.
func (c *Client) update() (*decision, *attempt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, old := c.service.table(), c.current.Load()
	attached, version := c.service.attached.At(c.addr)
	if old.access.Table == t && sameSlice(old.attached, attached) && !old.expired() {
		renewed := *old
		renewed.version = version
		c.current.Store(&renewed)
		return &renewed, nil
	}
	m := matcher{service: c.service, table: t, addr: c.addr, now: time.Now()}
	d := &decision{access: &Access{Table: t, Attached: version}, attached: attached, version: version}
	limiters := old.access.limiters()
	for i := range t.Exports {
		e := &t.Exports[i]
		if g, applies := m.decide(e); applies && exportOf(attached, e.Dir) == nil {
			g.Limiter = c.limiter(limiters[e.Dir], e, g.Rule, ownTotals)
			d.access.Grants = append(d.access.Grants, g)
		}
	}
	for i := range attached {
		e := &attached[i]
		d.access.Grants = append(d.access.Grants, Grant{Export: e, Rule: &e.Rules[0], Limiter: c.limiter(limiters[e.Dir], e, &e.Rules[0], claimTotals)})
	}
	d.access.awaited, d.access.kept = m.awaited, c.service.kept
	for i := range t.Scoped {
		if _, applies := m.decide(&t.Scoped[i]); applies {
			d.access.Scoped = append(d.access.Scoped, t.Scoped[i].Dir)
		}
	}
	sameGrants := slices.EqualFunc(old.access.Grants, d.access.Grants, Grant.equal) && slices.Equal(old.access.awaited, d.access.awaited)
	if old.access.Table == t && sameGrants && slices.Equal(old.access.Scoped, d.access.Scoped) {
		d.access = old.access
	}
	switch {
	case m.pending != nil && m.now.Sub(m.pending.started) < requestWait:
		d.recheck = m.now // other requests wait for it too
	case m.pending != nil:
		d.recheck = m.now.Add(requestWait)
	case m.usedNames:
		d.recheck = m.now.Add(recheckEvery)
	}
	c.current.Store(d)
	return d, m.pending
}

// limiters returns the limiters of the grants, by directory.
func (a *Access) limiters() map[Dir]*Limiter {
	limiters := make(map[Dir]*Limiter, len(a.Grants))
	for _, g := range a.Grants {
		limiters[g.Export.Dir] = g.Limiter
	}
	return limiters
}

// limiter returns the limiter for a rule of e. It keeps the client's debt from the directory's old
// limiter, which may be nil, if the client's limits are unchanged. sharers names the clients that share the rule's totals.
func (c *Client) limiter(old *Limiter, e *Export, r *Rule, sharers func(*Rule) string) *Limiter {
	if r == nil {
		return nil
	}
	if old != nil && old.export == e && old.rule == r {
		return old
	}
	l := &Limiter{service: c.service, export: e, rule: r, options: &r.Options}
	if r.Options.hasTotals() {
		l.id = ruleID(e.Dir, sharers(r))
	}
	switch {
	case old != nil && old.options.Limits == r.Options.Limits:
		l.client = old.client
	case r.Options.Limits != (Limits{}):
		l.client = new(clientDebt)
	}
	return l
}
