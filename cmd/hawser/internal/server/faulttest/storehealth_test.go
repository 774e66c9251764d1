package faulttest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
)

// lossMessages are what a node logs when it finds that its store or a Raft log went back.
var lossMessages = map[string]diskSet{
	"disk lacks copies that it has acknowledged": storeOnly,
	"the Raft log went back":                     dataOnly,
}

// checkLossMessage fails the scenario if a node reports the loss of what no fault has taken. The
// node would repair that, and so hide it from the other checks.
func (m *machine) checkLossMessage(message string, reverted diskSet) {
	for prefix, disk := range lossMessages {
		if strings.HasPrefix(message, prefix) && reverted&disk == 0 {
			m.c.audit.report(fmt.Errorf("%s has lost durable entries or copies without a return to a snapshot: %s", m, message))
		}
	}
}

// awaitProblemEverywhere waits until every running node reports a kind of problem.
func (c *testCluster) awaitProblemEverywhere(kind problem.Kind) {
	c.t.Helper()
	c.await(func() string {
		for _, m := range c.running() {
			if !m.health().Details.Has(kind) {
				return fmt.Sprintf("%s does not report %s", m, kind)
			}
		}
		return ""
	})
}

// TestHungStore hangs a store. Every node must name it, and safe-to-stop must approve only its own
// node, which must stop although the disk still hangs.
func TestHungStore(t *testing.T) {
	onEachRole(t, "stop", func(c *testCluster, m *machine) {
		m.hangStore()
		c.observe(2 * time.Second)
		c.awaitProblemEverywhere(problem.StoreUnresponsive)
		if approved := c.askSafeToStop(); len(approved) != 1 || approved[m] == nil {
			c.fail("safe-to-stop approves %v, and the store of %s hangs", approved, m)
		}
		began := time.Now()
		err := m.node.Close()
		if took := time.Since(began); err == nil || took > serveWithin {
			c.fail("%s has stopped after %v with the result %v", m, took, err)
		}
		m.releaseDisks()
		c.run(time.Second) // the store finishes closing
		m.afterStop()
	})
}

// TestRevertedStoreIsReported returns a store to a snapshot, and slows the repair down.
// Every node must report the missing copies, also after a crash in the middle of the repair.
func TestRevertedStoreIsReported(t *testing.T) {
	onEachRole(t, "restart", func(c *testCluster, m *machine) {
		m.takeBack(storeOnly | dataOnly)
		m.store.latency.Store(int64(2 * time.Second / tick))
		m.start()
		c.awaitProblemEverywhere(problem.StoreIncomplete)
		m.kill()
		m.store.latency.Store(int64(2 * time.Second / tick))
		m.start()
		c.run(3 * time.Second) // the reports of the old process expire
		c.awaitProblemEverywhere(problem.StoreIncomplete)
		m.store.latency.Store(0)
	})
}

// TestStoreReturnsWithoutSegment removes a segment of a failed store, as a check of its file system can.
// Every node must report the missing copies until they are restored, and the store must be scrubbed again.
func TestStoreReturnsWithoutSegment(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		m := c.pick(c.machines)
		m.awaitScrubSince(time.Time{})
		m.stop() // the index is now durable
		m.start()
		c.awaitWell()
		m.setErring(true)
		c.awaitFailedStore()
		m.stop()
		c.must(m.store.mem.Remove(m.conf.Node.Disks[0] + "/seg-00000001"))
		m.reverted |= storeOnly
		m.setErring(false)
		m.store.latency.Store(int64(time.Second / tick))
		m.start()
		c.awaitProblemEverywhere(problem.StoreIncomplete)
		m.store.latency.Store(0)
		m.awaitScrubSince(m.started)
	})
}

// awaitScrubSince waits for the end of a scrub of the machine's store that began after a time.
func (m *machine) awaitScrubSince(since time.Time) {
	id := m.storeID()
	m.c.await(func() string {
		nodes, err := m.node.Backend().ScrubStatus(m.c.ctx())
		for _, node := range nodes {
			for _, s := range node.Stores {
				if s.Store == id && !s.Running && s.State.Began.After(since) {
					return ""
				}
			}
		}
		return fmt.Sprintf("the store of %s has not been scrubbed: %+v, %v", m, nodes, err)
	})
}
