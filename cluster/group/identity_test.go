package group

import (
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestAddressChangesHands: a new node at a lost voter's address does not vote
// or acknowledge in its name, as it has not the lost one's log.
func TestAddressChangesHands(t *testing.T) {
	var lookups atomic.Int64
	c, survivor := patient(t, func(cfg *Config) {
		resolve := cfg.Resolve
		cfg.Resolve = func(id cluster.NodeID) (string, bool) {
			lookups.Add(1)
			return resolve(id)
		}
	})
	lost := c.followers()
	for _, n := range lost {
		c.kill(n)
	}
	heir := c.addNode("n4")
	c.mu.Lock()
	for _, n := range lost {
		c.addrs[n.id] = c.addrs[heir.id]
	}
	c.mu.Unlock()

	lookups.Store(0) // each refused connection leads to another lookup
	if err := c.proposeUntil(survivor, "after", func() bool { return lookups.Load() >= 10 }); err == nil {
		t.Error("one node of three committed")
	}
	if got := len(heir.machine.commands()); got != 0 {
		t.Errorf("the heir of the address got %d commands that were meant for another", got)
	}

	// The one that was not lost comes back, at another address.
	c.mu.Lock()
	delete(c.addrs, lost[1].id)
	c.mu.Unlock()
	c.start(lost[0])
	c.propose(survivor, "together")
}
