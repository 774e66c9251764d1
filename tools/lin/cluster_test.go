package lin

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/serverproc"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A testCluster is three nodes, each in its own process. They run on the loopback interface, or
// on the hosts of a lab with the test on its bridge.
type testCluster struct {
	t      *testing.T
	dir    string
	hawser string
	lab    *kclient.Lab // nil for the loopback interface
	net    *network
	nodes  [3]*testNode
}

type testNode struct {
	serverproc.Server
	nfs, peer string
}

const nodeConfig = `
node: {name: n%[1]d, data: %[2]s/data, disks: [%[2]s/disk]}
listen: {peer: "%[3]s", advertise: "%[5]s", nfs: ["%[4]s"], admin: %[2]s/s}
raft: {heartbeat_timeout: 300ms, snapshot_threshold: 512, trailing_logs: 256}
store: {segment_size: 16MiB, reserve: 16MiB, high_water: 100%%, free_delay: 1s}
repair: {high_water: 100%%}
cache: {data: 16MiB, metadata: 16MiB, dirty: 16MiB}
nfs: {lease: 10s}
addresses: {failback: manual}
health: {takeover_after: 1s, down_after: 2s, fence_after: 5s}
log: {level: info}
`

func startCluster(t *testing.T, lab *kclient.Lab) *testCluster {
	t.Helper()
	c := &testCluster{t: t, dir: t.TempDir(), lab: lab}
	serverproc.DependOnSource(t)
	// With the test's own tags, the servers obey mutation.Env, and the compiler reuses the packages
	// that it has built for other tests. A second build of the whole program takes minutes.
	var tags []string
	if mutation.Enabled {
		tags = []string{"mutation"}
	}
	began := time.Now()
	var err error
	c.hawser, err = serverproc.Build(c.dir, tags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("building the server took %v", time.Since(began).Round(time.Millisecond))
	here := "127.0.0.1"
	if lab != nil {
		here = kclient.Subnet + ".1"
	}
	c.net = newNetwork(t, here)
	t.Cleanup(func() {
		for i := range c.nodes {
			c.kill(i)
		}
		c.net.close()
		if t.Failed() {
			c.showLogs()
		}
	})
	addr := func(i, port int) string {
		if lab != nil {
			return net.JoinHostPort(lab.HostAddr(i+1), strconv.Itoa(port))
		}
		return loopback.Addr(t)
	}
	for i := range c.nodes {
		n := &testNode{nfs: addr(i, 2049), peer: addr(i, 7420)}
		n.Dir = filepath.Join(c.dir, fmt.Sprint("n", i+1))
		n.Command = func(ctx context.Context, args ...string) *exec.Cmd { return c.command(ctx, i, args...) }
		c.nodes[i], c.net.targets[i] = n, n.peer
		if err := os.MkdirAll(n.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(n.Config(), fmt.Appendf(nil, nodeConfig, i+1, n.Dir, n.peer, n.nfs, c.net.addr(i)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.net.start()
	for i := range c.nodes {
		c.start(i)
	}
	c.must(0, "cluster", "init", "--insecure", "--name", "lin")
	for i := 1; i < len(c.nodes); i++ {
		c.must(i, "cluster", "join", c.net.addr(0))
	}
	c.must(0, "volume", "create", "relaxed", "--consistency", "relaxed")
	c.healthy()
	return c
}

// command returns a command that runs hawser on node i's host. A server ends with the test program.
func (c *testCluster) command(ctx context.Context, i int, args ...string) *exec.Cmd {
	p := exec.CommandContext(ctx, c.hawser, args...)
	if c.lab != nil {
		p = c.lab.Command(ctx, i+1, c.hawser, args...)
	}
	if args[0] == "server" {
		p.Env = append(p.Environ(), "HAWSER_NFS_PORTMAPPER=false")
		p.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	}
	return p
}

func (c *testCluster) start(i int) {
	if err := c.nodes[i].Start(); err != nil {
		c.t.Error(err)
	}
}

// kill kills node i with SIGKILL.
func (c *testCluster) kill(i int) {
	n := c.nodes[i]
	if n == nil {
		return
	}
	if n.Exited() {
		c.t.Errorf("node %d has ended by itself", i+1)
	}
	if err := n.End(syscall.SIGKILL, testtier.Guard); err != nil {
		c.t.Error(err)
	}
}

func (c *testCluster) signal(i int, s syscall.Signal) {
	if err := c.nodes[i].Cmd.Process.Signal(s); err != nil {
		c.t.Errorf("node %d has ended by itself: %v", i+1, err)
	}
}

func (c *testCluster) admin(i int, args ...string) (string, error) {
	return c.nodes[i].Admin(args...)
}

func (c *testCluster) must(i int, args ...string) {
	c.t.Helper()
	testtier.Retry(c.t, args[0], func() error {
		_, err := c.admin(i, args...)
		return err
	})
}

func (c *testCluster) healthy() {
	c.t.Helper()
	testtier.Retry(c.t, "a healthy cluster", func() error {
		for _, n := range c.nodes {
			if _, err := n.Healthy(); err != nil {
				return err
			}
		}
		return nil
	})
}

func (c *testCluster) showLogs() {
	for i, n := range c.nodes {
		if n != nil {
			c.t.Logf("node %d's log ends:\n%s", i+1, n.LogTail())
		}
	}
}

// injectFault kills one node, or freezes or partitions it for at most the time long. It leaves all
// nodes running.
func (c *testCluster) injectFault(rng *rand.Rand, long time.Duration) {
	i := rng.IntN(len(c.nodes))
	switch rng.IntN(4) {
	case 0:
		c.t.Logf("node %d is killed", i+1)
		c.kill(i)
		pause(rng, 100*time.Millisecond, 1500*time.Millisecond)
		c.start(i)
	case 1:
		c.t.Logf("node %d is frozen for up to %v", i+1, long)
		c.signal(i, syscall.SIGSTOP)
		pause(rng, long/4, long)
		c.signal(i, syscall.SIGCONT)
	default:
		way := rng.IntN(4)
		in, out := way != 1, way != 2
		c.t.Logf("node %d is cut off for up to %v (to it %v, from it %v)", i+1, long, in, out)
		c.net.cut(i, in, out)
		pause(rng, long/4, long)
		c.net.heal(i)
	}
}
