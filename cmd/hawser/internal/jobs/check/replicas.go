package check

import (
	"context"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
)

// Replicas compares the replicas of a running group, and has those that are outvoted
// rebuilt. usable is false if the replica on node self is corrupt or outvoted.
func (c *Checker) Replicas(ctx context.Context, name string, self cluster.NodeID, r *member.Replica) (usable bool, err error) {
	c.progress("%s: comparing replicas", name)
	report, err := r.Compare(ctx, func(node cluster.NodeID, bytes uint64) {
		c.progress("%s: node %s has hashed %d MiB", name, node, bytes>>20)
	})
	if err != nil {
		return false, err
	}
	for _, x := range report.Results {
		if x.Skipped != "" {
			c.notCompared("%s on node %s: %s", name, x.Node, x.Skipped)
			continue
		}
		c.mu.Lock()
		c.sum.Replicas++
		c.mu.Unlock()
	}
	for _, p := range report.Problems() {
		c.problem("%s: %s", name, p)
	}
	r.Publish(ctx, report) // last, because it may restart this node
	return !report.Outvoted(self) && report.Of(self).Corrupt == "", nil
}

func (c *Checker) notCompared(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum.NotCompared = append(c.sum.NotCompared, fmt.Sprintf(format, args...))
}
