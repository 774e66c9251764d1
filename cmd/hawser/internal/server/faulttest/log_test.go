package faulttest

import (
	"io"
	"os"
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

// newLog returns the machine's log. With HAWSER_TEST_LOG, it prints debug records.
func (m *machine) newLog() *logging.Log {
	if os.Getenv("HAWSER_TEST_LOG") != "" {
		return logging.New(conf.Log{Level: "debug"}, logReader{os.Stderr, &m.logHang})
	}
	return logging.New(conf.Log{Level: "info"}, logReader{m.c.logText, &m.logHang})
}

// blockLog stops reading the machine's log, until heal.
func (m *machine) blockLog() {
	m.c.note("the reader of the log of %s hangs", m)
	m.logHang.engage()
	m.output.Info("this line is not read")
}

// TestBlockedLog stops reading the logs of all nodes, and then kills one node. Its address must move,
// the clients must work, and the other nodes must report their logs until those are read again.
func TestBlockedLog(t *testing.T) {
	for _, role := range testtier.Slice(t, 1, roles) {
		scenario(t, role.name, testtier.Seed(t), func(c *testCluster) {
			c.form(3)
			victim := c.arrange(role.apart)[role.victim]
			for _, m := range c.machines {
				m.blockLog()
			}
			victim.kill()
			c.observe(time.Second)
			c.awaitProblemEverywhere(problem.LogBlocked)
		})
	}
}
