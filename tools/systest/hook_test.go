package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRoutedAddresses puts a client behind a router, where only the takeover hook can move
// an address. It sets the cluster up with `apply`, and ends with `address rebalance`.
func TestRoutedAddresses(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	const address = "10.99.0.1"
	dir := t.TempDir()
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	c := startClusterOf(t, 3, 1, nodeConfig+"addresses: {interface: eth0, hook_interval: 2s, hook: "+write("hook", "")+"}\n",
		withEnv(t, "HAWSER_LISTEN_METRICS=127.0.0.1"))
	const router = 0
	on := func(host int, script string) string {
		t.Helper()
		out, err := c.lab.Command(t.Context(), host, "bash", "-ec", script).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	await := func(want string, get func() string) {
		t.Helper()
		c.wait(testtier.Guard, want, func() error {
			if got := get(); !strings.Contains(got, want) {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
	}
	namespace := on(router, "ip link set tap1 nomaster; ip addr add 10.88.0.1/24 dev tap1; echo 1 >/proc/sys/net/ipv4/ip_forward; ip netns identify")
	for i := 1; i <= 3; i++ {
		on(i, "ip route add 10.88.0.0/24 via 10.77.0.1")
	}
	write("hook", fmt.Sprintf("#!/bin/sh\nif test -s %s/outage; then echo API unavailable; exit 7; fi\nip -n %q route replace $1/32 via 10.77.0.1${2#n}\n", dir, namespace))
	c.must(2, "apply", "--remove-exports", "-f", write("cluster.yaml", `
directories: [{path: /main/a/b, mode: "0750", user: 1001}]
exports: [{path: /main/a, clients: "10.88.0.0/24(rw,no_root_squash)"}]
addresses: [{address: 10.99.0.1/32}, {address: 10.99.0.2/32}, {address: 10.99.0.3/32}]`))
	if out := c.must(1, "apply", "-f", write("dump.yaml", c.must(3, "cluster", "dump"))); out != "No changes.\n" {
		t.Errorf("applying the dump: got %q", out)
	}
	k := c.client(1, "256M")
	c.waitHealthy(testtier.Guard)
	k.run(testtier.Guard, "ip addr flush dev vec0; ip addr add 10.88.0.2/24 dev vec0; ip route add default via 10.88.0.1\n"+
		"mount -t nfs4 "+address+":/main/a /mnt/nfs; test $(stat -c %a:%u /mnt/nfs/b) = 750:1001; echo 1 >/mnt/nfs/b/f")

	// A failover during an outage of the router's API.
	old := c.server(address)
	route := func() string { return on(router, "ip route show "+address) }
	await(c.lab.HostAddr(old), route)
	write("outage", "yes")
	c.kill(old)
	written := k.start(3*testtier.Guard, "echo 2 >>/mnt/nfs/b/f")
	for _, survivor := range []int{old%3 + 1, (old+1)%3 + 1} {
		await("has not routed address "+address, func() string {
			out, _ := c.admin(survivor, "health")
			return out
		})
	}
	if out, err := c.admin(c.server(address), "address", "rebalance"); err == nil || !strings.Contains(fmt.Sprint(out, err), "takeover hook") {
		t.Errorf("rebalancing with a failing hook: got %q, %v, want a refusal", out, err)
	}
	await(`hawser_takeover_hook_failing{address="10.99.0.1/32"} 1`, func() string {
		return on(c.server(address), `exec 3<>/dev/tcp/127.0.0.1/9742; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; grep takeover <&3`)
	})
	if got := route(); !strings.Contains(got, c.lab.HostAddr(old)) {
		t.Fatalf("the route changed without the hook: %s", got)
	}
	write("outage", "")
	if _, err := written(); err != nil {
		t.Fatal(err)
	}

	// A request of the previous holder arrives late.
	on(router, "ip route replace "+address+" via "+c.lab.HostAddr(old))
	k.run(testtier.Guard, "echo 3 >>/mnt/nfs/b/f")

	c.start(old)
	c.waitHealthy(testtier.Guard)
	for range 2 { // the first dry run must move nothing
		await(fmt.Sprintf(" to n%d ", old), func() string { return c.must(1, "address", "rebalance", "--dry-run") })
	}
	t.Log(c.must(1, "address", "rebalance"))
	if nodes := map[int]bool{c.server(address): true, c.server("10.99.0.2"): true, c.server("10.99.0.3"): true}; len(nodes) != 3 {
		t.Errorf("after rebalancing, only nodes %v have addresses", nodes)
	}
	moveAddress(c, address)
	if got := k.run(testtier.Guard, "echo 4 >>/mnt/nfs/b/f; dd if=/mnt/nfs/b/f iflag=direct status=none"); strings.Join(strings.Fields(got), "") != "1234" {
		t.Errorf("got %q, want the lines 1 to 4", got)
	}
}
