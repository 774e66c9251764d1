package faulttest

import (
	"fmt"
	"slices"
	"testing"
)

// TestHomes lets the clients read through the homes of their blobs, and powers one node off. Every node must
// have read from a home before that, and the other two must go on doing so, with each other as the only homes.
func TestHomes(t *testing.T) {
	single(t, func(c *testCluster) {
		c.options.homes = true
		c.form(3)
		c.awaitLoadsFromHomes()
		lost := c.pick(c.machines)
		lost.powerOff()
		c.observe(watchFor)
		c.awaitLoadsFromHomes()
		for _, m := range c.running() {
			if homes := m.node.Homes().Nodes(); len(homes) != 2 || slices.Contains(homes, lost.name) {
				c.fail("%s uses the homes %v", m, homes)
			}
		}
	})
}

// awaitLoadsFromHomes waits until a home has served another load of each running node.
func (c *testCluster) awaitLoadsFromHomes() {
	before := map[*machine]uint64{}
	for _, m := range c.running() {
		before[m] = m.node.Homes().Stats().Loads
	}
	c.await(func() string {
		for m, loads := range before {
			if m.node.Homes().Stats().Loads == loads {
				return fmt.Sprintf("%s reads nothing from a home", m)
			}
		}
		return ""
	})
}
