package doctor

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
)

// TestCertificatesExpire gives each setting in turn a certificate for 31 days. Health and doctor must
// warn from 30 days before its end, report the expiry with the setting's severity, and notice a renewal.
func TestCertificatesExpire(t *testing.T) {
	const day = 24 * time.Hour
	for setting, expired := range map[string]problem.Severity{
		"nfs.tls_cert": problem.Critical, "nfs.tls_client_ca": problem.Critical,
		"api.tls_cert": problem.Critical, "web.tls_cert": problem.Warning,
	} {
		synctest.Test(t, func(t *testing.T) {
			dir, ca := t.TempDir(), testcert.NewCA(t)
			install := func(name string, lifetime time.Duration) (certFile, keyFile string) {
				cert := ca.Issue(t, "nas", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(lifetime) })
				certFile, keyFile = filepath.Join(dir, name), filepath.Join(dir, name+".key")
				for file, data := range map[string][]byte{certFile: cert.CertPEM, keyFile: cert.KeyPEM} {
					if err := os.WriteFile(file, data, 0o600); err != nil {
						t.Fatal(err)
					}
				}
				return certFile, keyFile
			}
			w := &Watch{Conf: conf.Default(), Load: func() error { return nil }}
			c := &w.Conf
			c.Node.Data, c.Listen.API, c.Listen.Web = dir, "127.0.0.1:1", "127.0.0.1:2"
			c.NFS.TLSCert, c.NFS.TLSKey = install("nfs.tls_cert", 300*day)
			c.NFS.TLSClientCA, _ = install("nfs.tls_client_ca", 300*day)
			c.API.TLSCert, c.API.TLSKey = install("api.tls_cert", 300*day)
			c.Web.TLSCert, c.Web.TLSKey = install("web.tls_cert", 300*day)
			want := func(severity problem.Severity, text string) {
				t.Helper()
				status := api.Status{Cluster: member.Status{Self: "n1"}}
				w.Annotate(&status, nil)
				if r := health.Assess(status); r.Status != severity || !strings.Contains(strings.Join(r.Problems, "\n"), text) {
					t.Errorf("%s: health is %+v, want %s with %q", setting, r, severity, text)
				}
				finding := map[problem.Severity]Severity{problem.OK: OK, problem.Warning: Warning, problem.Critical: Error}[severity]
				if r := report(checkCredentials(t.Context(), *c)); r.Status != finding {
					t.Errorf("%s: doctor reports %+v, want %s", setting, r, finding)
				}
			}

			file, _ := install(setting, 31*day)
			w.check()
			want(problem.OK, "")
			time.Sleep(2 * day)
			want(problem.Warning, setting+" ("+file+") expires at")
			time.Sleep(30 * day)
			want(expired, setting+" ("+file+") expired at")
			if !w.check() {
				t.Errorf("%s: the watch would be slow to notice a renewal", setting)
			}
			install(setting, 300*day)
			w.check()
			want(problem.OK, "")
		})
	}
}
