package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A worker is a client that has something of each kind of state, and goes on.
type worker struct {
	*client.Client
	t    *testing.T
	dir  client.FH
	file *client.File // open for writing, locked
	n    int          // files made
}

func work(t *testing.T, c *client.Client) *worker {
	t.Helper()
	ctx := within(t)
	w := &worker{Client: c, t: t}
	root, err := c.Walk(ctx, "main")
	if err == nil {
		w.dir, err = c.Mkdir(ctx, root, "work", 0o755)
	}
	if err == nil {
		w.file, err = c.CreateFile(ctx, w.dir, "held", 0o644)
	}
	if err == nil {
		err = w.file.Lock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 100})
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// step does things that can't be done twice, or with state that was lost.
func (w *worker) step() {
	w.t.Helper()
	ctx := within(w.t)
	name := fmt.Sprintf("f%d", w.n)
	w.n++
	f, _, err := w.Open(ctx, w.dir, name, &client.OpenHow{Access: proto.ShareAccessBoth, Create: true, Mode: proto.Guarded})
	if err == nil {
		err = errors.Join(f.WriteAll(ctx, 0, []byte(name)), f.Close(ctx))
	}
	if err == nil {
		_, _, err = w.Rename(ctx, w.dir, name, w.dir, "g"+name)
	}
	if err == nil {
		_, err = w.file.Write(ctx, uint64(w.n), []byte{'x'}, proto.FileSync)
	}
	if err != nil {
		w.t.Fatalf("step %d: %v", w.n, err)
	}
}

// finish checks that everything was done once, and that nothing was reclaimed.
func (w *worker) finish() {
	w.t.Helper()
	ctx := within(w.t)
	list, err := w.ReadAllDir(ctx, w.dir)
	if err != nil || len(list) != w.n+1 {
		w.t.Errorf("%d names, %v: want %d", len(list), err, w.n+1)
	}
	if _, sessions, reboots := w.Stats(); sessions != 1 || reboots != 0 {
		w.t.Errorf("%d sessions were made, and the server was found restarted %d times", sessions, reboots)
	}
	if err := errors.Join(w.file.Unlock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 100}), w.file.Close(ctx), w.Close(ctx)); err != nil {
		w.t.Error(err)
	}
}

