//go:build rdmacore

package rdmatest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestUnavailable starts a node without a device and with little lockable memory. It must run
// before any test that adds the device.
func TestUnavailable(t *testing.T) {
	n := startNode(t, 1, nodeOptions{rdma: "0.0.0.0", user: &syscall.Credential{Uid: 1000, Gid: 1000}})
	n.must("cluster", "init", "--insecure")
	wantProblem := func(text string) {
		t.Helper()
		for _, command := range []string{"health", "doctor"} {
			eventually(t, func() error {
				if out, _ := n.Admin(command); !strings.Contains(out, text) {
					return fmt.Errorf("%s does not say %q:\n%s", command, text, out)
				}
				return nil
			})
		}
	}
	wantProblem("no RDMA device")
	addDevice(t)
	wantProblem("locked-memory limit")
	t.Run("TCP", func(t *testing.T) { sh(t, "echo served >%s/file", mount(t, n.addr, "/main", tcp42)) })

	check(t, unix.Prlimit(n.Cmd.Process.Pid, unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: 32 << 20, Max: 32 << 20}, nil))
	n.awaitHealth()
	t.Run("RDMA without a restart", func(t *testing.T) { sh(t, "grep served %s/file", mount(t, n.addr, "/main", rdma42)) })
	t.Run("device removal", n.survivesRemoval)
	t.Run("address without a device", n.reportsAddressWithoutDevice)
	check(t, n.End(syscall.SIGTERM, time.Minute))
}

// A cluster has three nodes with a floating address each. It exports the volumes main and, with
// pNFS and delegations, fast.
type cluster struct {
	nodes []*node
	tcp   string // main, mounted over TCP from the third node
}

func floating(i int) string { return fmt.Sprint("10.78.0.", 50+i) }

func TestCluster(t *testing.T) {
	addDevice(t)
	c := &cluster{}
	for i := 1; i <= 3; i++ {
		c.nodes = append(c.nodes, startNode(t, i, nodeOptions{}))
	}
	first := c.nodes[0]
	first.must("cluster", "init", "--insecure")
	for _, n := range c.nodes[1:] {
		n.must("cluster", "join", first.addr)
	}
	first.awaitHealth()
	first.must("volume", "create", "fast", "consistency=relaxed")
	first.must("export", "add", "/main", clientAddr+"(rw,no_root_squash,rdma)")
	first.must("export", "add", "/fast", clientAddr+"(rw,no_root_squash,pnfs,rdma)")
	first.must("export", "remove", "/")
	for i := 1; i <= 3; i++ {
		first.must("address", "add", floating(i)+"/24", "--force", "--home", fmt.Sprint("n", i))
	}
	first.must("address", "rebalance")
	first.awaitHealth()
	c.tcp = mount(t, c.nodes[2].addr, "/main", tcp42)

	for _, version := range []struct{ name, options string }{{"4.2", rdma42}, {"4.1", rdma41}, {"3", rdma3}} {
		t.Run("work/"+version.name, func(t *testing.T) { c.work(t, version.name, version.options) })
	}
	t.Run("fsx", c.fsx)
	t.Run("readdir", c.readdir)
	t.Run("attributes", c.attributes)
	t.Run("recall", c.recall)
	t.Run("pnfs", c.pnfs)
	t.Run("reconnect", c.reconnect)
	for i, n := range c.nodes {
		if refused := n.metrics(t)["hawser_rdma_errors_total"]; refused > 0 {
			t.Errorf("node %d has answered %v calls with RDMA_ERROR", i+1, refused)
		}
	}
	t.Run("failover", c.failover)
}

// work unpacks a tree over RDMA, and compares it and its checksums over both transports. Its file
// sizes lie around the limits of inline messages and of one transfer.
func (c *cluster) work(t *testing.T, name, options string) {
	source := t.TempDir()
	for i, size := range []int{0, 1, 1023, 3801, 3950, 4095, 4096, 4097, 70_001, 1<<20 + 3, 2<<20 + 4098} {
		check(t, os.WriteFile(fmt.Sprintf("%s/%d", source, size), randomBytes(byte(i), size), 0o644))
	}
	target := strings.Repeat("long/", 800) + "x"
	check(t, os.Symlink(target, source+"/link"))
	dir := mount(t, floating(1), "/main", options)
	sh(t, "cd %s; md5sum [0-9]* >sums; mkdir %s/%s; tar -c . | tar -x -C %[2]s/%[3]s", source, dir, name)
	dropCaches(t)
	for _, through := range []string{dir, c.tcp} {
		sh(t, "cd %s/%s; md5sum -c %s/sums", through, name, source)
		if got, err := os.Readlink(through + "/" + name + "/link"); got != target {
			t.Errorf("the link has %d bytes: %v", len(got), err)
		}
	}
	sh(t, "cp %s/70001 %s/%s/1023; cmp %[1]s/70001 %[4]s/%[3]s/1023", source, c.tcp, name, dir)
	if list := c.nodes[0].must("clients"); !strings.Contains(list, clientAddr+" ") {
		t.Errorf("the client is not listed:\n%s", list)
	}
}

