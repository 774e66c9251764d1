package faulttest

import (
	"net/netip"
	"time"
)

const (
	// serveWithin is how long after a fault every floating address must serve again.
	serveWithin = 10 * time.Second
	// maxStall is the longest that an operation may take after that.
	maxStall = 2 * time.Second
	// watchFor is how long a scenario usually watches the cluster after that. It exceeds
	// the timeout of Raft's calls and most retry intervals.
	watchFor = 12 * time.Second
)

// observe checks the floating addresses and the health reports after a fault that was
// just injected, and that stays. It watches them for d beyond serveWithin.
func (c *testCluster) observe(d time.Duration) {
	c.t.Helper()
	var mustServe []*mount
	switch {
	case c.unobserved:
		c.note("the addresses and the health reports are not checked under this fault")
	case len(c.majorities(c.running())) > 0:
		mustServe = c.floatingClients()
	default:
		c.note("no majority can serve")
	}
	c.watch(time.Now(), d, mustServe, "a majority can talk to each other")
}

func (c *testCluster) floatingClients() (all []*mount) {
	for _, m := range c.load.clients {
		if m.node == nil {
			all = append(all, m)
		}
	}
	return all
}

// watch checks from serveWithin after a fault on, for d, that the clients in mustServe
// work and their addresses stay, and that health reports every client that cannot work.
func (c *testCluster) watch(fault time.Time, d time.Duration, mustServe []*mount, because string) {
	c.t.Helper()
	deadline, unchangedSince := fault.Add(serveWithin), time.Now()
	time.Sleep(time.Until(deadline))
	holders := map[netip.Addr]*machine{}
	for _, m := range mustServe {
		holders[m.addr] = c.holder(m.addr)
	}
	for end := time.Now().Add(d); !time.Now().After(end); time.Sleep(500 * time.Millisecond) {
		c.must(c.audit.violated())
		c.must(c.load.history.violated())
		for _, m := range mustServe {
			switch p, holder := m.progress(), c.holder(m.addr); {
			case p.waiting() > maxStall:
				c.fail("%s, but %s on %v does not work %v after the fault: %s", because, m, holder, time.Since(fault), p)
			case p.stallEnd.After(deadline):
				c.fail("%s, but %s on %v stalled for %v, until %v after the fault", because, m, holder, p.stall, p.stallEnd.Sub(fault))
			case holder != holders[m.addr]:
				c.fail("address %s moved from %v to %v, %v after the fault", m.addr, holders[m.addr], holder, time.Since(fault))
			}
		}
		c.probeReadIndexes()
		c.checkHealth()
		c.checkSilence(unchangedSince)
	}
	c.checkClocks()
}
