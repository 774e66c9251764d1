package faulttest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// TestCrashLoop restarts a node every 15 s. Graceful stops must raise no alarm. After crashes, every node must
// name it while it runs, safe-to-stop must approve no other node, and a refused removal must say why.
// All must be well once it keeps running.
func TestCrashLoop(t *testing.T) {
	single(t, func(c *testCluster) {
		m := c.found(3)
		c.load = &workload{c: c, cancel: func() {}} // it has no clients
		restartThrice := func(end func()) {
			for range 3 {
				end()
				c.run(time.Second)
				m.start()
				c.run(14 * time.Second)
			}
		}
		names := func(p problem.Problem) bool { return p.Kind == problem.NodeCrashing && p.Subject == string(m.name) }

		restartThrice(m.stop)
		for _, x := range c.machines {
			if r := x.health(); r.Details.Has(problem.NodeCrashing) {
				c.fail("after planned restarts, %s reports %q", x, r.Problems)
			}
		}
		restartThrice(m.kill)
		for _, x := range c.machines {
			if r := x.health(); !slices.ContainsFunc(r.Details, names) {
				c.fail("%s does not name %s: %q", x, m, r.Problems)
			}
		}
		if approved := c.askSafeToStop(); len(approved) != 1 || approved[m] == nil {
			c.fail("safe-to-stop approves %v, and %s keeps crashing", approved, m)
		}
		other := c.except(m)[0]
		_, err := other.node.Backend().RemoveNode(c.ctx(), api.NodeRequest{Node: string(other.name)})
		if !strings.Contains(fmt.Sprint(err), fmt.Sprintf("[%s] count as stopped, because they keep crashing", m)) {
			c.fail("the removal of %s does not name %s: %v", other, m, err)
		}
	})
}