// readdir lists a directory whose replies need large Reply chunks.
func (c *cluster) readdir(t *testing.T) {
	const files = 400
	name := func(i int) string { return fmt.Sprintf("%0250d", i) }
	check(t, os.Mkdir(c.tcp+"/many", 0o755))
	sh(t, "touch %s/original", c.tcp)
	for i := range files {
		check(t, os.Link(c.tcp+"/original", c.tcp+"/many/"+name(i)))
	}
	for _, options := range []string{rdma42, rdma3} {
		entries, err := os.ReadDir(mount(t, floating(1), "/main", options) + "/many")
		if err != nil || len(entries) != files {
			t.Fatalf("%s: %d entries, %v", options, len(entries), err)
		}
		for i, e := range entries {
			if e.Name() != name(i) {
				t.Fatalf("%s: entry %d is %s", options, i, e.Name())
			}
		}
	}
}

// attributes stores an extended attribute that needs a long call and a long reply.
func (c *cluster) attributes(t *testing.T) {
	dir := mount(t, floating(1), "/main", rdma42)
	file, value := open(t, dir, "attributes", 0).Name(), randomBytes(1, 30_001)
	check(t, unix.Setxattr(c.tcp+"/attributes", "user.tcp", value, 0))
	check(t, unix.Setxattr(file, "user.rdma", value, 0))
	for path, name := range map[string]string{file: "user.tcp", c.tcp + "/attributes": "user.rdma"} {
		got := make([]byte, 1<<16)
		if n, err := unix.Getxattr(path, name, got); err != nil || !bytes.Equal(got[:n], value) {
			t.Errorf("%s: %d bytes, %v", name, n, err)
		}
	}
	if longCalls := mountStats(t, dir, "xprt:")[fieldLongCalls]; longCalls == "0" {
		t.Error("the client has made no long call")
	}
}

// fieldLongCalls is a position in the line "xprt: rdma ..." of /proc/self/mountstats.
const fieldLongCalls = 21

// recall reads, over TCP, a file that is delegated to an RDMA client.
func (c *cluster) recall(t *testing.T) {
	dir, other := mount(t, floating(1), "/fast", rdma42), mount(t, c.nodes[2].addr, "/fast", tcp42)
	check(t, os.WriteFile(dir+"/recalled", []byte("delegated"), 0o644))
	before, began := mountStats(t, dir, "DELEGRETURN:")[0], time.Now()
	if got, err := os.ReadFile(other + "/recalled"); string(got) != "delegated" {
		t.Errorf("the other client reads %q, %v", got, err)
	}
	// Without a recall, the holder would keep the delegation for at least a minute.
	if after := mountStats(t, dir, "DELEGRETURN:")[0]; before != "0" || after != "1" || time.Since(began) > 10*time.Second {
		t.Errorf("the holder had returned %s delegations before, and %s after %v", before, after, time.Since(began))
	}
}

// pnfs checks that the data of a large file reaches every node over RDMA.
func (c *cluster) pnfs(t *testing.T) {
	const moved = `hawser_rdma_chunk_bytes_total{direction="in"}`
	var before []float64
	for _, n := range c.nodes {
		before = append(before, n.metrics(t)[moved])
	}
	dir, data := mount(t, floating(1), "/fast", rdma42), randomBytes(2, 1<<20)
	f := open(t, dir, "striped", 0)
	check(t, errors.Join(f.Truncate(64<<20), f.Close()))
	f = open(t, dir, "striped", unix.O_DIRECT)
	got := make([]byte, len(data))
	for stripe := range int64(6) {
		_, err := f.WriteAt(data, stripe<<22)
		check(t, err)
		if _, err := f.ReadAt(got, stripe<<22); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("stripe %d differs: %v", stripe, err)
		}
	}
	for i, n := range c.nodes {
		m := n.metrics(t)
		if direct := m[`hawser_pnfs_bytes_total{direction="write"}`]; direct == 0 || m[moved]-before[i] < direct {
			t.Errorf("node %d got %v bytes through layouts, and %v over RDMA", i+1, direct, m[moved]-before[i])
		}
	}
}

// reconnect mounts and unmounts 200 times, and checks that the node and the kernel keep nothing.
func (c *cluster) reconnect(t *testing.T) {
	n, dir := c.nodes[1], t.TempDir()
	cycle := func() {
		check(t, tryMount(dir, n.addr, "/main", rdma3+",noacl"))
		check(t, unix.Unmount(dir, 0))
	}
	usage := func() (exact string, goroutines float64) {
		m := n.metrics(t)
		kernel := sh(t, "grep VmPin /proc/%d/status; ls -l /proc/%[1]d/fd | grep -c infiniband; rdma resource", n.Cmd.Process.Pid)
		return fmt.Sprint(m["hawser_rdma_connections"], m["hawser_rdma_registered_bytes"], " ", kernel), m["go_goroutines"]
	}
	cycle() // registers the device's pool
	time.Sleep(5 * time.Second)
	before, goroutines := usage()
	for range 200 {
		cycle()
	}
	eventually(t, func() error {
		if after, now := usage(); after != before || now > goroutines+50 {
			return fmt.Errorf("before, with %v goroutines: %s\nafter, with %v: %s", goroutines, before, now, after)
		}
		return nil
	})
	t.Log("before and after:", before)
}
