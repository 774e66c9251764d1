package systest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/statetest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A server whose replica has diverged or is corrupt restarts itself and rebuilds it.
// Mounts through that node and through another one see the same files afterwards.
func TestReplicaRebuilt(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	k := c.client(1, "1G")
	path, _ := c.content("data", 1<<20)
	k.run(testtier.Guard, c.mountAll()+fmt.Sprintf("cp /mnt/host%s /mnt/n1/main/f0; sync", path))
	rebuilt := func(times int) {
		t.Helper()
		c.wait(testtier.Guard, "the rebuild", func() error {
			c.alive()
			log, _ := os.ReadFile(c.path(1, "log"))
			if got := strings.Count(string(log), "verified the replica"); got != times {
				return fmt.Errorf("%d rebuilds verified, want %d", got, times)
			}
			return nil
		})
		c.waitHealthy(testtier.Guard)
		k.run(testtier.Guard, fresh+fmt.Sprintf("cp /mnt/n1/main/f%d /mnt/n1/main/f%d\ncmp /mnt/n2/main/f%[2]d /mnt/host%s", times-1, times, path))
	}

	c.stop(1)
	statetest.Diverge(t, c.path(1, "data/groups/1"), "x")
	c.start(1)
	c.waitHealthy(testtier.Guard)
	out, err := c.admin(1, "check")
	if err == nil || !strings.Contains(out, "volume main: the replica on node n1 differs") {
		t.Fatalf("check did not report the difference: %v\n%s", err, out)
	}
	t.Log(out)
	rebuilt(1)

	c.stop(1)
	statetest.FlipBit(t, c.path(1, "data/groups/0"))
	c.start(1)
	c.waitHealthy(testtier.Guard)
	out, _ = c.admin(2, "check") // reads the block, unless a compaction already has
	t.Log(out)
	rebuilt(2)
	if out := c.must(2, "check", "--data"); !strings.Contains(out, "6 metadata replicas compared") {
		t.Errorf("got %s, want 6 replicas compared", out)
	}
}
