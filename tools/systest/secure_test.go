package systest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestSecureConversion secures a cluster under two working clients, then kills a node.
func TestSecureConversion(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	_, work := c.workProgram()
	c.must(1, "address", "add", floating(0)+"/24")
	a, b := c.client(1, "512M"), c.client(2, "256M")
	victim := c.server(floating(0))
	survivor := victim%3 + 1
	const dir = "/mnt/nfs/main/ledger"
	a.run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/ /mnt/nfs; mkdir %s %[2]s2", floating(0), dir))
	b.run(testtier.Guard, c.mountCommand(survivor, "vers=4.0"))
	first := a.keepWorking(fmt.Sprintf("%s ledger %s 0 1", work, dir))
	second := b.keepWorking(fmt.Sprintf("%s ledger %s2 0 1", work, dir))

	if out := c.must(2, "cluster", "secure", "-o", "json"); strings.Count(out, `"required"`) != 3 || strings.Count(out, `"plaintext_connections": 0`) != 3 {
		t.Errorf("got %s, want three nodes that use only TLS", out)
	}
	c.kill(victim)
	a.run(testtier.Guard, "echo done >/mnt/nfs/main/after")
	c.start(victim)
	ledger, err := first()
	if err != nil {
		t.Fatalf("the client that failed over saw an error: %v", err)
	}
	if _, err := second(); err != nil {
		t.Fatalf("the other client saw an error: %v", err)
	}
	c.waitHealthy(testtier.Guard)
	c.auditOn(b, ledger, dir, work, victim)
	c.check()
}

// TestSecureRecover recovers a secure cluster with the CLI, and looks for leaked secrets.
func TestSecureRecover(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startSecureCluster(t, 3, 0)
	shown := c.must(2, "cert", "renew") + c.must(2, "config", "show") + c.must(2, "status") + c.must(2, "status", "-o", "json")
	c.stop(1)
	if _, err := c.admin(1, "cluster", "recover", "--yes"); err == nil || !strings.Contains(err.Error(), "node n2 answers") {
		t.Fatalf("recovery beside running nodes: got %v, want a refusal", err)
	}
	c.stop(2)
	c.stop(3)
	c.must(1, "cluster", "recover", "--yes")
	c.start(1)
	file := c.path(1, "token")
	if err := os.WriteFile(file, []byte(c.must(1, "cluster", "token")), 0o600); err != nil {
		t.Fatal(err)
	}
	for i := 2; i <= 3; i++ {
		if err := os.RemoveAll(c.path(i, "data")); err != nil {
			t.Fatal(err)
		}
		c.start(i)
	}
	c.joinAll("--token-file", file)
	for i := 1; i <= 3; i++ {
		log, err := os.ReadFile(c.path(i, "log"))
		if err != nil {
			t.Fatal(err)
		}
		key, err := os.ReadFile(c.path(i, "data/node.key"))
		if err != nil {
			t.Fatal(err)
		}
		for _, secret := range []string{"hawser1_", strings.Split(string(key), "\n")[1]} {
			if strings.Contains(shown+string(log), secret) {
				t.Errorf("the output or log of node %d contains %q", i, secret)
			}
		}
	}
}
