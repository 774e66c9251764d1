package faulttest

import (
	"testing"
	"time"
)

// TestPowerCutDuringStall stalls node.data on all nodes but one, and then cuts the power of all at
// the same instant. The stalled nodes come back without the other, so whatever was committed
// meanwhile on the strength of an unfinished write is missing. The disks are slow before they stall,
// so that the unfinished write of a follower often holds several appends.
func TestPowerCutDuringStall(t *testing.T) {
	onEachRoleWith(t, "others", func(c *testCluster) { c.volatile = true }, func(c *testCluster, m *machine) {
		stalled := c.except(m)
		c.note("node.data of %v is slow", stalled)
		for _, other := range stalled {
			other.data.latency.Store(int64(40 * time.Millisecond / tick))
		}
		c.run(300 * time.Millisecond)
		c.note("node.data of %v stalls", stalled)
		for _, other := range stalled {
			other.data.latency.Store(int64(2 * time.Second / tick))
		}
		c.run(300 * time.Millisecond)
		for _, each := range c.machines {
			each.powerOff()
		}
		c.checkMajorityLogs(stalled)
		for _, other := range stalled {
			other.start()
		}
		c.observe(time.Second)
	})
}
