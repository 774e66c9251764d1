package systest

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/serverproc"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// A testCluster is a cluster in which each node is a process on its own host.
type testCluster struct {
	t     *testing.T
	lab   *kclient.Lab
	dir   string
	nodes []*testNode
	token string // admits nodes to a secure cluster
}

type testNode struct {
	serverproc.Server
	i      int
	frozen bool // its process is suspended
}

// hawser is the program under test, built once by TestMain.
var hawser string

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	flag.Parse()
	if testing.Short() || kclient.Available() != nil {
		return m.Run() // see needKernels
	}
	dir, err := os.MkdirTemp("", "hawser-systest-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	// The gate reuses the packages that were compiled for its other tests. The other tiers test
	// the program as it is released.
	var tags []string
	if mutation.Enabled && testtier.Gate() {
		tags = []string{"mutation"}
	}
	if hawser, err = serverproc.Build(dir, tags...); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// needKernels skips a test under -short, and on a machine that cannot run kernel clients.
func needKernels(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("runs real kernels as clients")
	}
	if reason := kclient.Available(); reason != nil {
		testtier.Missing(t, fmt.Sprintf("kernel clients (%v)", reason))
	}
}

// nodeConfig is the nodes' configuration. The lease is short, so that tests of lease expiry do
// not take minutes.
const nodeConfig = `
node: {name: n%[1]d, data: %[2]s/data, disks: [%[2]s/disk]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:2049"], admin: %[2]s/admin.sock}
raft: {snapshot_threshold: 1024, trailing_logs: 512}
store: {segment_size: 64MiB, reserve: 64MiB, high_water: 100%%, free_delay: 5s}
repair: {high_water: 100%%}
cache: {data: 128MiB, metadata: 64MiB, dirty: 64MiB}
nfs: {lease: 15s}
log: {level: debug}
`

// startCluster creates a lab with an open cluster of n nodes, and waits until it is healthy. It calls
// prepare with each node's directory before the node starts.
func startCluster(t *testing.T, n, clients int, prepare ...func(directory string)) *testCluster {
	t.Helper()
	return startClusterOf(t, n, clients, nodeConfig, prepare...)
}

// startClusterOf is startCluster with a different configuration.
func startClusterOf(t *testing.T, n, clients int, config string, prepare ...func(directory string)) *testCluster {
	t.Helper()
	c := startNodes(t, n, clients, config, prepare...)
	c.initOpen()
	c.joinAll()
	return c
}

// initOpen creates an open cluster on node 1. Up to release 0.7, that is the default and has no flag.
func (c *testCluster) initOpen() {
	c.t.Helper()
	args := []string{"cluster", "init", "--name", c.t.Name()}
	if strings.Contains(c.must(1, "cluster", "init", "--help"), "--insecure") {
		args = append(args, "--insecure")
	}
	c.must(1, args...)
}

// startSecureCluster is startCluster for a secure cluster, which exports nothing.
func startSecureCluster(t *testing.T, n, clients int, prepare ...func(directory string)) *testCluster {
	t.Helper()
	c := startNodes(t, n, clients, nodeConfig, prepare...)
	c.initSecure("--name", t.Name())
	c.joinAll()
	return c
}

// initSecure creates a secure cluster on node 1.
func (c *testCluster) initSecure(flags ...string) {
	c.t.Helper()
	c.must(1, append([]string{"cluster", "init", "--secure"}, flags...)...)
	c.token = c.must(1, "cluster", "token", "--ttl", "24h")
}

// startNodes starts n nodes that belong to no cluster.
func startNodes(t *testing.T, n, clients int, config string, prepare ...func(directory string)) *testCluster {
	t.Helper()
	return startNodesIn(t, newLab(t, n, clients), n, config, prepare...)
}

// newLab creates a lab, which is removed when the test ends.
func newLab(t *testing.T, hosts, clients int) *kclient.Lab {
	t.Helper()
	needKernels(t)
	serverproc.DependOnSource(t)
	t.TempDir() // makes the test remove all its directories after the guests have ended
	lab, err := kclient.NewLab(fmt.Sprintf("hs%05d", rand.IntN(100_000)), hosts, clients)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := lab.Close(); err != nil {
			t.Error(err)
		}
	})
	return lab
}

