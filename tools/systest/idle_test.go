package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestAgainstOneVolume compares what an idle node uses with one volume and with 100, and
// times their creation and their failover. It judges only the size of the logs.
func TestAgainstOneVolume(t *testing.T) {
	compareRuns(t)
	const volumes = 100
	c := startComparedCluster(t, 3, 0)
	c.asConfiguredByDefault()
	c.reportIdleCost(1, 5*time.Second)
	var took []time.Duration
	for i := 1; i < volumes; i++ {
		begun := time.Now()
		c.must(1, "volume", "create", fmt.Sprint("v", i))
		took = append(took, time.Since(begun).Round(time.Millisecond))
	}
	slices.Sort(took)
	t.Logf("creating a volume: median %v, slowest %v", took[len(took)/2], took[len(took)-1])
	c.reportIdleCost(volumes, 10*time.Second)

	if err := c.nodes[2].Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer c.kill(3)
	begun := time.Now()
	c.wait(time.Minute, "new leaders", func() error {
		s, err := c.status(1)
		for _, g := range s.Cluster.Groups {
			if g.Leader == "" || g.Leader == "n3" {
				return fmt.Errorf("group %d has leader %q", g.ID, g.Leader)
			}
		}
		return err
	})
	t.Logf("status shows a live leader for every group %v after a node froze", time.Since(begun).Round(time.Millisecond))
}

// reportIdleCost prints each node's CPU use and traffic during a period, and its logs' size.
func (c *testCluster) reportIdleCost(volumes int, period time.Duration) {
	time.Sleep(period) // until the groups have quiesced and their leaders back off
	var cpu, packets []float64
	for _, n := range c.nodes {
		cpu, packets = append(cpu, cpuSeconds(c.t, n.Cmd)), append(packets, c.packetsSent(n))
	}
	time.Sleep(period)
	for i, n := range c.nodes {
		logs := c.raftLogBytes(n)
		c.t.Logf("%3d volumes, node %d: %.1f %% of a core, %.0f packets sent per second, %d MB of Raft logs", volumes, n.i,
			100*(cpuSeconds(c.t, n.Cmd)-cpu[i])/period.Seconds(), (c.packetsSent(n)-packets[i])/period.Seconds(), logs/1e6)
		if logs == 0 || logs > 500e6 {
			c.t.Errorf("got %d bytes of Raft logs, want some and at most 500 MB", logs)
		}
	}
}

func (c *testCluster) packetsSent(n *testNode) float64 { return c.interfaceCounter(n, packetsSent) }

// The columns of /proc/net/dev.
const bytesSent, packetsSent = 8, 9

// interfaceCounter returns a counter of a node's network interface.
func (c *testCluster) interfaceCounter(n *testNode, column int) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", n.Cmd.Process.Pid))
	_, counters, found := strings.Cut(string(text), "eth0:")
	if !found {
		c.t.Fatalf("no counters for eth0 on node %d: %v", n.i, err)
	}
	count, err := strconv.ParseFloat(strings.Fields(counters)[column], 64)
	if err != nil {
		c.t.Fatal(err)
	}
	return count
}

// raftLogBytes returns the disk space of a node's Raft logs.
func (c *testCluster) raftLogBytes(n *testNode) (sum int64) {
	files, _ := filepath.Glob(c.path(n.i, "data/groups/*/log/wal/*")) // the pattern is valid
	for _, name := range files {
		var st syscall.Stat_t
		if err := syscall.Stat(name, &st); err != nil {
			c.t.Fatal(err)
		}
		sum += st.Blocks * 512
	}
	return sum
}
