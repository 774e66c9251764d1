package faulttest

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRoomLost has two rooms with two nodes each, and a witness that only votes. Every replica set
// spans both rooms. The clients must read and write after one room has lost power.
func TestRoomLost(t *testing.T) {
	scenario(t, "witness", testtier.Seed(t), func(c *testCluster) {
		for _, rack := range []string{"a", "a", "b", "b", "witness"} {
			m := c.newMachine()
			m.conf.Node.Rack = rack
			if rack == "witness" {
				m.conf.Node.Roles, m.conf.Node.Disks = []string{"meta"}, nil
			}
			c.machines = append(c.machines, m)
			m.start()
		}
		c.serve(c.initialize())
		lost := c.pick(c.servers()).conf.Node.Rack
		for _, m := range c.machines {
			if m.conf.Node.Rack == lost {
				m.powerOff()
			}
		}
		c.watch(time.Now(), watchFor, c.floatingClients(), "one room and the witness are up")
	})
}
