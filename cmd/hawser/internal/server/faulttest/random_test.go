package faulttest

import (
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/conf"
)

// TestRandom combines faults at random. It runs a fixed series of seeds, or only
// HAWSER_SEED, or, with HAWSER_SIM, consecutive seeds for that long.
func TestRandom(t *testing.T) {
	seeds(t, 20, func(seed uint64) { scenario(t, strconv.FormatUint(seed, 10), seed, (*testCluster).playRandom) })
}

// playRandom plays a few episodes, each of which begins with a cluster that is well.
func (c *testCluster) playRandom() {
	c.volatile = c.rng.IntN(4) == 0
	c.form([]int{3, 3, 3, 5}[c.rng.IntN(4)])
	if c.rng.IntN(2) == 0 {
		c.separateLeaders()
	}
	for range 2 {
		if c.rng.IntN(3) == 0 {
			c.randomChange()
			c.awaitVoters()
		}
		for range 1 + c.rng.IntN(3) {
			c.runUpTo(4 * time.Second)
			c.randomFault()
		}
		// The long watch outlasts health.fence_after, the clients' lease and the delay
		// before leaderships are balanced.
		c.observe([]time.Duration{watchFor, watchFor, watchFor, 80 * time.Second}[c.rng.IntN(4)])
		c.stopIfSafe()
		c.heal()
		c.spreadAddresses()
	}
}

// TestRandomFailback keeps the default of addresses.failback, which the fixture turns off, and injects a random
// fault at about the moment when an address returns. It cannot call observe, which demands that addresses stay.
func TestRandomFailback(t *testing.T) {
	const failbackAfter = 30 * time.Second
	seeds(t, 4, func(seed uint64) {
		scenario(t, strconv.FormatUint(seed, 10), seed, func(c *testCluster) {
			c.tune = func(cfg *conf.Config) { cfg.Addresses.Failback = conf.Default().Addresses.Failback }
			c.form(3)
			m := c.pick(c.machines)
			endings[c.rng.IntN(len(endings))].end(m)
			c.run(5 * time.Second)
			m.start()
			c.run(failbackAfter - time.Second)
			c.runUpTo(3 * time.Second)
			c.randomFault()
			c.runUpTo(8 * time.Second)
			c.heal()
			c.run(failbackAfter)
		})
	})
}

// randomChange changes the membership or destroys data, in a way that loses nothing.
func (c *testCluster) randomChange() {
	m := c.pick(c.machines)
	switch n := c.rng.IntN(9); {
	case n < 2 && len(c.machines) < 5:
		c.join(c.newMachine())
	case n < 2:
		c.drainAndRemove(m)
	case n == 2:
		c.replaceNode(m)
	case n == 3:
		c.loseNodeData(m)
	case n == 4:
		c.recoverFrom(c.leader(mainVolume))
		c.awaitWell() // the survivor has stored single copies, which the next fault could destroy
	case n < 7:
		c.degradeAtRandom(m, true)
		c.heal()
		c.spreadAddresses()
	default:
		m.kill()
		m.wipeReplica(cluster.GroupID(c.rng.IntN(2)))
		m.start()
	}
}

// randomFault injects one fault, beside those that are in place.
func (c *testCluster) randomFault() {
	if len(c.running()) == 0 {
		return
	}
	m, fault := c.pick(c.running()), linkFaults[c.rng.IntN(len(linkFaults))]
	other, end := c.pick(c.except(m)), endings[c.rng.IntN(len(endings))].end
	switch c.rng.IntN(21) {
	case 0, 1:
		c.setLink(m, other, fault)
	case 2:
		c.setLink(m, other, fault)
		c.setLink(other, m, fault)
	case 3:
		c.setLinksTo(m, fault)
	case 4:
		c.setLinksFrom(m, fault)
	case 5:
		c.isolate(m, fault)
		c.runUpTo(8 * time.Second)
		c.repairLinks()
	case 6:
		end(m)
	case 7, 8:
		end(m)
		c.runUpTo(3 * time.Second)
		m.start()
	case 9:
		c.loseReplies(3 * time.Second)
	case 10:
		if m.store.err() == nil { // a disk that fails stays so until heal replaces it
			m.breakStore(syscall.ENOSPC)
		}
	case 11:
		m.breakData(diskFaults[c.rng.IntN(len(diskFaults))].errno)
	case 12:
		// Data may have only two copies, so a second failed store could lose some.
		if len(c.failedStores()) == 0 {
			m.breakStore(syscall.EIO)
		}
	case 13:
		m.freeze()
	case 14:
		m.freeze()
		c.runUpTo(8 * time.Second)
		m.thaw()
	case 15, 16, 17:
		c.degradeAtRandom(m, false)
	case 18, 19:
		m.slowDownAtRandom()
	case 20:
		victims := shuffled(c.rng, c.running())
		victims = victims[c.rng.IntN(len(victims)):]
		c.cutPower(victims...)
		for _, m := range victims {
			m.start()
		}
	}
}
