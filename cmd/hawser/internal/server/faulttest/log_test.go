package faulttest

import (
	"io"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A logReader is the reader of a node's standard error, which can hang.
type logReader struct {
	out  io.Writer
	hang *freezer
}

func (r logReader) Write(p []byte) (int, error) {
	r.hang.pass()
	return r.out.Write(p)
}

// TestBlockedLog stops reading the logs of all nodes, and then kills one node. Its address must move,
// the clients must work, and the other nodes must report their logs until those are read again.
func TestBlockedLog(t *testing.T) {
	for _, role := range testtier.Slice(t, 1, roles) {
		scenario(t, role.name, testtier.Seed(t), func(c *testCluster) {
			hang := new(freezer)
			defer hang.release()
			for range 3 {
				m := c.newMachine()
				m.output = logging.New(conf.Log{Level: "info"}, logReader{c.logText, hang})
				c.machines = append(c.machines, m)
				m.start()
			}
			c.serve(c.initialize())
			victim := c.arrange(role.apart)[role.victim]
			c.note("the readers of the logs hang")
			hang.engage()
			for _, m := range c.machines {
				m.output.Info("this line is not read")
			}
			victim.kill()
			c.observe(time.Second)
			c.awaitProblemEverywhere(problem.LogBlocked)
		})
	}
}
