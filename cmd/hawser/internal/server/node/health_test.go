package node

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestBlockedWritesAreCritical(t *testing.T) {
	t.Parallel()
	x, n := twoNodes(t)
	eventually(t, "health is OK", func() bool {
		st, err := n.Status(t.Context())
		return err == nil && health.Assess(st).Status == problem.OK
	})
	x.nodes[1].stop()
	eventually(t, "blocked writes are the only outage", func() bool {
		st, err := n.Status(t.Context())
		return err == nil && slices.Equal(health.Assess(st).Critical, []string{"writes to volume main are blocked"})
	})
}

// TestConnectionLimitIsAProblem opens more connections to a node than it allows. Both nodes must report that.
func TestConnectionLimitIsAProblem(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	const limit = 4
	x := startCluster(t, 2, func(_ int, c *conf.Config) { c.NFS.MaxConnections = limit })
	full := x.nodes[0]
	full.serving()
	for range limit + 1 {
		conn, err := net.Dial("tcp", full.conf.Listen.NFS[0])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	for _, n := range x.nodes {
		n.awaitProblem("node " + full.conf.Node.Name + " refuses client connections: nfs.max_connections is 4")
	}
}

// TestHealthHook gives three running nodes a hook, and stops two of them in turn. The first running node
// must announce each state, including the loss of the quorum.
func TestHealthHook(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	program := filepath.Join(t.TempDir(), "hook")
	if err := os.WriteFile(program, []byte("#!/bin/sh\nprintf '%s\\n' \"$HAWSER_HOOK_NODE $1 $(cat)\" >>\"$0.runs\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	x := startCluster(t, 3, nil)
	for i, c := range x.confs {
		c.Health.Hook = program
		if _, err := x.nodes[i].reload(c); err != nil {
			t.Fatal(err)
		}
	}
	await := func(start, part string) {
		t.Helper()
		eventually(t, "the announcement "+start, func() bool {
			runs, _ := os.ReadFile(program + ".runs") // missing until the first run
			return slices.ContainsFunc(strings.Split(string(runs), "\n"), func(run string) bool {
				return strings.HasPrefix(run, start) && strings.Contains(run, part)
			})
		})
	}
	await("n1 ok", `"problems":[]`)
	x.nodes[0].stop()
	await("n2 warning", `"kind":"node-down","subject":"n1"`)
	x.nodes[1].stop()
	await("n3 critical", `"kind":"no-leader","subject":"0"`)
}

// TestFillingDisks fills the file system of one node's node.data and data disk. Both nodes must warn of both,
// until the space is free again.
func TestFillingDisks(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	small := []string{t.TempDir(), t.TempDir()}
	for _, dir := range small {
		if err := syscall.Mount("hawser-test", dir, "tmpfs", 0, "size=1g"); err != nil {
			testtier.Missing(t, "the right to mount a tmpfs")
		}
		t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) }) // a failure shows when dir is removed
	}
	x := startCluster(t, 2, func(i int, c *conf.Config) {
		c.Node.Data, c.Node.Disks = filepath.Join(small[i], "data"), []string{filepath.Join(small[i], "disk")}
		c.Store.HighWater, c.Store.WarnMargin, c.Raft.Reserve = 80, 50, 1<<20
		if err := c.CheckFolders(); err != nil {
			t.Fatal(err)
		}
	})
	await := func(want bool) {
		t.Helper()
		for _, n := range x.nodes {
			eventually(t, "the warnings follow the fill", func() bool {
				list := n.backend.LocalStatus().Cluster.Details
				return list.Has(problem.StoreFilling) == want && list.Has(problem.NodeDataFilling) == want
			})
		}
	}
	ballast := filepath.Join(small[1], "ballast")
	if err := os.WriteFile(ballast, make([]byte, 320<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	await(true)
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	await(false)
}
