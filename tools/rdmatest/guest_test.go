//go:build rdmacore

package rdmatest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/serverproc"
)

// clientAddr is the interface's primary address, and so the source of all connections.
const clientAddr = "10.78.0.1"

func TestMain(m *testing.M) {
	if os.Getenv("HAWSER_RDMA_GUEST") == "" {
		fmt.Fprintln(os.Stderr, "these tests reconfigure the machine: run them with `make test-rdma`")
		os.Exit(1)
	}
	setup := exec.Command("sh", "-ec", `ip link set lo up; ip link add d0 type dummy; ip link set d0 mtu 4200 up
		for host in 1 11 12 13; do ip addr add 10.78.0.$host/24 dev d0; done`)
	if out, err := setup.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "%v: %s\n", err, out)
		os.Exit(1)
	}
	if m.Run() != 0 {
		abortGuest()
	}
}

// abortGuest prints the kernel's state and stops the machine. This process cannot exit while it has
// a file open on a mount that hangs.
func abortGuest() {
	dump := exec.Command("sh", "-c", `echo w >/proc/sysrq-trigger
		dmesg | grep -v 'speed is unknown' | tail -n 300
		timeout 5 rdma resource show qp
		reboot -n -f`)
	dump.Stdout = os.Stdout
	dump.Stderr = os.Stderr
	fmt.Fprintln(os.Stderr, "the machine has not stopped:", dump.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sh runs a script and returns its output.
func sh(t *testing.T, script string, args ...any) string {
	t.Helper()
	out, err := exec.Command("sh", "-ec", fmt.Sprintf(script, args...)).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

// eventually repeats try until it succeeds, for a minute of the guest's time.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		if err := try(); err == nil || time.Since(began) > time.Minute {
			check(t, err)
			return
		}
	}
}

// addDevice creates the software RoCE device, unless an earlier test has.
func addDevice(t *testing.T) {
	sh(t, "[ -e /sys/class/infiniband/rxe0 ] || rdma link add rxe0 type rxe netdev d0")
}

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

type node struct {
	serverproc.Server
	t    *testing.T
	addr string
}

const nodeConfig = `
node: {name: n%[1]d, data: %[2]s/data, pool: %[5]s}
listen: {peer: %[3]s, nfs: [%[3]s], rdma: [%[4]s], metrics: %[3]s}
raft: {log: boltdb, reserve: 0}
store: {segment_size: 64MiB, reserve: 64MiB, high_water: 100%%}
repair: {high_water: 100%%}
cache: {data: 64MiB, metadata: 32MiB, dirty: 32MiB}
nfs: {rdma_memory: 16MiB, portmapper: false, delegations: write}
addresses: {failback: manual}
`

type nodeOptions struct {
	rdma string              // listen.rdma; by default the node's own address
	pool string              // node.pool
	user *syscall.Credential // by default root
}

// startNode starts node i, from 1 to 3.
func startNode(t *testing.T, i int, o nodeOptions) *node {
	n := &node{t: t, addr: fmt.Sprint("10.78.0.", 10+i)}
	n.Dir = fmt.Sprint("/tmp/n", i)
	n.Command = func(ctx context.Context, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "hawser", args...)
		cmd.Env = []string{"PATH=/bin"}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: o.user, AmbientCaps: []uintptr{unix.CAP_NET_ADMIN, unix.CAP_NET_RAW}}
		return cmd
	}
	sh(t, "mkdir -m 777 %s", n.Dir)
	check(t, os.WriteFile(n.Config(), fmt.Appendf(nil, nodeConfig, i, n.Dir, n.addr, cmp.Or(o.rdma, n.addr), cmp.Or(o.pool, "default")), 0o644))
	check(t, n.Start())
	t.Cleanup(func() {
		if err := n.End(syscall.SIGKILL, time.Minute); err != nil || t.Failed() {
			t.Logf("node %d (%v):\n%s", i, err, n.LogTail())
		}
		check(t, os.RemoveAll(n.Dir))
	})
	eventually(t, func() error { _, err := os.Stat(n.Dir + "/data/admin.sock"); return err })
	return n
}

func (n *node) must(args ...string) string {
	n.t.Helper()
	out, err := n.Admin(args...)
	check(n.t, err)
	return out
}

func (n *node) awaitHealth() {
	n.t.Helper()
	eventually(n.t, func() error { _, err := n.Healthy(); return err })
}

// metrics returns the node's metrics by their names, which include the labels.
func (n *node) metrics(t *testing.T) map[string]float64 {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}
	response, err := client.Get("http://" + n.addr + ":9742/metrics")
	check(t, err)
	text, err := io.ReadAll(response.Body)
	check(t, errors.Join(err, response.Body.Close()))
	all := map[string]float64{}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 2 {
			all[fields[0]], _ = strconv.ParseFloat(fields[1], 64)
		}
	}
	return all
}

// The mount options of the transports and versions.
const (
	tcp42  = "vers=4.2,proto=tcp"
	rdma42 = "vers=4.2,proto=rdma,port=20049"
	rdma41 = "vers=4.1,proto=rdma,port=20049"
	rdma3  = "vers=3,proto=rdma,port=20049,mountproto=tcp,mountport=2049,nolock"
)

func tryMount(dir, server, path, options string) error {
	return unix.Mount(server+":"+path, dir, "nfs", 0, fmt.Sprintf("%s,addr=%s,clientaddr=%s", options, server, clientAddr))
}

// mount mounts an export until the test ends, and returns the directory.
func mount(t *testing.T, server, path, options string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "mnt")
	check(t, err)
	check(t, tryMount(dir, server, path, options))
	t.Cleanup(func() { check(t, unix.Unmount(dir, 0)) })
	// Linux gives a mount the transport of any earlier mount of the same server.
	want := "tcp"
	if strings.Contains(options, "rdma") {
		want = "rdma"
	}
	if got := mountStats(t, dir, "xprt:")[0]; got != want {
		t.Fatalf("the mount uses %s, want %s", got, want)
	}
	return dir
}

// mountStats returns the fields after label in the mount's part of /proc/self/mountstats.
func mountStats(t *testing.T, dir, label string) []string {
	t.Helper()
	text, err := os.ReadFile("/proc/self/mountstats")
	check(t, err)
	_, part, _ := strings.Cut(string(text), " mounted on "+dir+" ")
	for line := range strings.Lines(part) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == label {
			return fields[1:]
		}
	}
	t.Fatalf("%s has no statistics for %s", dir, label)
	return nil
}

// dropCaches makes the next reads go to the server.
func dropCaches(t *testing.T) {
	unix.Sync()
	check(t, os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0))
}

func open(t *testing.T, dir, name string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE|flags, 0o644)
	check(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}
