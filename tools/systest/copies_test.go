package systest

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// Saturated links slow writes down and never reduce their copies.
func TestSaturatedLinksKeepCopies(t *testing.T) {
	testtier.FullOnly(t)
	// A node that misses heartbeats on an overloaded machine is not the subject here.
	c := startClusterOf(t, 3, 0, nodeConfig+"health: {takeover_after: 5s, down_after: 30s}\n")
	// A small machine cannot saturate the faster link.
	for _, rate := range testtier.Slice(t, 1, []string{"1gbit", "200mbit"}) {
		for i := 1; i <= 3; i++ {
			if err := c.lab.Shape(i, rate); err != nil {
				t.Fatal(err)
			}
		}
		var wg sync.WaitGroup
		for i := 1; i <= 3; i++ {
			wg.Go(func() {
				out, err := c.lab.Command(t.Context(), 0, hawser, "bench", "nfs", c.lab.HostAddr(i)+":2049", "--dir", "/main", "--timeout", "2m",
					"--workloads", "seq-write", "--jobs", "16", "--size", "8MiB", "--duration", "5s", "--runs", "1", "--warmup", "0").CombinedOutput()
				if err != nil {
					t.Errorf("bench on node %d: %v\n%s", i, err, out)
				}
			})
		}
		wg.Wait()
		// Repair widens every reduced set that receives data.
		if p := c.repaired(t); p.moves+p.waits+p.done > 0 {
			t.Errorf("%s: data was written with too few copies: repair is at %+v", rate, p)
		}
	}
}

// While a node is frozen, the default class continues with two copies, and
// min_copies=3 waits for the node.
func TestMinCopiesWithFrozenNode(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	a, b := c.client(1, "512M"), c.client(2, "512M")
	a.run(time.Minute, c.mountCommand(1, "vers=4.2")+"; mkdir /mnt/nfs/main/three")
	b.run(time.Minute, c.mountCommand(2, "vers=4.2"))
	if out := c.must(1, "class", "set", "/main/three", "min_copies=3"); !strings.Contains(out, "copies=3 min_copies=3") {
		t.Errorf("class set printed %q", out)
	}
	signal := func(s syscall.Signal) {
		if err := c.nodes[2].Cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	const write = "dd if=/dev/urandom bs=1M count=1 iflag=fullblock conv=fsync of=/mnt/nfs/main/"
	signal(syscall.SIGSTOP)
	wait := a.start(3*time.Minute, write+"three/f")
	t.Log(b.run(time.Minute, write+"f 2>&1; until ls /mnt/nfs/main/three | grep -q f; do touch /mnt/nfs/main/three; sleep 0.1; done"))
	c.wait(time.Minute, "status to report the problems", func() error {
		out := c.must(2, "status")
		if !strings.Contains(out, "is under-replicated") || !strings.Contains(out, "min_copies=3 are blocked") {
			return fmt.Errorf("got %s", out)
		}
		t.Log(out)
		return nil
	})
	b.run(time.Minute, "test $(wc -c < /mnt/nfs/main/three/f) = 0")
	signal(syscall.SIGCONT)
	if _, err := wait(); err != nil {
		t.Fatalf("the waiting write failed: %v", err)
	}
	b.run(time.Minute, "test $(wc -c < /mnt/nfs/main/three/f) = 1048576")
	c.waitHealthy(time.Minute)
	if err := c.checkThreeCopies(t); err != nil {
		t.Error(err)
	}
}
