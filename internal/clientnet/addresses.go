package clientnet

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// callEvery is how often a witness calls each address of a node. It calls again at once after a failure.
	callEvery = 10 * time.Second
	// An address is unusable after condemnAfter failed inquiries in a row, which must take at least condemnSpan.
	condemnAfter = 3
	condemnSpan  = 5 * time.Second
	// muteSpan replaces condemnSpan if the port accepts connections, because the node may only be slow.
	muteSpan = 30 * time.Second
	// blockedSpan replaces it if the failures prove only that the witnesses cannot check the address.
	blockedSpan = 20 * time.Second
	// settleFor is how long an address is not called after it was assigned to the node.
	settleFor = 3 * time.Second
	// takeoverFor is how long the node may then take to configure it.
	takeoverFor = time.Minute
	// verdictFor is how long a verdict lasts without any witness.
	verdictFor = time.Minute
	// shunFor is how long a node remembers that an address has failed on it.
	shunFor = 10 * time.Minute
)

// A target is an address that witnesses call: the node's own, or a floating one that it holds.
type target struct {
	added     time.Time
	due       time.Time // of the next inquiry
	testified time.Time // when an inquiry last had a result
	known     bool      // it has answered a call

	failing time.Time // the start of the first of the failed inquiries in a row; zero if there is none
	mute    bool      // the last of those has met an open port
	strikes int       // how many of the last of those have shown that the fault is the target's alone

	fault   string // why clients cannot use it; empty if they can
	blocked bool   // the witnesses fail, but clients may not
}

func newTarget(now time.Time) *target {
	return &target{added: now, due: now.Add(settleFor), testified: now}
}

// forgetFailures ends the series of failed inquiries, but keeps the verdict.
func (t *target) forgetFailures() { t.failing, t.strikes = time.Time{}, 0 }

// addressChecks follows the addresses of a node on one network.
type addressChecks struct {
	own      netip.AddrPort // invalid if the node does not listen on its own address there
	targets  map[netip.AddrPort]*target
	failedAt map[netip.Addr]time.Time // when each floating address was last unusable here, or afterwards elsewhere
	doubted  []string                 // see inquiry
	turn     int                      // rotates the witnesses and the controls
	running  chan finding             // of the inquiry in progress; nil if there is none
}

// step takes the finding of the last inquiry, and starts the next one that is due.
func (c *addressChecks) step(ctx context.Context, n *network, held []netip.Addr, s Scope) {
	now := time.Now()
	c.follow(n, held, now)
	select {
	case f := <-c.running:
		c.running = nil
		c.judge(n, f, now)
	default:
	}
	c.expire(s, now)
	at, t := c.next(now)
	if c.running != nil || t == nil {
		return
	}
	if !c.ready(n, at, t, now) {
		t.forgetFailures()
		t.due = now.Add(settleFor)
		return
	}
	q, done := c.prepare(n, at, t, s), make(chan finding, 1)
	c.running = done
	n.w.inquiries.Go(func() { done <- q.run(ctx) })
}

// follow makes the targets those that the node has now.
func (c *addressChecks) follow(n *network, held []netip.Addr, now time.Time) {
	if c.targets == nil {
		c.targets, c.failedAt = map[netip.AddrPort]*target{}, map[netip.Addr]time.Time{}
	}
	if static := n.link.Own; static != c.own.Addr() {
		c.own = netip.AddrPort{}
		if port := n.w.OwnPort(static); port != 0 {
			c.own = netip.AddrPortFrom(static, port)
		}
	}
	maps.DeleteFunc(c.targets, func(at netip.AddrPort, _ *target) bool { return at != c.own && !slices.Contains(held, at.Addr()) })
	if c.own.IsValid() && c.targets[c.own] == nil {
		c.targets[c.own] = newTarget(now)
	}
	for _, addr := range held {
		if at := netip.AddrPortFrom(addr, n.w.Port); c.targets[at] == nil {
			c.targets[at] = newTarget(now)
		}
	}
}

