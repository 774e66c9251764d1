package exports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/internal/lastgood"
)

// slowAfter is how long a lookup can delay the use of a later, more restrictive rule.
const slowAfter = time.Second

// A matcher evaluates rules for one address, from cached lookups. It never blocks.
type matcher struct {
	service *Service
	table   *Table
	addr    netip.Addr
	now     time.Time

	usedNames bool
	lapsed    bool               // the latest match has used the former answer for a name that DNS no longer has
	pending   *attempt           // a lookup in progress that left an export undecided
	awaited   []lastgood.Service // those whose failures left a rule undecided
	// trace, if set, receives each evaluated rule and the results of match.
	trace func(r *Rule, matched bool, unknown *attempt)
}

// A doubt is a rule whose lookup has no current answer.
type doubt struct {
	rule          *Rule
	matchedBefore bool
	attempt       *attempt
}

// decide returns whether e applies, or may apply, and its Grant without a Limiter.
func (m *matcher) decide(e *Export) (_ Grant, applies bool) {
	rule, lapsed, doubts := m.firstMatch(e)
	if lapsed != nil {
		switch widens, narrows := m.effectOfLapse(e, lapsed, rule); {
		case widens && narrows:
			doubts = append(doubts, doubt{lapsed, true, &attempt{service: lastgood.DNS, err: lastgood.ErrMissing}})
		case widens:
			rule = lapsed
		}
	}
	g := Grant{Export: e, Rule: rule}
	for _, d := range doubts {
		grantsNoMore := rule != nil && rule.Options.within(&d.rule.Options)
		missing := errors.Is(d.attempt.err, lastgood.ErrMissing) && !d.matchedBefore
		if grantsNoMore && (missing || d.rule.Options.within(&rule.Options)) {
			continue
		}
		m.await(d.attempt)
		g.Undecided = append(g.Undecided, d.rule)
		if !grantsNoMore || !m.canSkip(d) {
			g.Rule = nil
		}
	}
	return g, rule != nil || len(doubts) > 0
}

// effectOfLapse reports whether the client would gain or lose rights without a rule of e, whose name DNS no longer
// has. The client would then get next or, if that is nil, the rule of an enclosing export. It must gain nothing.
func (m *matcher) effectOfLapse(e *Export, lapsed, next *Rule) (widens, narrows bool) {
	successors := []*Rule{next}
	untraced := matcher{service: m.service, addr: m.addr, now: m.now}
	for i := range m.table.Exports {
		if outer := &m.table.Exports[i]; next == nil && m.table.encloses(outer, e) {
			rule, _, _ := untraced.firstMatch(outer)
			successors = append(successors, rule)
		}
	}
	for _, r := range successors {
		if r != nil {
			widens = widens || !r.Options.within(&lapsed.Options)
			narrows = narrows || !lapsed.Options.within(&r.Options)
		}
	}
	return widens, narrows
}

// await notes that a decision needs the answer to a lookup.
func (m *matcher) await(a *attempt) {
	if a.err == nil && (m.pending == nil || a.started.After(m.pending.started)) {
		m.pending = a
	}
	failing := a.err != nil || m.now.Sub(a.started) >= overdueAfter
	if failing && !slices.Contains(m.awaited, a.service) {
		m.awaited = append(m.awaited, a.service)
	}
}

// firstMatch returns the first certain match by precedence, and the doubts before it. lapsed is the
// first earlier rule that matched until DNS lost a name.
func (m *matcher) firstMatch(e *Export) (_, lapsed *Rule, doubts []doubt) {
	for k := range kindFallback + 1 {
		for i := range e.Rules {
			r := &e.Rules[i]
			if r.rank() != k {
				continue
			}
			matched, unknown := m.match(r)
			if m.trace != nil {
				m.trace(r, matched, unknown)
			}
			switch {
			case unknown != nil:
				doubts = append(doubts, doubt{r, matched, unknown})
			case matched && m.lapsed:
				lapsed = cmp.Or(lapsed, r)
			case matched:
				return r, lapsed, doubts
			}
		}
	}
	return nil, lapsed, doubts
}

