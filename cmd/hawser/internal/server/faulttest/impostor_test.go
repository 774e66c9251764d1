package faulttest

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/powerloss"
)

// TestClonedMachine starts a copy of a member at another address. Every member must name it, and it
// must not take the original's place while that is stopped, not even after its own restart.
func TestClonedMachine(t *testing.T) {
	onEachRole(t, "clone", func(c *testCluster, m *machine) {
		clone := c.clone(m)
		clone.start()
		c.observe(0)
		c.checkCloneNamed(clone)
		m.stop()
		clone.powerOff()
		clone.start()
		c.observe(0)
		c.checkCloneNamed(clone)
		c.checkSaysOnly(clone, "clone")
		m.start()
		c.observe(0)
		c.checkCloneNamed(clone)
		clone.stop()
	})
}

// clone returns a stopped machine with another address, and a copy of the disks of m.
func (c *testCluster) clone(m *machine) *machine {
	c.note("clone %s", m)
	clone := c.newMachine()
	clone.conf.Node.Name, clone.conf.Node.Disks = m.conf.Node.Name, m.conf.Node.Disks
	synctest.Wait() // nothing writes to the disks while they are copied
	c.must(powerloss.Copy(m.conf.Node.Data, clone.conf.Node.Data))
	store, err := m.store.afterCrash(m.conf.Node.Disks[0], false)
	c.must(err)
	clone.store = store
	return clone
}

func (c *testCluster) checkCloneNamed(clone *machine) {
	c.t.Helper()
	for _, m := range c.running() {
		s := m.node.Member().Status()
		if !slices.ContainsFunc(s.Details, func(p problem.Problem) bool {
			return p.Kind == problem.NodeCloned && strings.Contains(p.Text, clone.peerAddr())
		}) {
			c.fail("%s does not name the clone at %s", m, clone.peerAddr())
		}
		for _, node := range s.Nodes {
			if node.PeerAddr == clone.peerAddr() {
				c.fail("the clone has taken the place of %s", node.ID)
			}
		}
	}
}

// checkSaysOnly checks that a machine that is not a member gives the reason, and reports no other problem.
func (c *testCluster) checkSaysOnly(m *machine, reason string) {
	c.t.Helper()
	list := m.node.Backend().LocalStatus().Cluster.Details
	if len(list) != 1 || list[0].Kind != problem.NotMember || !strings.Contains(list[0].Text, reason) {
		c.fail("%s reports %q, want only that it is not a member, with the word %q", m, list.Texts(), reason)
	}
}

// TestRemovedNodeReturns starts a node that was removed while it was down, in an open and in a secure
// cluster. It must say so instead of reporting a lost quorum, and must not disturb the others.
func TestRemovedNodeReturns(t *testing.T) {
	for name, secure := range map[string]bool{"open": false, "secure": true} {
		onEachRoleWith(t, name, func(c *testCluster) { c.options.secure = secure }, func(c *testCluster, m *machine) {
			c.replaceNode(m)
			m.start()
			c.observe(watchFor)
			c.checkSaysOnly(m, "removed")
			c.awaitWell()
		})
	}
}