// TestRestart: the clients of a node's own addresses go on after a restart of
// it, with their sessions, opens and locks, and without a grace period.
func TestRestart(t *testing.T) {
	t.Parallel()
	conf := config(t, "n1")
	n := startSingle(t, conf, api.Class{})
	w := work(t, n.mount())
	for range 2 {
		w.step()
		n.stop()
		n = start(t, conf)
		n.serving()
		w.step()
		n.use(func(c *client.Client) {
			ctx := within(t)
			f, _, err := c.OpenFH(ctx, w.file.FH(), proto.ShareAccessBoth)
			if err != nil {
				t.Fatal(err)
			}
			var held *client.Denied
			if err := f.Lock(ctx, "other", client.Range{Type: proto.WriteLt, Length: 1}); !errors.As(err, &held) {
				t.Errorf("the lock of before the restart is not held: %v", err)
			}
			// What is free is to be had at once.
			began := time.Now()
			if err := f.Lock(ctx, "other", client.Range{Type: proto.WriteLt, Offset: 1000, Length: 1}); err != nil {
				t.Error(err)
			}
			testtier.Limit(t, "a new lock", time.Since(began), 5*time.Second)
			if err := f.Close(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	w.finish()
}

// inNamespace runs the test in a network namespace of its own, with eth0 at
// 10.9.0.1/24 and more addresses of that subnet. It makes the test parallel,
// and reports whether this is the process in there.
func inNamespace(t *testing.T) bool {
	t.Helper()
	const inside = "HAWSER_TEST_NETNS"
	if os.Getenv(inside) != "" {
		for _, args := range []string{
			"link set lo up", "link add eth0 type veth peer name peer0", "link set eth0 up", "link set peer0 up",
			"addr add 10.9.0.1/24 dev eth0", "addr add 10.9.0.11/24 dev eth0", "addr add 10.9.0.12/24 dev eth0", "addr add 10.9.0.13/24 dev eth0",
		} {
			if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
				t.Fatalf("ip %s: %v: %s", args, err, out)
			}
		}
		return true
	}
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root")
	}
	for _, program := range []string{"unshare", "ip"} {
		if _, err := exec.LookPath(program); err != nil {
			testtier.Missing(t, "the program "+program)
		}
	}
	out, err := runInParallel(t, "env", inside+"=1", "unshare", "--net", os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=3m")
	if err != nil {
		t.Errorf("in the namespace: %v\n%s", err, out)
	} else if !strings.Contains(out, "--- PASS: "+t.Name()) {
		t.Errorf("in the namespace nothing was tested:\n%s", out)
	}
	for line := range strings.Lines(out) {
		if strings.Contains(line, "stall") {
			t.Log(strings.TrimSpace(line))
		}
	}
	return false
}

// runInParallel makes the test parallel, runs a command and returns its output. It forks before
// that, while no other test runs: until its exec, a child shares this process's listeners and
// file locks, and a node that another test restarted at that moment would find them in use.
func runInParallel(t *testing.T, command ...string) (string, error) {
	var out strings.Builder
	cmd := exec.Command("sh", append([]string{"-c", `read -r line && exec "$@"`, "sh"}, command...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	turn, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return "", err
	}
	t.Parallel()
	_, err = fmt.Fprintln(turn)
	err = errors.Join(err, cmd.Wait())
	return out.String(), err
}

// floatingCluster starts three nodes on addresses of their own.
func floatingCluster(t *testing.T, change func(i int, c *conf.Config)) (nodes []*testNode) {
	t.Helper()
	nodes, _ = startNodes(t, 3, func(i int, c *conf.Config) {
		c.Listen.NFS = []string{fmt.Sprintf("10.9.0.%d:2049", 11+i)}
		change(i+1, c)
	})
	eventually(t, "all nodes know that all can serve addresses", func() bool {
		for _, n := range nodes {
			st, err := n.Status(t.Context())
			if err != nil || len(st.Cluster.Nodes) != len(nodes) {
				return false
			}
			for _, x := range st.Cluster.Nodes {
				if !x.FrontEnd {
					return false
				}
			}
		}
		return true
	})
	return nodes
}

// holderOf waits until an address is served by one of the nodes, other than
// not, and returns that.
func holderOf(t *testing.T, addr netip.Addr, nodes []*testNode, not *testNode) (holder *testNode) {
	t.Helper()
	eventually(t, addr.String()+" is served", func() bool {
		for _, n := range nodes {
			if n.Node == nil || n == not {
				continue
			}
			n.mu.Lock()
			front := n.front
			n.mu.Unlock()
			if front == nil {
				continue
			}
			if _, ok := servedAt(front, addr); ok && len(front.Held()) > 0 {
				holder = n
			}
		}
		return holder != nil
	})
	return holder
}

// moveAway moves an address to any other node. It retries while no node is eligible, which one
// late heartbeat is enough to cause.
func moveAway(ctx context.Context, n *testNode, addr netip.Addr) (err error) {
	testtier.Within(patience, func() bool {
		err = n.MoveAddress(ctx, api.AddressRequest{Address: addr.String()})
		return err == nil || !strings.Contains(err.Error(), "no other node")
	})
	return err
}

// hasAddr says whether the kernel has an address.
func hasAddr(t *testing.T, addr netip.Addr) bool {
	t.Helper()
	out, err := exec.Command("ip", "-o", "addr", "show", "dev", "eth0").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(out), addr.String()+"/")
}

// TestFloatingAddress: a client of a floating address goes on while that moves
// from node to node, is drained, and its node stops.
func TestFloatingAddress(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	addr := netip.MustParseAddr("10.9.0.50")
	nodes := floatingCluster(t, func(_ int, c *conf.Config) { c.Addresses.Floating = []string{"10.9.0.50/24@fast"} })
	first := holderOf(t, addr, nodes, nil)
	ctx := within(t)
	c, err := client.Dial(ctx, "10.9.0.50:2049", client.Options{Minor: 2, Conns: 2})
	if err != nil {
		t.Fatal(err)
	}
	w := work(t, c)
	w.step()
	eventually(t, "the other nodes know the client's connections", func() bool {
		for _, n := range nodes {
			list, err := n.Addresses(ctx)
			if err != nil || len(list) != 1 || list[0].Group != "fast" {
				t.Fatalf("%+v, %v", list, err)
			}
			if conns := n.member.Conns(list[0].ID); len(conns) != 2 || list[0].Connections != 2 {
				return false
			}
		}
		return true
	})
	// act makes the address go elsewhere, while the client works.
	act := func(what string, from *testNode, do func(other *testNode) error) *testNode {
		t.Helper()
		other := nodes[0]
		if other == from || other.Node == nil {
			other = nodes[1]
		}
		failed := make(chan error, 1)
		go func() { failed <- do(other) }()
		var longest time.Duration
		done := false
		for end := time.Now().Add(2 * time.Second); !done || time.Now().Before(end); {
			began := time.Now()
			w.step()
			longest = max(longest, time.Since(began))
			select {
			case err := <-failed:
				if err != nil {
					t.Fatalf("%s: %v", what, err)
				}
				done = true
			default:
			}
		}
		testtier.Limit(t, "the longest stall during "+what, longest, 10*time.Second)
		return holderOf(t, addr, nodes, from)
	}
	second := act("move", first, func(*testNode) error { return moveAway(ctx, first, addr) })
	third := act("drain", second, func(other *testNode) error {
		return other.Drain(ctx, api.DrainRequest{Node: second.conf.Node.Name, Drain: true})
	})
	if err := third.MoveAddress(ctx, api.AddressRequest{Address: "10.9.0.50/24", Node: second.conf.Node.Name}); err == nil || !strings.Contains(err.Error(), "drained") {
		t.Errorf("moved to a drained node: %v", err)
	}
	last := act("stop", third, func(*testNode) error {
		third.stop()
		return nil
	})
	w.finish()
	if err := last.RemoveAddress(ctx, api.AddressRequest{Address: "10.9.0.50"}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a removed address is off", func() bool { return !hasAddr(t, addr) })
	last.backend.AddConfiguredAddresses(ctx) // as at each start
	if list, err := last.Addresses(ctx); err != nil || len(list) != 0 {
		t.Errorf("addresses: %+v, %v", list, err)
	}
	if err := last.AddAddress(ctx, api.AddressRequest{Address: "10.9.0.50/24"}); err != nil {
		t.Errorf("adding a removed address by a command: %v", err)
	}
}

// servedAt returns the identity that f serves on a floating address.
func servedAt(f *failover.FrontEnd, addr netip.Addr) (registry.Identity, bool) {
	for _, s := range f.Served() {
		if s.Addr.Addr() == addr {
			return s.Identity, true
		}
	}
	return registry.Identity{}, false
}

// TestAddressInUse: an address that a host has is not added, from the configuration or by a
// command, until the host gives it up or the administrator insists.
func TestAddressInUse(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	c := config(t, "n1")
	c.Listen.NFS, c.Addresses.Floating = []string{"10.9.0.11:2049"}, []string{"10.9.0.13/24", "10.9.0.50/24"}
	n, ctx := start(t, c), within(t)
	if err := n.Init(ctx, api.InitRequest{Name: "c"}); err != nil {
		t.Fatal(err)
	}
	reported := func() bool {
		st, err := n.Status(ctx)
		return err == nil && strings.Contains(strings.Join(st.Cluster.Problems, "\n"), "failed to add 10.9.0.13/24: address in use")
	}
	holderOf(t, netip.MustParseAddr("10.9.0.50"), []*testNode{n}, nil)
	eventually(t, "status says that a configured address is in use", reported)
	if err := n.AddAddress(ctx, api.AddressRequest{Address: "10.9.0.50/24"}); !errors.Is(err, cluster.EEXIST) {
		t.Errorf("adding a floating address again: %v", err)
	}
	if err := n.AddAddress(ctx, api.AddressRequest{Address: "10.9.0.12/24"}); err == nil || !strings.Contains(err.Error(), "address in use") {
		t.Errorf("adding an address that is in use: %v", err)
	}
	if err := n.AddAddress(ctx, api.AddressRequest{Address: "10.9.0.12/24", Force: true}); err != nil {
		t.Errorf("adding it by force: %v", err)
	}
	if out, err := exec.Command("ip", "addr", "del", "10.9.0.13/24", "dev", "eth0").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	holderOf(t, netip.MustParseAddr("10.9.0.13"), []*testNode{n}, nil)
	eventually(t, "the problem is gone", func() bool { return !reported() })
}