// expire drops the verdicts that no witness confirms, and the old failures of floating addresses. A failure
// stays while the address fails on another node, so that the address is not moved a second time.
func (c *addressChecks) expire(s Scope, now time.Time) {
	for at, t := range c.targets {
		if now.Sub(t.testified) > verdictFor {
			t.fault, t.blocked = "", false
		}
		if t.fault != "" && at != c.own {
			c.failedAt[at.Addr()] = now
		}
	}
	for addr, at := range c.failedAt {
		switch {
		case slices.Contains(s.Unusable, addr):
			c.failedAt[addr] = now
		case now.Sub(at) > shunFor:
			delete(c.failedAt, addr)
		}
	}
}

// next returns the target to call, or nil. The node's own port comes first, because its failure would explain all others.
func (c *addressChecks) next(now time.Time) (at netip.AddrPort, next *target) {
	own := c.targets[c.own]
	if own != nil && !own.due.After(now) {
		return c.own, own
	}
	if own != nil && (own.fault != "" || own.strikes > 0) {
		return at, nil
	}
	for x, t := range c.targets {
		if !t.due.After(now) && (next == nil || t.due.Before(next.due)) {
			at, next = x, t
		}
	}
	return at, next
}

// ready reports whether a target should answer, and witnesses could show that.
func (c *addressChecks) ready(n *network, at netip.AddrPort, t *target, now time.Time) bool {
	if n.last.State != Reached || !n.witnesses.known {
		return false
	}
	configured, serving := n.w.Serving()
	overdue := !t.known && now.Sub(t.added) > takeoverFor
	return serving && (at == c.own || slices.Contains(configured, at.Addr()) || overdue)
}

// prepare chooses the witnesses and the controls of an inquiry.
func (c *addressChecks) prepare(n *network, at netip.AddrPort, t *target, s Scope) *inquiry {
	if t.strikes == 0 { // otherwise the last choice has had a control that answers
		c.turn++
	}
	c.doubted = slices.DeleteFunc(c.doubted, func(node string) bool { return !slices.Contains(s.Peers, node) })
	q := &inquiry{
		w: n.w, network: n.name, source: n.source, target: at, began: time.Now(),
		doubted: slices.Clone(c.doubted), urgent: !t.failing.IsZero(),
	}
	// The likeliest peers take turns to be the first, so that a broken path is found while other witnesses can show it.
	// All take turns if those prove nothing, because they may share the fault.
	candidates := s.Peers
	if s.FrontEnds > 0 {
		candidates = s.Peers[:s.FrontEnds]
	}
	if t.failing.IsZero() && time.Since(t.testified) < 2*callEvery {
		candidates = candidates[:min(len(candidates), maxWitnesses)]
	}
	q.witnesses = some(candidates, c.turn)
	var others []netip.AddrPort
	for _, p := range s.Floating {
		// A node's call to an address that it holds would pass no filter. See siblingAnswers.
		if SameNetwork(p, n.name) && !slices.Contains(s.Held, p.Addr()) {
			others = append(others, netip.AddrPortFrom(p.Addr(), n.w.Port))
		}
	}
	// A firewall may treat the two kinds of addresses differently, so a control is of the target's kind if possible.
	if at != c.own {
		q.controls = some(others, c.turn)
	}
	return q
}

// some returns up to maxWitnesses elements of a list, from a position that depends on turn.
func some[T any](list []T, turn int) (chosen []T) {
	for i := range min(len(list), maxWitnesses) {
		chosen = append(chosen, list[(turn+i)%len(list)])
	}
	return chosen
}

// judge applies a finding to its target.
func (c *addressChecks) judge(n *network, f finding, now time.Time) {
	t := c.targets[f.target]
	if t == nil || t.added.After(f.began) {
		return
	}
	t.due = f.began.Add(callEvery)
	// Until the hook has run, no packet arrives. Only clients may have a route to an address outside the subnet.
	routed := f.target != c.own && (n.w.Hooked || n.name.IsSingleIP() || !n.name.Contains(n.source))
	switch {
	case f.result == Answered:
		*t = target{added: t.added, due: t.due, testified: now, known: true}
		delete(c.failedAt, f.target.Addr())
		c.doubted = slices.DeleteFunc(c.doubted, func(node string) bool {
			return slices.Contains(f.answered, node) || slices.Contains(f.failed, node)
		})
		c.doubted = append(c.doubted, f.failed...)
	case f.result == NotProbed, now.Sub(f.began) > maxInquiry, !c.ready(n, f.target, t, now), routed && !t.known && f.result != Stranger:
		t.forgetFailures()
	default:
		c.countFailure(n, f, t, now)
	}
}

