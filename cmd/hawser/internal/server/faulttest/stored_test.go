package faulttest

import (
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/internal/problem"
)

// checkStored runs `hawser check --data`, which compares the replicas of each group, recounts
// references and quotas, and reads every copy of every blob. The check succeeds although it has
// had to omit a store or a replica, so it is repeated until it has seen them all.
func (c *testCluster) checkStored() (summary api.CheckSummary) {
	c.t.Helper()
	c.await(func() string {
		var problems []string
		var err error
		summary, err = c.pick(c.running()).node.Backend().Check(c.ctx(), api.CheckRequest{Data: true}, func(e api.CheckEvent) {
			if e.Problem != "" {
				problems = append(problems, e.Problem)
			}
		})
		switch {
		case len(problems) > 0:
			c.fail("check --data finds %q", problems)
		case err != nil:
			c.fail("check --data fails: %v", err)
		case len(summary.Skipped)+len(summary.NotCompared) > 0:
			return fmt.Sprintf("check --data omits the stores %v and the replicas %q", summary.Skipped, summary.NotCompared)
		}
		return ""
	})
	c.must(c.audit.violated())
	return summary
}

// failIfCopiesLost ends a wait for health early if a node keeps reporting copies that it cannot
// repair, and the check confirms that. No fault takes copies from a store but its return to a snapshot.
func (c *testCluster) failIfCopiesLost(r health.Report, waitingSince time.Time) {
	reverted := slices.ContainsFunc(c.machines, func(m *machine) bool { return m.reverted&storeOnly != 0 })
	if r.Details.Has(problem.CorruptCopy) && !reverted && time.Since(waitingSince) > 15*time.Second {
		c.checkStored()
	}
}

// awaitRedundancy waits until the clients' data would survive the loss of any one node. It
// looks at the replica sets themselves, because health and repair may share a mistake.
func (c *testCluster) awaitRedundancy() {
	c.t.Helper()
	if len(c.load.clients) == 0 { // the model has classes of its own
		return
	}
	c.await(func() string {
		leader := c.leader(mainVolume).node.Member()
		v, err := leader.Volume(mainVolume)
		if err != nil {
			return err.Error()
		}
		nodeOf := map[cluster.StoreID]cluster.NodeID{}
		for _, s := range leader.Status().Stores {
			nodeOf[s.ID] = s.Node
		}
		for _, set := range v.View().ReplicaSets() {
			var holders []cluster.NodeID
			for _, m := range c.machines {
				for _, id := range set.Members {
					if nodeOf[id] == m.name {
						holders = appendNew(holders, m.name)
					}
				}
			}
			if len(holders) < min(2, len(c.machines)) && v.View().HasBlobs(set.ID) {
				return fmt.Sprintf("the blobs of the set %+v are only on %v", set, holders)
			}
		}
		return ""
	})
}
