package faulttest

import (
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// TestGrowAndShrink adds two nodes, and then removes two, one of them alive.
func TestGrowAndShrink(t *testing.T) {
	onEachRole(t, "remove", func(c *testCluster, m *machine) {
		c.join(c.newMachine())
		c.join(c.newMachine())
		c.observe(watchFor)
		c.heal()
		c.drainAndRemove(m)
		c.observe(watchFor)
		c.heal()
		dead := c.pick(c.machines)
		dead.powerOff()
		c.remove(dead)
		c.observe(watchFor)
	})
}

// TestLostNodeData empties node.data of one node, which is removed and joins again with its store.
func TestLostNodeData(t *testing.T) {
	onEachRole(t, "rejoin", func(c *testCluster, m *machine) {
		c.loseNodeData(m)
		c.observe(watchFor)
	})
}

// TestReplacedNode replaces a dead node with a new one.
func TestReplacedNode(t *testing.T) {
	onEachRole(t, "replace", func(c *testCluster, m *machine) {
		c.replaceNode(m)
		c.observe(watchFor)
	})
}

// join starts a machine with an empty node.data and makes it a member.
func (c *testCluster) join(m *machine) {
	m.start()
	c.note("join %s", m)
	others := c.running()
	c.machines = append(c.machines, m)
	c.retry("cluster join", func() error { return m.joinThrough(c.pick(others)) })
	if m.pool() == c.pool {
		c.load.mount(m.addr, m)
	}
}

// remove removes a node as soon as the cluster permits it, and then stops it.
func (c *testCluster) remove(m *machine) {
	c.note("remove %s", m)
	c.forget(m)
	c.retry("node remove", func() error {
		_, err := c.pick(c.running()).node.Backend().RemoveNode(c.ctx(), api.NodeRequest{Node: string(m.name)})
		return err
	})
	if m.node != nil {
		m.stop()
	}
	c.awaitVoters()
}

// forget stops counting m as a member.
func (c *testCluster) forget(m *machine) {
	c.load.unmount(m)
	c.machines = c.except(m)
}

func (c *testCluster) drainAndRemove(m *machine) {
	c.note("drain %s", m)
	c.retry("node drain", func() error { return m.node.Backend().DrainNode(c.ctx(), api.NodeRequest{Node: string(m.name)}) })
	c.remove(m)
}

func (c *testCluster) loseNodeData(m *machine) {
	m.powerOff()
	m.wipeData()
	c.remove(m)
	c.join(m)
}

func (c *testCluster) replaceNode(m *machine) {
	m.powerOff()
	c.join(c.newMachine())
	c.remove(m)
}
