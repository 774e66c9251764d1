package apply_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/tools/loopback"
)

// TestClaimsBelongToTheDriver applies a dump after one claim was expanded, one was deleted, and one
// has lost its quota as in a restore. Only the last one may change.
func TestClaimsBelongToTheDriver(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t), t.Context()
	c.apply(`
directories: [{path: /main/claims/grown/data, mode: "0777"}, {path: /main/claims/gone/data, mode: "0777"}, {path: /main/claims/restored/data}]
classes: [{path: /main/claims/grown, readahead: 8MiB}, {path: /main/claims/gone/data, readahead: 8MiB}, {path: /main/claims/restored, readahead: 8MiB}]
quotas: [{path: /main/claims, size: 9GiB}, {path: /main/claims/grown, size: 1GiB}, {path: /main/claims/gone, size: 1GiB},
  {path: /main/claims/gone/data/inner, size: 1MiB}, {path: /main/claims/restored, size: 2GiB}]
exports: [{path: /main/claims/gone/data/inner, clients: [192.0.2.1]}]
`)
	_, err := c.CreateAPIToken(ctx, api.APITokenRequest{Name: "csi", Role: api.RoleCSI, Paths: []string{"/main/claims"}})
	check(t, err)
	dump := c.dump()
	_, err = c.SetQuota(ctx, api.QuotaRequest{Path: "/main/claims/grown", Size: new(uint64(5 << 30))})
	check(t, err)
	_, err = c.SetClass(ctx, api.Class{Path: "/main/claims/grown", ReadAhead: "16MiB"})
	check(t, err)
	_, err = c.ChangeExports(ctx, api.ExportRequest{Action: api.ExportApply, Exports: []api.Export{}})
	check(t, err)
	_, err = c.RemoveTree(ctx, api.RemoveTreeRequest{FilePath: api.NewFilePath("/main/claims/gone")})
	check(t, err)
	check(t, c.RemoveQuota(ctx, api.QuotaRequest{Path: "/main/claims/restored"}))

	p := c.plan(dump)
	if len(p.Changes) != 1 || p.Changes[0].String() != "+ quota /main/claims/restored: size=2GiB" {
		t.Errorf("got %v, want only the quota of the restored claim", p.Changes)
	}
	if notices := strings.Join(p.Notices, "\n"); !strings.Contains(notices, "the CSI driver manages") || strings.Contains(notices, "/grown") {
		t.Errorf("got the notices %q", p.Notices)
	}
	c.wantNoDiff(`
directories: [{path: /main/claims/grown/data, mode: "0700"}]
seals: [{path: /main/claims/gone/data/set}]
exports: [{path: /main/claims/grown/data, clients: [192.0.2.1]}]
`)
	// The path itself, and what a claim contains, are the administrator's.
	if p := c.plan("quotas: [{path: /main/claims, size: 8GiB}, {path: /main/claims/grown/data, size: 1MiB}]"); len(p.Changes) != 2 {
		t.Errorf("got %v, want two quotas", p.Changes)
	}
}

// TestPlanWithAReadOnlyToken checks that finding the claims needs no more rights than the rest of a plan.
func TestPlanWithAReadOnlyToken(t *testing.T) {
	t.Parallel()
	write := func(contents []byte) string {
		name := filepath.Join(t.TempDir(), "file")
		check(t, os.WriteFile(name, contents, 0o600))
		return name
	}
	ca, addr := testcert.NewCA(t), loopback.Addr(t)
	host, _, _ := strings.Cut(addr, ":")
	cert := ca.Issue(t, host)
	c := startCluster(t, func(c *conf.Config) {
		c.Listen.API, c.API.TLSCert, c.API.TLSKey = addr, write(cert.CertPEM), write(cert.KeyPEM)
	})
	_, err := c.CreateAPIToken(t.Context(), api.APITokenRequest{Name: "csi", Role: api.RoleCSI, Paths: []string{"/main/claims"}})
	check(t, err)
	token, err := c.CreateAPIToken(t.Context(), api.APITokenRequest{Name: "watcher", Role: api.RoleReadOnly})
	check(t, err)
	c.Client, err = api.DialServer(api.ServerConfig{URLs: addr, TokenFile: write([]byte(token.Secret)), CAFile: write(ca.CertPEM)})
	check(t, err)
	c.wantNoDiff("directories: [{path: /main/claims/gone}]")
}
