package timekeeper

import (
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/problem"
)

// reportHeld is the delay of deletions from which it is a problem.
const reportHeld = time.Hour

// Problems reports the clocks that differ from Now, a jump of most of them, and deletions that are held back.
func (c *Clock) Problems(self cluster.NodeID) (list problem.List) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if target := c.last.nearest(c.now); c.last.quorum && !agree(target, c.now) {
		list.Add(problem.ClockJump, "", "most clocks have jumped, and are %s the cluster's time, which follows only if that lasts", describe(target-c.now))
	}
	own := sample{node: self, machine: offsetOf(c.machine())}
	for _, s := range append([]sample{own}, c.last.samples...) {
		if !agree(s.machine, c.now) {
			list.Add(problem.ClockOffset, string(s.node), "the clock of node %s is %s the cluster's time", s.node, describe(s.machine-c.now))
		}
	}
	held := c.now - offset(c.confirmedOffset.Load())
	switch {
	case held < reportHeld || !c.last.quorum:
	case c.heldJump.Size > 0:
		list.Add(problem.DeletionsHeld, "", "deletions are held back by %s for another %s, because the clocks have jumped or all nodes were stopped",
			formatSpan(held), formatSpan(c.heldJump.remaining(maxWait)))
	default:
		list.Add(problem.DeletionsHeld, "", "deletions are held back by %s, because too many clocks are behind", formatSpan(held))
	}
	return list
}

// describe returns a text such as "2h0m0s ahead of".
func describe(difference time.Duration) string {
	if difference < 0 {
		return formatSpan(-difference) + " behind"
	}
	return formatSpan(difference) + " ahead of"
}

func formatSpan(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= 2*day {
		return fmt.Sprintf("%d days", d.Round(day)/day)
	}
	return d.Round(time.Second).String()
}
