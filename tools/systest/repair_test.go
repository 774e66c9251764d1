package systest

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRepair permanently loses two of five nodes while a client writes: one after the other, or
// both at once if they share a rack. The client must see no error, and their data must be
// re-replicated automatically.
func TestRepair(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	for _, x := range testtier.Slice(t, 1, []struct {
		name   string
		config string
		deaths [][]int // groups of nodes that die together
	}{
		{"one after the other", nodeConfig, [][]int{{5}, {4}}},
		{"a rack", strings.Replace(nodeConfig, "node: {", "node: {rack: %[4]s, ", 1), [][]int{{4, 5}}},
	}) {
		t.Run(x.name, func(t *testing.T) {
			c := startClusterOf(t, 5, 1, x.config, withEnv(t, "HAWSER_REPAIR_AFTER=4s"))
			_, work := c.workProgram()
			k := c.client(1, "1G")
			k.run(time.Minute, c.mountCommand(1, "vers=4.2")+"; mkdir /mnt/nfs/main/ledger")
			// Every node must hold data before one dies, however slowly the ledger starts.
			k.run(testtier.Guard, "head -c 4M /dev/urandom | split -b 64K - /mnt/nfs/main/seed")
			wait := k.start(10*time.Minute, work+" ledger /mnt/nfs/main/ledger "+testtier.Pick("15", "35")+" 4")
			time.Sleep(5 * time.Second)
			for _, nodes := range x.deaths {
				c.replaced(t, nodes...)
			}
			out, err := wait()
			if err != nil {
				t.Fatalf("the client saw an error: %v", err)
			}
			c.auditOn(k, out, "/mnt/nfs/main/ledger", work, 2)
			c.wait(3*time.Minute, "three copies of everything", func() error {
				if now := c.repaired(t); now.moves+now.waits > 0 {
					return fmt.Errorf("%+v", now)
				}
				return c.checkThreeCopies(t)
			})
		})
	}
}

// replaced kills nodes permanently, all at once, and waits until their data is re-replicated.
func (c *testCluster) replaced(t *testing.T, nodes ...int) {
	t.Helper()
	before := c.repaired(t)
	c.killAll(nodes...)
	began := time.Now()
	c.wait(3*time.Minute, fmt.Sprintf("what nodes %v had to be copied", nodes), func() error {
		now := c.repaired(t)
		if now.leader != before.leader {
			before = progress{leader: now.leader} // each leader counts from zero
		}
		if now.moves+now.waits > 0 || now.done == before.done {
			return fmt.Errorf("%+v", now)
		}
		return nil
	})
	t.Logf("nodes %v are lost: %d sets have other members after %v", nodes, c.repaired(t).done-before.done, time.Since(began).Round(time.Millisecond))
}

// checkThreeCopies verifies all data, and returns an error while there are fewer than three copies or
// shards per blob. It fails the test if the check finds a problem.
func (c *testCluster) checkThreeCopies(t *testing.T) error {
	t.Helper()
	report, err := c.admin(1, "check", "--data")
	m := regexp.MustCompile(`(\d+) blobs, (\d+) copies checked: 0 problems`).FindStringSubmatch(report)
	if m == nil {
		t.Fatal(report, err)
	}
	if err != nil {
		return fmt.Errorf("%w: %s", err, report)
	}
	blobs, _ := strconv.Atoi(m[1])
	if copies, _ := strconv.Atoi(m[2]); blobs == 0 || copies < 3*blobs {
		return fmt.Errorf("%d blobs have %d copies and shards", blobs, copies)
	}
	t.Log(report)
	return nil
}

// progress is the repair status of the volume main.
type progress struct {
	leader                     string // the node that runs the repair
	moves, waits, done, failed int
}

// repaired returns the current repair status.
func (c *testCluster) repaired(t *testing.T) (p progress) {
	t.Helper()
	var all []struct {
		Leader string
		Status struct {
			Moves, Waits []any
			Totals       struct{ Done, Failed int }
		}
	}
	if err := json.Unmarshal([]byte(c.must(1, "repair", "status", "-o", "json")), &all); err != nil {
		t.Fatal(err)
	}
	if len(all) != 1 {
		t.Fatalf("%d volumes", len(all))
	}
	s := all[0].Status
	return progress{all[0].Leader, len(s.Moves), len(s.Waits), s.Totals.Done, s.Totals.Failed}
}
