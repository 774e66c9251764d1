package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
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
