//go:build tlshd

package systest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestKernelTLS mounts with RPC-with-TLS and moves the address under an open file. It needs Linux 6.5
// or later in HAWSER_TEST_KERNEL, and tlshd. HAWSER_TEST_TLSHD overrides that command in the guest.
func TestKernelTLS(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	dir, ca := t.TempDir(), testcert.NewCA(t)
	write := func(name string, data []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, cert := range map[string]*testcert.Cert{"ca": ca, "server": ca.Issue(t, floating(0)), "client": ca.Issue(t, "client")} {
		write(name+".pem", cert.CertPEM)
		write(name+".key", cert.KeyPEM)
	}
	write("client-ca.pem", ca.CertPEM)
	write("tlshd.conf", fmt.Appendf(nil,
		"[authenticate.client]\nx509.truststore=%[1]s/ca.pem\nx509.certificate=%[1]s/client.pem\nx509.private_key=%[1]s/client.key\n", "/mnt/host"+dir))
	settings := fmt.Sprintf("nfs: {tls_cert: %[1]s/server.pem, tls_key: %[1]s/server.key, tls_client_ca: %[1]s/client-ca.pem, ", dir)
	c := startClusterOf(t, 3, 1, strings.Replace(nodeConfig, "nfs: {", settings, 1))
	c.must(1, "address", "add", floating(0)+"/24")
	c.server(floating(0))
	k := c.client(1, "256M")
	k.run(testtier.Guard, fmt.Sprintf(`/run/modprobe tls
		setsid %s -s -c /mnt/host%s/tlshd.conf >/tmp/tlshd.log 2>&1 </dev/null &
		head -c 3M /dev/urandom >/tmp/data
		until awk '$2 == 16 && $4 != "00000000"' /proc/net/netlink | grep -q .; do sleep 0.1; done`,
		cmp.Or(os.Getenv("HAWSER_TEST_TLSHD"), "tlshd"), dir))
	mount := func(options string) string {
		return fmt.Sprintf("mount -t nfs4 -o retry=0,%s %s:/main /mnt/nfs || { cat /tmp/tlshd.log; exit 1; }", options, floating(0))
	}
	for _, options := range []string{"vers=4.2,xprtsec=tls", "vers=4.2,xprtsec=mtls", "vers=4.0,xprtsec=mtls"} {
		k.run(testtier.Guard, mount(options)+"\ngrep '/mnt/nfs .*xprtsec=' /proc/mounts; rm -f /tmp/written /tmp/moved")
		wait := k.start(2*testtier.Guard, `exec 3>/mnt/nfs/file
			cat /tmp/data >&3; sync /mnt/nfs/file; touch /tmp/written
			until test -e /tmp/moved; do cmp /tmp/data /mnt/nfs/file; done
			cat /tmp/data >&3; sync /mnt/nfs/file
			echo 3 >/proc/sys/vm/drop_caches
			cat /tmp/data /tmp/data | cmp - /mnt/nfs/file`)
		k.run(testtier.Guard, "until test -e /tmp/written; do sleep 0.1; done")
		moveAddress(c, floating(0))
		k.run(testtier.Guard, "touch /tmp/moved")
		if _, err := wait(); err != nil {
			t.Fatal(err)
		}
		k.run(testtier.Guard, "umount /mnt/nfs")
	}

	write("client-ca.pem", testcert.NewCA(t).CertPEM)
	if out, err := k.try(testtier.Guard, mount("vers=4.2,xprtsec=mtls")); err == nil || !strings.Contains(out, "mount.nfs") {
		t.Errorf("mount after the client's CA was replaced: got %v, want a refusal", err)
	}
	k.run(testtier.Guard, mount("vers=4.2,xprtsec=tls")+"\numount /mnt/nfs")
}
