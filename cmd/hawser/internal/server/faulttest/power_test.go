package faulttest

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/powerloss"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestPowerCuts cuts the power of one node, of a majority or of all nodes, twice. The disks
// lose what was not synced. If all nodes were off, the others must do without the chosen one,
// which may have the only copy of what it acknowledged too early.
func TestPowerCuts(t *testing.T) {
	for _, extent := range testtier.Slice(t, 1, []struct {
		name   string
		others int
	}{{"one", 0}, {"majority", 1}, {"all", 2}}) {
		onEachRoleWith(t, extent.name, func(c *testCluster) { c.volatile = true }, func(c *testCluster, m *machine) {
			c.run(5 * time.Second) // the logs are compacted, and the state machines flushed
			for range 2 {
				c.heal()
				c.runUpTo(3 * time.Second)
				others := shuffled(c.rng, c.except(m))[:extent.others]
				c.cutPower(append(others, m)...)
				for _, other := range others {
					other.start()
				}
				c.observe(time.Second)
			}
		})
	}
}

// TestPowerCutDuringElection ends the leader, and cuts the power of each other node as soon as that has
// entered a new term. They restart at once, while the election may still be open.
func TestPowerCutDuringElection(t *testing.T) {
	single(t, func(c *testCluster) {
		c.volatile = true
		c.form(3)
		leader := c.arrange(false)[0]
		term, waiting := leader.term(), c.except(leader)
		for _, m := range waiting {
			m.data.latency.Store(1 + c.rng.Int64N(40))
		}
		leader.kill()
		for end := time.Now().Add(10 * time.Second); len(waiting) > 0; time.Sleep(tick) {
			if time.Now().After(end) {
				c.fail("%v have not left term %d", waiting, term)
			}
			i := slices.IndexFunc(waiting, func(m *machine) bool { return m.term() > term })
			if i >= 0 {
				waiting[i].powerOff()
				waiting[i].start()
				waiting = slices.Delete(waiting, i, i+1)
			}
		}
		c.observe(watchFor)
	})
}

// cutPower powers machines off within half a second. First their node.data gets a latency,
// so that messages can overtake writes. In a volatile cluster, each machine then loses power
// just before one of its next syncs, which may be in the middle of any sequence of writes.
func (c *testCluster) cutPower(victims ...*machine) {
	c.note("the power of %v is about to fail", victims)
	for _, m := range victims {
		m.data.latency.Store(c.rng.Int64N(40))
	}
	c.runUpTo(time.Second)
	for _, m := range victims {
		host, crashed := m.host, m.crashed
		if m.synced != nil {
			m.synced.CutBeforeSync(1+c.rng.IntN(6), func() {
				host.Silence()
				crashed.Store(true)
			})
		}
	}
	victims = slices.Clone(victims)
	for end := time.Now().Add(500 * time.Millisecond); len(victims) > 0; time.Sleep(4 * tick) {
		victims = slices.DeleteFunc(victims, func(m *machine) bool {
			if m.crashed.Load() || time.Now().After(end) {
				m.powerOff()
			}
			return m.node == nil
		})
	}
}

// watchSyncs begins to record what is durable in node.data, if the cluster is volatile. What
// an earlier process left there counts as durable, like the stores after a kill.
func (m *machine) watchSyncs() {
	if !m.c.volatile {
		return
	}
	disk, err := powerloss.Watch(m.conf.Node.Data, m.c.rng.Uint64())
	if errors.Is(err, errors.ErrUnsupported) {
		testtier.Missing(m.c.t, err.Error())
	}
	m.c.must(err)
	m.synced = disk
}

func (m *machine) unwatchSyncs() {
	if m.synced != nil {
		m.synced.Close()
		m.synced = nil
	}
}