// startNodesIn starts n nodes that belong to no cluster on the first hosts of a lab.
func startNodesIn(t *testing.T, lab *kclient.Lab, n int, config string, prepare ...func(directory string)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, lab: lab, dir: t.TempDir()}
	t.Cleanup(func() {
		if t.Failed() {
			c.showLogs()
		}
		for i := range c.nodes {
			c.kill(i + 1)
		}
	})
	for i := 1; i <= n; i++ {
		c.addNode()
		if err := os.MkdirAll(c.path(i, ""), 0o755); err != nil {
			t.Fatal(err)
		}
		for _, do := range prepare {
			do(c.path(i, ""))
		}
		rack := fmt.Sprint("r", min(i, n-1)) // the last two nodes share a rack, if the configuration uses racks
		text := fmt.Sprintf(config, i, c.path(i, ""), lab.HostAddr(i), rack)
		if err := os.WriteFile(c.path(i, "hawser.yaml"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		c.start(i)
	}
	return c
}

// defaultFailback leaves addresses.failback to the configuration file, because a node ignores an empty variable.
const defaultFailback = "HAWSER_ADDRESSES_FAILBACK="

// addNode adds a node that does not run yet. Its failback is manual, so that an address stays where a test has
// put it or found it. withEnv(t, defaultFailback) undoes that.
func (c *testCluster) addNode() {
	i := len(c.nodes) + 1
	command := func(ctx context.Context, args ...string) *exec.Cmd {
		cmd := c.lab.Command(ctx, i, c.binary(i), args...)
		cmd.Env = append(cmd.Environ(), "HAWSER_ADDRESSES_FAILBACK=manual")
		return cmd
	}
	c.nodes = append(c.nodes, &testNode{Dir: c.path(i, ""), Command: command, i: i})
}

// joinAll joins the other nodes to node 1 and waits until the cluster is healthy.
func (c *testCluster) joinAll(flags ...string) {
	c.t.Helper()
	for i := 2; i <= len(c.nodes); i++ {
		c.join(i, flags...)
	}
	c.waitHealthy(time.Minute)
}

// join joins node i to node 1, with the token of initSecure unless there are flags.
func (c *testCluster) join(i int, flags ...string) {
	c.t.Helper()
	args := []string{"cluster", "join", c.lab.HostAddr(1) + ":7420"}
	if c.token != "" && len(flags) == 0 {
		args = append(args, "--token", c.token)
	}
	c.must(i, append(args, flags...)...)
}

// withEnv prepares nodes to run with more environment variables. Unlike t.Setenv, it
// works in parallel tests.
func withEnv(t *testing.T, vars ...string) func(dir string) {
	return func(dir string) {
		if err := os.WriteFile(filepath.Join(dir, "env"), []byte(strings.Join(vars, "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func (c *testCluster) path(i int, name string) string {
	return filepath.Join(c.dir, fmt.Sprintf("n%d", i), name)
}

// binary returns the link to a program in node i's directory, or else the program under test.
func (c *testCluster) binary(i int) string {
	link := c.path(i, "hawser")
	if _, err := os.Lstat(link); err == nil {
		return link
	}
	return hawser
}

// start starts node i's process and waits until it answers.
func (c *testCluster) start(i int) {
	c.t.Helper()
	c.startTogether(i)
}

// startTogether starts some nodes, and then waits until each answers. A node whose data is below
// cluster.OldestLevel answers only once a quorum runs.
func (c *testCluster) startTogether(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		if err := c.launch(i); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, i := range nodes {
		c.wait(testtier.Guard, fmt.Sprintf("node %d to answer", i), func() error {
			_, err := c.admin(i, "status", "-o", "json")
			return err
		})
	}
}

// launch starts node i's process.
func (c *testCluster) launch(i int) error { return c.nodes[i-1].Start() }

// kill kills node i with SIGKILL, which to the process is like a power cut.
func (c *testCluster) kill(i int) { c.end(i, syscall.SIGKILL) }

// killAll kills nodes at once: all are signalled before any is waited for.
func (c *testCluster) killAll(nodes ...int) {
	for _, i := range nodes {
		_ = c.nodes[i-1].Cmd.Process.Kill()
	}
	for _, i := range nodes {
		c.kill(i)
	}
}

// stop stops node i gracefully.
func (c *testCluster) stop(i int) { c.end(i, syscall.SIGTERM) }

func (c *testCluster) end(i int, signal syscall.Signal) {
	if err := c.nodes[i-1].End(signal, 30*time.Second); err != nil {
		c.t.Error(err)
	}
}

// alive fails the test if a node has exited unexpectedly.
func (c *testCluster) alive() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.Exited() {
			c.t.Fatalf("node %d ended by itself", n.i)
		}
	}
}

// admin runs a hawser subcommand against node i.
func (c *testCluster) admin(i int, args ...string) (string, error) {
	return c.nodes[i-1].Admin(args...)
}

func (c *testCluster) must(i int, args ...string) string {
	c.t.Helper()
	out, err := c.admin(i, args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

func (c *testCluster) status(i int) (serverproc.Status, error) { return c.nodes[i-1].Status() }

// waitHealthy waits until every node serves, reports no problem, and has caught up with the
// others.
func (c *testCluster) waitHealthy(limit time.Duration) {
	c.t.Helper()
	c.wait(limit, "the cluster to be healthy", func() error {
		c.alive()
		applied := map[uint32]uint64{}
		for _, n := range c.nodes {
			s, err := n.Healthy()
			if err != nil {
				return err
			}
			for _, g := range s.Cluster.Groups {
				if a, ok := applied[g.ID]; ok && g.Applied+64 < a {
					return fmt.Errorf("node %d is behind in group %d: %d of %d", n.i, g.ID, g.Applied, a)
				}
				applied[g.ID] = max(applied[g.ID], g.Applied)
			}
		}
		return nil
	})
}

// leader returns which node leads the volume main, as node i sees it.
func (c *testCluster) leader(i int) int {
	c.t.Helper()
	return c.leaderOf(i, 1)
}

// leaderOf returns the node that leads a group, according to node i.
func (c *testCluster) leaderOf(i int, group uint32) int {
	c.t.Helper()
	leader := 0
	c.wait(testtier.Guard, "a leader", func() error {
		s, err := c.status(i)
		if err != nil {
			return err
		}
		for _, g := range s.Cluster.Groups {
			if g.ID == group && g.Leader != "" {
				_, err := fmt.Sscanf(g.Leader, "n%d", &leader)
				return err
			}
		}
		return fmt.Errorf("no leader of group %d", group)
	})
	return leader
}

// wait polls cond until it returns nil.
func (c *testCluster) wait(limit time.Duration, what string, cond func() error) {
	c.t.Helper()
	if err := testtier.Poll(limit, cond); err != nil {
		c.t.Fatalf("waited %v for %s: %v", limit, what, err)
	}
}

// showLogs prints the cluster's status and the end of each node's log. It also saves the logs in
// the directory that HAWSER_LOGS names.
func (c *testCluster) showLogs() {
	for i := range c.nodes {
		if out, err := c.admin(i+1, "status"); err == nil {
			found, err := c.admin(i+1, "check")
			c.t.Logf("node %d's status:\n%s\nand check (%v):\n%s", i+1, out, err, found)
			break
		}
	}
	for i := range c.nodes {
		text, err := os.ReadFile(c.path(i+1, "log"))
		if err != nil {
			continue
		}
		if dir := os.Getenv("HAWSER_LOGS"); dir != "" {
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("n%d.log", i+1)), text, 0o600); err != nil {
				c.t.Error(err)
			}
		}
		c.t.Logf("node %d's log ends:\n%s", i+1, c.nodes[i].LogTail())
	}
}
