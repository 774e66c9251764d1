package exports

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"time"
)

// An Explanation is the decision for one client and path, with its reasons.
type Explanation struct {
	Export *Export // nil: access is denied
	Rule   *Rule   // nil with an Export: undecided, as in a Grant
	Steps  []string
}

// Explain decides addr's access to a path, whose directories are listed from the innermost
// to Root. It uses the same cache as requests do, but waits for lookups until ctx ends.
func (s *Service) Explain(ctx context.Context, t *Table, addr netip.Addr, dirs []Dir) Explanation {
	for {
		m := matcher{service: s, table: t, addr: canonicalAddr(addr), now: time.Now()}
		if x := m.explain(t, dirs); !m.pending.wait(ctx, 2*lookupTimeout) {
			return x
		}
	}
}

func (m *matcher) explain(t *Table, dirs []Dir) (x Explanation) {
	attached, _ := m.service.attached.At(m.addr)
	for _, dir := range dirs {
		e := cmp.Or(exportOf(attached, dir), exportOf(t.Exports, dir))
		if e == nil {
			continue
		}
		m.trace = func(r *Rule, matched bool, unknown *attempt) {
			x.Steps = append(x.Steps, fmt.Sprintf("%s %s: %s", QuotePath(e.Path), r, m.outcome(r, matched, unknown)))
		}
		if g, applies := m.decide(e); applies {
			x.Export, x.Rule = e, g.Rule
			break
		}
	}
	if len(x.Steps) == 0 {
		x.Steps = []string{"no export contains the path"}
	}
	return x
}

func (m *matcher) outcome(r *Rule, matched bool, unknown *attempt) string {
	switch {
	case unknown != nil && unknown.err != nil:
		return unknown.err.Error()
	case unknown != nil:
		return "the name lookup has not finished"
	case matched && m.lapsed:
		return "matched until its name left DNS, so the client gets no more than this rule allows"
	case matched:
		return "matches"
	case r.network.IsValid():
		return "does not match"
	case r.kind == kindHost:
		addrs, _ := m.service.hosts.get(r.Client, m.now)
		return fmt.Sprintf("does not match; the host's addresses are %v", addrs)
	}
	names, _ := m.service.names.get(m.addr, m.now)
	return fmt.Sprintf("does not match; the client's forward-confirmed names are %q", names)
}

// Resolve returns the addresses of a client that is given by address or host name.
func (s *Service) Resolve(ctx context.Context, client string) (addrs []netip.Addr, _ error) {
	r, err := ParseRule(client)
	if err != nil || r.kind != kindHost || r.written != "" {
		return nil, fmt.Errorf("invalid client %q: expected one address or host name", client)
	}
	if r.network.IsValid() {
		return []netip.Addr{r.network.Addr()}, nil
	}
	found, err := s.resolver.Addrs(ctx, r.Client)
	if err == nil && len(found) == 0 {
		err = fmt.Errorf("host %s has no address", client)
	}
	for _, addr := range found {
		addrs = append(addrs, canonicalAddr(addr))
	}
	return addrs, err
}