// countFailure records a failed inquiry, and reaches a verdict if the failures have lasted.
func (c *addressChecks) countFailure(n *network, f finding, t *target, now time.Time) {
	if t.failing.IsZero() || t.mute && f.result != Mute {
		t.failing, t.strikes = f.began, 0
		if own := c.targets[c.own]; own != nil && own != t {
			own.due = now
		}
	}
	t.testified, t.mute = now, f.result == Mute
	span := condemnSpan
	if t.mute {
		span = muteSpan
	}
	lasted := now.Sub(t.failing)
	if (f.alone || c.siblingAnswers(f.target, t)) && !c.vouched(n, f, t) {
		t.strikes++
		if t.strikes >= condemnAfter && lasted >= span {
			t.fault, t.blocked = describe(f), false
		}
	} else {
		t.strikes, t.blocked = 0, t.blocked || t.fault != "" || lasted >= max(span, blockedSpan)
		t.fault = ""
		delete(c.failedAt, f.target.Addr())
	}
	switch {
	case t.fault != "":
		t.due = now.Add(settleFor)
	case t.strikes > 0 && !t.mute:
		t.due = now
	}
}

// siblingAnswers reports whether another floating address of the node has answered since a floating one began to fail.
func (c *addressChecks) siblingAnswers(at netip.AddrPort, t *target) bool {
	for x, other := range c.targets {
		if at != c.own && x != c.own && other.known && other.failing.IsZero() && other.testified.After(t.failing) {
			return true
		}
	}
	return false
}

// vouched reports whether a new client has connected since the calls began to fail, which shows that a filter
// stops only the nodes. If another machine answers for an address, some clients may still reach this node.
func (c *addressChecks) vouched(n *network, f finding, t *target) bool {
	if f.result == Stranger || f.result == Refused && f.target != c.own && !c.ownFails() {
		return false
	}
	for at := range c.targets {
		if (at == f.target || f.target == c.own) && n.w.Arrived(at.Addr(), n.link.Own).After(t.failing) {
			return true
		}
	}
	return false
}

func (c *addressChecks) ownFails() bool {
	own := c.targets[c.own]
	return own != nil && !own.failing.IsZero()
}

// describe says why an address is unusable. The text must not vary while the fault lasts.
func describe(f finding) string {
	switch f.result {
	case Stranger:
		return fmt.Sprintf("another machine answers at %s", f.target)
	case Refused:
		return fmt.Sprintf("a filter or another machine refuses connections to %s", f.target)
	case Mute:
		return fmt.Sprintf("%s accepts connections, but answers no NFS call", f.target)
	}
	return fmt.Sprintf("connections to %s get no answer", f.target)
}

// addTo returns the status of a network that works, with the verdicts on the node's addresses there.
func (c *addressChecks) addTo(s Status) Status {
	s.Failed = slices.SortedFunc(maps.Keys(c.failedAt), netip.Addr.Compare)
	if own := c.targets[c.own]; own != nil && own.fault != "" {
		s.State, s.Cause, s.Closed = Lost, own.fault, true
		return s
	}
	for at, t := range c.targets {
		if t.fault == "" {
			continue
		}
		if s.Unusable == nil {
			s.Unusable = map[netip.Addr]string{}
		}
		s.Unusable[at.Addr()] = t.fault
	}
	s.Silent = slices.SortedFunc(maps.Keys(s.Unusable), netip.Addr.Compare)
	return s
}

// gap returns the reason why some address is not checked, or NoGap.
func (c *addressChecks) gap(now time.Time) Gap {
	gap := NoGap
	closed := c.targets[c.own] != nil && c.targets[c.own].fault != ""
	for _, t := range c.targets {
		switch {
		case t.blocked:
			return Blocked
		case !closed && now.Sub(t.testified) > verdictFor:
			gap = NoWitness
		}
	}
	return gap
}
