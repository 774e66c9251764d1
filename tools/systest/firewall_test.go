package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// nodeFirewall is a stateful firewall like those of firewalld and ufw, which also admits a connection only by
// its SYN. It follows the table of ports in the manual.
const nodeFirewall = `table ip firewall {
	chain input {
		type filter hook input priority 0; policy drop
		ct state established,related accept
		ct state invalid drop
		tcp flags & (syn | ack) != syn drop
		iif lo accept
		ip protocol icmp accept
		ip saddr 10.77.0.11-10.77.0.49 tcp dport 7420 accept
		tcp dport { 111, 2049 } accept
		udp dport { 111, 2049 } accept
	}
}
`

// clientFirewall is a script that installs the same firewall without open ports. The guests' kernel has no nftables for IP.
const clientFirewall = `modprobe -d /run/kmod -a iptable_filter xt_conntrack
iptables-legacy-restore <<END
*filter
:INPUT DROP
-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
-A INPUT -m conntrack --ctstate INVALID -j DROP
-A INPUT -i lo -j ACCEPT
-A INPUT -p icmp -j ACCEPT
COMMIT
END`

// startFirewalledCluster is startClusterOf for nodes that admit only the documented ports.
func startFirewalledCluster(t *testing.T, n, clients int, config string, prepare ...func(directory string)) *testCluster {
	t.Helper()
	c := startNodes(t, n, clients, config, prepare...)
	for i := 1; i <= n; i++ {
		c.nft(i, nodeFirewall)
	}
	c.must(1, "cluster", "init", "--insecure", "--name", t.Name())
	c.joinAll()
	return c
}

// nft runs commands of nft(8) on host i.
func (c *testCluster) nft(i int, commands string) {
	c.t.Helper()
	cmd := c.lab.Command(c.t.Context(), i, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("nft, of the package nftables, on host %d: %v: %s", i, err, out)
	}
}

// firewalledClient is client for a machine that admits no new connection. A kernel other than the installed one
// may lack the modules for that, and runs without a firewall.
func (c *testCluster) firewalledClient(i int, memory string) *client {
	c.t.Helper()
	k := c.client(i, memory)
	if kernel == "" {
		k.run(time.Minute, clientFirewall)
	}
	return k
}

// TestFilteredPort closes the NFS port in one node's firewall. Its address must move, and health must name the node.
// When all nodes close that port to each other, health must only warn.
func TestFilteredPort(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startFirewalledCluster(t, 3, 0, nodeConfig)
	address := floating(0)
	c.must(1, "address", "add", address+"/24")
	awaitHealth := func(i int, want, unwanted string) {
		t.Helper()
		c.wait(3*time.Minute, "health to report "+want, func() error {
			out, _ := c.admin(i, "health", "-o", "json") // its exit status is that of the problems
			if !strings.Contains(out, want) || strings.Contains(out, unwanted) {
				return fmt.Errorf("got %s", out)
			}
			return nil
		})
	}
	awaitMove := func(from int) {
		t.Helper()
		c.wait(3*time.Minute, "the address to move", func() error {
			if c.server(address) == from {
				return fmt.Errorf("it is still on node %d", from)
			}
			return nil
		})
	}
	const closePort = "insert rule ip firewall input ip saddr 10.77.0.11-10.77.0.99 tcp dport 2049 ct state new drop"
	closed := c.server(address)
	c.nft(closed, closePort)
	awaitMove(closed)
	awaitHealth(closed%3+1, fmt.Sprintf("new clients cannot reach node n%d", closed), "addresses-unchecked")

	for i := 1; i <= 3; i++ {
		c.nft(i, closePort)
	}
	for i := 1; i <= 3; i++ {
		awaitHealth(i, "addresses-unchecked", "nfs-port-closed")
	}
}
