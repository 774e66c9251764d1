//go:build tlshd

package systest

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// certificates is a directory with a CA, the certificates of the servers and of a client, and the
// configuration of tlshd.
type certificates struct {
	t   *testing.T
	dir string
}

// newCertificates issues the servers' certificate for an address and some names.
func newCertificates(t *testing.T, address string, names ...string) certificates {
	certs, ca := certificates{t, t.TempDir()}, testcert.NewCA(t)
	server := ca.Issue(t, address, func(c *x509.Certificate) { c.DNSNames = names })
	for name, cert := range map[string]*testcert.Cert{"ca": ca, "server": server, "client": ca.Issue(t, "client")} {
		certs.write(name+".pem", cert.CertPEM)
		certs.write(name+".key", cert.KeyPEM)
	}
	certs.write("client-ca.pem", ca.CertPEM)
	certs.write("tlshd.conf", fmt.Appendf(nil,
		"[authenticate.client]\nx509.truststore=%[1]s/ca.pem\nx509.certificate=%[1]s/client.pem\nx509.private_key=%[1]s/client.key\n", "/mnt/host"+certs.dir))
	return certs
}

func (certs certificates) write(name string, data []byte) {
	if err := os.WriteFile(filepath.Join(certs.dir, name), data, 0o600); err != nil {
		certs.t.Fatal(err)
	}
}

func (certs certificates) config() string {
	settings := fmt.Sprintf("nfs: {tls_cert: %[1]s/server.pem, tls_key: %[1]s/server.key, tls_client_ca: %[1]s/client-ca.pem, ", certs.dir)
	return strings.Replace(nodeConfig, "nfs: {", settings, 1)
}

func (certs certificates) startTlshd(k *client) {
	k.run(testtier.Guard, fmt.Sprintf(`/run/modprobe tls
		setsid %s -s -c /mnt/host%s/tlshd.conf >/tmp/tlshd.log 2>&1 </dev/null &
		until awk '$2 == 16 && $4 != "00000000"' /proc/net/netlink | grep -q .; do sleep 0.1; done`,
		cmp.Or(os.Getenv("HAWSER_TEST_TLSHD"), "tlshd"), certs.dir))
}

// TestKernelTLS mounts with RPC-with-TLS and moves the address under an open file. It needs Linux 6.5
// or later in HAWSER_TEST_KERNEL, and tlshd. HAWSER_TEST_TLSHD overrides that command in the guest.
func TestKernelTLS(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	certs := newCertificates(t, floating(0))
	c := startClusterOf(t, 3, 1, certs.config())
	c.must(1, "address", "add", floating(0)+"/24")
	c.server(floating(0))
	k := c.client(1, "256M")
	certs.startTlshd(k)
	k.run(testtier.Guard, "head -c 3M /dev/urandom >/tmp/data")
	mount := func(options string) string {
		return fmt.Sprintf("mount -t nfs4 -o retry=0,%s %s:/main /mnt/nfs || { cat /tmp/tlshd.log; exit 1; }", options, floating(0))
	}
	for _, options := range testtier.Slice(t, 1, []string{"vers=4.2,xprtsec=tls", "vers=4.2,xprtsec=mtls", "vers=4.0,xprtsec=mtls"}) {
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

	certs.write("client-ca.pem", testcert.NewCA(t).CertPEM)
	if out, err := k.try(testtier.Guard, mount("vers=4.2,xprtsec=mtls")); err == nil || !strings.Contains(out, "mount.nfs") {
		t.Errorf("mount after the client's CA was replaced: got %v, want a refusal", err)
	}
	k.run(testtier.Guard, mount("vers=4.2,xprtsec=tls")+"\numount /mnt/nfs")
}

// TestKernelTLSReferral follows a referral to a pool whose certificate has its DNS
// name but not its address. The export admits no cleartext.
func TestKernelTLSReferral(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	certs := newCertificates(t, floating(0), "b.lab.test")
	certs.write("hosts", []byte(floating(1)+" b.lab.test\n"))
	c := startInPools(t, 1, certs.config(), "a", "b")
	for i, pool := range []string{"a", "b"} {
		c.must(1, "address", "add", floating(i)+"/24", "--pool", pool)
		c.server(floating(i))
	}
	c.must(1, "pool", "set", "b", "--dns", "b.lab.test")
	c.must(1, "volume", "create", "far", "--pool", "b")
	c.must(1, "export", "add", "/main", "*(rw,no_root_squash,xprtsec=mtls)")
	k := c.client(1, "256M")
	k.run(testtier.Guard, "mount --bind /mnt/host"+certs.dir+"/hosts /etc/hosts")
	certs.startTlshd(k)
	const explain = "trap 'cat /proc/mounts /tmp/tlshd.log; dmesg | tail' EXIT; "
	k.run(testtier.Guard, explain+"mount -t nfs4 -o retry=0,actimeo=0,xprtsec=mtls "+floating(0)+":/main /mnt/nfs; mkdir /mnt/nfs/j")
	c.must(1, "junction", "add", "/main/j", "far")
	k.run(testtier.Guard, explain+"echo secret >/mnt/nfs/j/file; grep '^b.lab.test:/far /mnt/nfs/j .*xprtsec=mtls' /proc/mounts")

	c.must(1, "volume", "move", "main", "--pool", "b", "--force")
	k.run(testtier.Guard, explain+"mkdir /tmp/new; mount -t nfs4 -o retry=0,nosharecache,xprtsec=mtls b.lab.test:/main /tmp/new; test $(cat /tmp/new/j/file) = secret")
}
