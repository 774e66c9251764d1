package faulttest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
)

// This file asks the nodes' Raft groups directly, and compares their answers with the logAudit.
// The front-ends have safeguards of their own, which would hide many faults of Raft from the clients.

// probeReadIndexes asks every replica for a read index in the background, also those of frozen
// nodes. It asks again after the next commit, when the first question may still be on its way.
func (c *testCluster) probeReadIndexes() {
	for _, id := range []cluster.GroupID{cluster.ClusterGroup, mainVolume} {
		for _, m := range c.machines {
			if m.node == nil {
				continue
			}
			r, err := m.node.Member().Replica(id)
			if err != nil {
				continue
			}
			applied := c.audit.lastApplied(id)
			c.background.Go(func() { c.probeReadIndex(m, r.Group) })
			c.background.Go(func() {
				for range 20 {
					time.Sleep(10 * time.Millisecond)
					if c.audit.lastApplied(id) > applied {
						c.probeReadIndex(m, r.Group)
						return
					}
				}
			})
		}
	}
}

// probeReadIndex checks that a read index covers all that any node has applied by now.
func (c *testCluster) probeReadIndex(m *machine, g *group.Group) {
	applied := c.audit.lastApplied(g.ID())
	ctx, cancel := context.WithTimeout(context.Background(), 400*time.Millisecond)
	defer cancel()
	index, err := g.ReadIndex(ctx)
	if err == nil && index < applied {
		c.audit.report(fmt.Errorf("a stale read index: %s has got %d in group %d after %d was applied", m, index, g.ID(), applied))
	}
}

// A durablePoint says how far a crashed process had applied the log of group 0, and which term it had reached.
type durablePoint struct {
	dir         string // the node.data that it has left
	index, term uint64
}

// term returns the current term of the machine's member of group 0. It is 0 if there is none,
// or if the process runs on after the loss of its disks.
func (m *machine) term() uint64 {
	r, err := m.node.Member().Replica(cluster.ClusterGroup)
	if err != nil || m.crashed.Load() {
		return 0
	}
	return r.Group.Stats().Term
}

// noteDurable is called after a crash, with the term from before it.
func (m *machine) noteDurable(term uint64) {
	m.durable = durablePoint{m.conf.Node.Data, m.c.audit.appliedBy(m.name), term}
}

// expectDurable is called before a start, and returns the check that follows it. A member applies only
// what is on its own disk, so it must still have those entries, unless the scenario has removed them.
// The same holds for its term, or it could vote twice in one.
func (m *machine) expectDurable() (check func()) {
	want := m.durable
	m.durable = durablePoint{}
	_, err := os.Stat(filepath.Join(want.dir, "groups", "0"))
	if err != nil || want.dir != m.conf.Node.Data {
		return func() {}
	}
	return func() {
		r, err := m.node.Member().Replica(cluster.ClusterGroup)
		if err != nil {
			return
		}
		if has := max(r.Group.Applied(), r.Group.Stats().LastLog); has < want.index {
			m.c.fail("%s has lost durable entries in a crash: it had applied %d in group 0, and now has %d", m, want.index, has)
		}
		if has := m.term(); has < want.term {
			m.c.fail("%s has lost its durable term in a crash: it was %d in group 0, and is now %d", m, want.term, has)
		}
	}
}

// checkMajorityLogs checks that, in each group, one of a stopped majority of the voters has the last
// command that any node has applied. The next leader could otherwise replace it without a trace.
func (c *testCluster) checkMajorityLogs(majority []*machine) {
	c.t.Helper()
	for _, id := range []cluster.GroupID{cluster.ClusterGroup, mainVolume} {
		var ends []uint64
		for _, m := range majority {
			dir := filepath.Join(m.conf.Node.Data, "groups", fmt.Sprint(uint32(id)))
			last, _, err := group.LastLog(dir, group.StoppedLogStore(dir))
			c.must(err)
			ends = append(ends, last)
		}
		// A log is empty if a snapshot has just replaced it.
		if applied := c.audit.lastApplied(id); slices.Max(ends) < applied && slices.Min(ends) > 0 {
			c.fail("a majority has lost durable entries: %d was applied in group %d, but the logs of %v end at %v", applied, id, majority, ends)
		}
	}
}