// canSkip reports whether a later rule that grants less may serve the requests that it allows, so that one
// unresolvable name does not stall a whole network. A client that matched d's rule before keeps waiting.
func (m *matcher) canSkip(d doubt) bool {
	slow := d.attempt.err != nil || m.now.Sub(d.attempt.started) >= slowAfter
	return slow && !d.matchedBefore
}

// match reports whether r matches. If unknown is set, matched rests on expired answers.
func (m *matcher) match(r *Rule) (matched bool, unknown *attempt) {
	m.lapsed = false
	if r.kind == kindAnyone || r.network.IsValid() {
		return r.kind == kindAnyone || r.network.Contains(m.addr), nil
	}
	if !m.addr.IsValid() {
		return false, nil
	}
	m.usedNames = true
	switch r.kind {
	case kindHost:
		return m.isHost(r.Client)
	case kindNetgroup:
		return m.inNetgroup(r.Client[1:])
	}
	names, unknown := m.lookUp(m.service.names, m.addr)
	return slices.ContainsFunc(names, func(name string) bool {
		ok, _ := path.Match(r.Client, name) // ParseRule checked the pattern
		return ok
	}), unknown
}

// lookUp returns the answer of DNS for a key. If that is empty, it returns the former answer and sets m.lapsed.
func (m *matcher) lookUp[K comparable, V listing](c *lookupCache[K, V], key K) (V, *attempt) {
	value, unknown := c.get(key, m.now)
	if len(value) == 0 {
		value, m.lapsed = c.former.Last(fmt.Sprint(key)).Value, true
	}
	return value, unknown
}

func (m *matcher) isHost(name string) (bool, *attempt) {
	addrs, unknown := m.lookUp(m.service.hosts, name)
	return hasAddr(addrs, m.addr), unknown
}

func (m *matcher) inNetgroup(group string) (bool, *attempt) {
	members, unknownGroup := m.service.netgroups.get(group, m.now)
	if members[m.addr.String()] {
		return true, unknownGroup
	}
	names, unknownNames := m.lookUp(m.service.names, m.addr)
	unknown := cmp.Or(unknownGroup, unknownNames)
	if slices.ContainsFunc(names, func(name string) bool { return members[name] }) {
		return true, unknown
	}
	var unknownShort *attempt
	for _, name := range names {
		// A member without a domain must resolve to the client, or any domain could claim it.
		if short, _, _ := strings.Cut(name, "."); members[short] {
			matched, a := m.isHost(short)
			if matched {
				return true, cmp.Or(unknown, a)
			}
			unknownShort = cmp.Or(unknownShort, a)
		}
	}
	return false, cmp.Or(unknown, unknownShort)
}

// wait reports whether the lookup finished before ctx ended and within limit of its start.
func (a *attempt) wait(ctx context.Context, limit time.Duration) bool {
	if a == nil || a.done == nil {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, a.started.Add(limit))
	defer cancel()
	select {
	case <-a.done:
		return true
	case <-ctx.Done():
		return false
	}
}

// within reports whether o grants no access that other does not. Limits do not count.
func (o *Options) within(other *Options) bool {
	for _, f := range []Flavor{None, Sys, Krb5, Krb5i, Krb5p} {
		p, allowed := o.For(f)
		q, ok := other.For(f)
		if allowed && o.AdmitsRDMA(f) && !other.AdmitsRDMA(f) {
			return false
		}
		if allowed && (!ok || q.ReadOnly && !p.ReadOnly || q.RootSquash && !p.RootSquash || q.AllSquash != p.AllSquash) {
			return false
		}
	}
	return o.Transports&^other.Transports == 0 && (o.Secure || !other.Secure) && (!o.InsecureLocks || other.InsecureLocks) &&
		o.AnonUID == other.AnonUID && o.AnonGID == other.AnonGID
}
