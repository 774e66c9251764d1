package clientnet

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// silentAfter is the number of unanswered probes in a row after which an address is reported.
const silentAfter = 2

// addressChecks follows each floating address that a node holds on a working network. One can fail
// alone, through a filter, a duplicate or a wrong route. That is only reported, because the fault
// would probably move with the address.
type addressChecks map[netip.Addr]addressCheck

type addressCheck struct {
	at     time.Time // of the last check
	known  bool      // it has answered a probe
	misses int       // unanswered probes in a row
}

// keep forgets the addresses that are no longer held.
func (c *addressChecks) keep(held []netip.Addr) {
	if *c == nil {
		*c = addressChecks{}
	}
	maps.DeleteFunc(*c, func(addr netip.Addr, _ addressCheck) bool { return !slices.Contains(held, addr) })
}

// checkOne checks the address that has waited longest, if it is due.
func (c addressChecks) checkOne(ctx context.Context, n *network, held []netip.Addr) {
	if len(held) == 0 {
		return
	}
	addr := slices.MinFunc(held, func(a, b netip.Addr) int { return c[a].at.Compare(c[b].at) })
	check := c[addr]
	if time.Since(check.at) < thoroughEvery {
		return
	}
	check.at = time.Now()
	defer func() { c[addr] = check }()
	// Only clients may have a route to an address outside the witness's subnet.
	expected := check.known || n.name.Contains(n.witnesses.at.Addr())
	if expected && time.Since(n.w.Heard(addr, n.link.Own)) <= recent {
		check.misses = 0
		return
	}
	result := n.askToProbe(ctx, n.witnesses.node, addr)
	switch {
	case result == Answered:
		check.known, check.misses = true, 0
	case result == Unanswered && expected:
		check.misses++
	}
}

// silent returns, in order, the addresses that do not answer.
func (c addressChecks) silent() (all []netip.Addr) {
	for addr, check := range c {
		if check.misses >= silentAfter {
			all = append(all, addr)
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all
}
