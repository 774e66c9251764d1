//go:build kubernetes

package systest

import (
	"crypto/x509"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// csiClusterFile gives each node a floating address. Its only export is for a static volume.
const csiClusterFile = `
addresses: [{address: ` + kclient.Subnet + `.50/24}, {address: ` + kclient.Subnet + `.51/24}, {address: ` + kclient.Subnet + `.52/24}]
exports: [{path: /main/datasets, clients: ["` + kclient.Subnet + `.0/24(rw,no_root_squash)"]}]
`

// A csiCluster is a secure cluster of three nodes with the remote admin API. Its directory has the
// files ca.crt and token, for the claims in /main/claims.
type csiCluster struct {
	*testCluster
	urls string
}

func startCSICluster(t *testing.T, clients int) *csiCluster {
	ca := testcert.NewCA(t)
	cert := ca.Issue(t, "hawser", func(c *x509.Certificate) {
		for i := range 3 {
			c.IPAddresses = append(c.IPAddresses, net.ParseIP(fmt.Sprint(kclient.Subnet, ".", 11+i)))
		}
	})
	config := strings.NewReplacer("listen: {", `listen: {api: "%[3]s", `, "level: debug", "level: info").Replace(nodeConfig) +
		"api: {tls_cert: %[2]s/tls.pem, tls_key: %[2]s/tls.pem}\n"
	c := &csiCluster{testCluster: startNodes(t, 3, clients, config, func(dir string) {
		(&testCluster{t: t}).writeFile(filepath.Join(dir, "tls.pem"), string(cert.CertPEM)+string(cert.KeyPEM))
	})}
	c.must(1, "cluster", "init", "--secure", "--name", t.Name())
	c.joinAll("--token", c.must(1, "cluster", "token"))
	c.urls = fmt.Sprintf("https://%s,https://%s,https://%s", c.lab.HostAddr(1), c.lab.HostAddr(2), c.lab.HostAddr(3))
	c.writeFile(c.file("ca.crt"), string(ca.CertPEM))
	c.writeFile(c.file("token"), c.must(1, "token", "create", "kubernetes", "--role", "csi", "--path", "/main/claims"))
	c.writeFile(c.file("admin-token"), c.must(1, "token", "create", "tester", "--role", "admin"))
	c.writeFile(c.file("cluster.yaml"), csiClusterFile)
	c.remote("apply", "--remove-exports", "-f", c.file("cluster.yaml"))
	return c
}

func (c *csiCluster) file(name string) string { return filepath.Join(c.dir, name) }

// remote runs a command as an administrator who is not logged in to a server.
func (c *csiCluster) remote(args ...string) string {
	c.t.Helper()
	flags := []string{"--server", c.urls, "--server-ca", c.file("ca.crt"), "--server-token-file", c.file("admin-token")}
	out, err := commandOutput(c.lab.Command(c.t.Context(), 0, hawser, append(flags, args...)...))
	c.noError(err)
	return out
}

// inGuest returns the path at which a guest sees one of this machine's programs.
func (c *testCluster) inGuest(program string) string {
	c.t.Helper()
	path, err := exec.LookPath(program)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		c.t.Fatalf("%v; make test-kubernetes installs it", err)
	}
	return "/mnt/host" + path
}

// TestCSISanity runs the CSI project's conformance suite, with the driver and its mounts in a guest.
func TestCSISanity(t *testing.T) {
	testtier.MayRepeat(t)
	c := startCSICluster(t, 1)
	out, err := c.client(1, "1G").try(5*testtier.Guard, fmt.Sprintf(`cd /tmp
%[1]s csi controller --listen controller.sock --server %[3]s --server-ca /mnt/host%[4]s/ca.crt --server-token-file /mnt/host%[4]s/token 2>>log &
%[1]s csi node --listen node.sock --address %[5]s.0/24 2>>log &
until [ -S controller.sock ] && [ -S node.sock ]; do sleep 1; done
echo 'path: /main/claims' >parameters
%[2]s --csi.endpoint /tmp/node.sock --csi.controllerendpoint /tmp/controller.sock --csi.testvolumeparameters parameters --ginkgo.no-color
grep -c 'mounted a volume' log
! grep ' nfs4 ' /proc/mounts`, c.inGuest(hawser), c.inGuest("csi-sanity"), c.urls, c.dir, kclient.Subnet))
	c.noError(err)
	t.Log(regexp.MustCompile(`(?s)Ran \d+ of.*`).FindString(out))
	for _, list := range []string{"export", "quota", "snapshot"} {
		c.wait(time.Minute, "the suite's claims to go", func() error {
			if out := c.remote(list, "list"); strings.Contains(out, "/main/claims/") || strings.Contains(out, "csi-") {
				return fmt.Errorf("got %s", out)
			}
			return nil
		})
	}
	if log := c.must(1, "audit"); !strings.Contains(log, "token kubernetes") || strings.Contains(log, "hawserapi_") {
		t.Errorf("the audit log lacks the token's name, or has its secret:\n%s", log)
	}
}
