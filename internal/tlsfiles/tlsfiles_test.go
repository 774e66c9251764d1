package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func write(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func install(t *testing.T) (p Paths, ca, cert *testcert.Cert) {
	dir := t.TempDir()
	p, ca = Paths{dir + "/cert", dir + "/key", dir + "/ca"}, testcert.NewCA(t)
	cert = ca.Issue(t, "nas")
	write(t, p.Cert, cert.CertPEM)
	write(t, p.Key, cert.KeyPEM)
	write(t, p.ClientCA, ca.CertPEM)
	return p, ca, cert
}

func TestReload(t *testing.T) {
	p, ca, cert := install(t)
	var logged bytes.Buffer
	cfg, err := Open(p, slog.New(slog.NewTextHandler(&logged, nil)))
	if err != nil {
		t.Fatal(err)
	}
	nextCA, next := testcert.NewCA(t), ca.Issue(t, "nas")
	for _, step := range []struct {
		name, path string
		data       []byte
		cert, ca   *testcert.Cert
	}{
		{"certificate without its key", p.Cert, next.CertPEM, cert, ca},
		{"new CA", p.ClientCA, nextCA.CertPEM, cert, nextCA},
		{"matching key", p.Key, next.KeyPEM, next, nextCA},
		{"partly written CAs", p.ClientCA, slices.Concat(ca.CertPEM, nextCA.CertPEM[:100]), next, nextCA},
	} {
		write(t, step.path, step.data)
		got, err := cfg.GetConfigForClient(nil)
		if err != nil || !got.Certificates[0].Leaf.Equal(step.cert.Leaf) || !got.ClientCAs.Equal(step.ca.Config(nil).ClientCAs) ||
			got.ClientAuth != tls.VerifyClientCertIfGiven {
			t.Errorf("%s: wrong configuration, error %v", step.name, err)
		}
	}
	if n := strings.Count(logged.String(), "failed to reload"); n != 2 {
		t.Errorf("logged %d failures, want 2:\n%s", n, &logged)
	}
}

// TestHandshakesOutlastAHungFile replaces the CAs with a FIFO, whose read hangs. Handshakes must continue with the previous CAs,
// and use the new ones once the read has returned.
func TestHandshakesOutlastAHungFile(t *testing.T) {
	p, ca, _ := install(t)
	var logged bytes.Buffer
	cfg, err := Open(p, slog.New(slog.NewTextHandler(&logged, nil)))
	if err != nil {
		t.Fatal(err)
	}
	trusts := func(ca *testcert.Cert) bool {
		got, err := cfg.GetConfigForClient(nil)
		return err == nil && got.ClientCAs.Equal(ca.Config(nil).ClientCAs)
	}
	fifo := p.ClientCA + ".fifo"
	if err := errors.Join(syscall.Mkfifo(fifo, 0o600), os.Remove(p.ClientCA), os.Link(fifo, p.ClientCA)); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if !trusts(ca) {
			t.Error("a handshake does not use the previous CAs")
		}
	}
	if n := strings.Count(logged.String(), "nfs.tls_client_ca: its file system does not respond"); n != 1 {
		t.Errorf("logged the hang %d times, want once:\n%s", n, &logged)
	}
	next := testcert.NewCA(t)
	write(t, fifo, next.CertPEM)
	testtier.Eventually(t, "the new CAs", func() bool { return trusts(next) })
}

func TestOpenRefusesBadFiles(t *testing.T) {
	p, _, cert := install(t)
	secret := strings.Split(string(cert.KeyPEM), "\n")[1]
	for _, bad := range []Paths{{p.Key, p.Cert, ""}, {p.ClientCA, p.Key, ""}, {p.Cert, p.Key + "x", ""}, {p.Cert, p.Key, p.Key}} {
		_, err := Open(bad, slog.New(slog.DiscardHandler))
		if err == nil || !strings.Contains(err.Error(), "nfs.tls_") || strings.Contains(err.Error(), secret) {
			t.Errorf("%v: got %v, want an error that names the setting and not the key", bad, err)
		}
	}
}
