package systest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// An unprivileged program keeps its open file and its lock, over TLS, through a kill of its node.
func TestBillyFailover(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, ca, address := t.TempDir(), testcert.NewCA(t), floating(0)
	cert := ca.Issue(t, address)
	for name, data := range map[string][]byte{"ca": ca.CertPEM, "cert": cert.CertPEM, "key": cert.KeyPEM} {
		must(os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	c := startClusterOf(t, 3, 1, strings.Replace(nodeConfig, "nfs: {", fmt.Sprintf("nfs: {tls_cert: %[1]s/cert, tls_key: %[1]s/key, ", dir), 1))
	work, _ := c.workProgram()
	c.must(1, "address", "add", address+"/24")
	c.must(1, "export", "set", "/", "*(rw,no_root_squash,xprtsec=tls)")
	c.server(address)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testtier.Guard)
	defer cancel()
	args := []string{"billy", address + ":2049", filepath.Join(dir, "ca")}
	if out, err := c.lab.Command(ctx, 0, work, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), "ACCESS") {
		t.Fatalf("without the option insecure: got %v, %s; want NFS4ERR_ACCESS", err, out)
	}

	c.must(1, "export", "set", "/", "*(rw,no_root_squash,xprtsec=tls,insecure)")
	p := c.lab.Command(ctx, 0, work, args...)
	p.Stderr = t.Output()
	stdin, err := p.StdinPipe()
	must(err)
	rounds, err := p.StdoutPipe()
	must(err)
	must(p.Start())
	_, err = bufio.NewReader(rounds).ReadString('\n')
	must(err)
	node := c.server(address)
	holder := c.lockHolder(node, "log", "NFSv4")
	c.kill(node)
	c.wait(testtier.Guard, "a takeover", func() error {
		if c.server(address) == node {
			return fmt.Errorf("node %d still has the address", node)
		}
		return nil
	})
	if got := c.lockHolder(c.server(address), "log", "NFSv4"); got != holder {
		t.Errorf("got lock holder %s, want %s", got, holder)
	}
	must(stdin.Close())
	_, err = io.Copy(io.Discard, rounds)
	must(err)
	must(p.Wait())
}
