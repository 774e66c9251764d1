package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/tools/loopback"
)

// TestCommandsOfEachRole runs the commands that docs/security.md names against a node's remote
// API. A command can make several calls, and the role must allow all of them or refuse one.
func TestCommandsOfEachRole(t *testing.T) {
	write := func(contents []byte) string {
		name := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(name, contents, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	c, ca := nodetest.Config(t, "n1", t.TempDir()), testcert.NewCA(t)
	c.Listen.API = loopback.Addr(t)
	host, _, _ := strings.Cut(c.Listen.API, ":")
	cert := ca.Issue(t, host)
	c.API.TLSCert, c.API.TLSKey = write(cert.CertPEM), write(cert.KeyPEM)
	if err := c.CheckFolders(); err != nil {
		t.Fatal(err)
	}
	nodetest.Start(t, node.Start, c)
	nodetest.Form(t, api.InitRequest{Name: "test", Class: api.Class{Copies: 1}}, c)
	as := func(role api.Role) func(command string) error {
		token, err := api.Dial(c.Listen.Admin).CreateAPIToken(t.Context(), api.APITokenRequest{Name: string(role), Role: role})
		if err != nil {
			t.Fatal(err)
		}
		flags := []string{"--server", "https://" + c.Listen.API, "--server-ca", write(ca.CertPEM), "--server-token-file", write([]byte(token.Secret))}
		return func(command string) error {
			_, _, err := run(append(strings.Fields(command), flags...)...)
			return err
		}
	}
	reader, admin := as(api.RoleReadOnly), as(api.RoleAdmin)

	for _, command := range []string{
		"status", "events", "jobs", "volume list", "export list", "quota list", "snapshot list", "remote list", "class get /main", "du /main",
		"class list",
	} {
		if err := reader(command); err != nil {
			t.Errorf("read-only: %s: %v", command, err)
		}
	}
	for _, command := range []string{
		"snapshot create main first", "quota set /main --size 1GiB",
		"check", "find /main", "du --scan /main", "cluster dump", "snapshot diff /main first",
		"support-bundle " + filepath.Join(t.TempDir(), "bundle"),
	} {
		if err := reader(command); !errors.Is(err, cluster.EACCES) {
			t.Errorf("read-only: %s: got %v, want EACCES", command, err)
		}
		if err := admin(command); err != nil {
			t.Errorf("admin: %s: %v", command, err)
		}
	}
	if got, want := reader("safe-to-stop n1"), admin("safe-to-stop n1"); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("read-only: safe-to-stop: got %v, want %v", got, want)
	}
	for _, command := range []string{"token create other", "cluster token"} {
		if err := admin(command); !errors.Is(err, cluster.EACCES) {
			t.Errorf("admin: %s: got %v, want EACCES", command, err)
		}
	}
}
