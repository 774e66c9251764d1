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
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/tools/loopback"
)

// startWithAPI starts a node with the remote API. Its function as returns what runs commands with a new token.
func startWithAPI(t *testing.T) (c conf.Config, as func(api.Role, ...string) func(command string) (string, error)) {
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
	return c, func(role api.Role, paths ...string) func(string) (string, error) {
		token, err := api.Dial(c.Listen.Admin).CreateAPIToken(t.Context(), api.APITokenRequest{Name: string(role), Role: role, Paths: paths})
		if err != nil {
			t.Fatal(err)
		}
		flags := []string{"--server", "https://" + c.Listen.API, "--server-ca", write(ca.CertPEM), "--server-token-file", write([]byte(token.Secret))}
		return func(command string) (string, error) {
			out, _, err := run(append(strings.Fields(command), flags...)...)
			return out, err
		}
	}
}

// TestCommandsOfEachRole runs the commands that docs/security.md names against a node's remote
// API. A command can make several calls, and the role must allow all of them or refuse one.
func TestCommandsOfEachRole(t *testing.T) {
	_, connect := startWithAPI(t)
	as := func(role api.Role) func(command string) error {
		do := connect(role)
		return func(command string) error {
			_, err := do(command)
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

// A tokenUser runs commands with one token.
type tokenUser struct {
	t  *testing.T
	do func(command string) (string, error)
}

// must runs commands, and returns their output.
func (u tokenUser) must(commands ...string) (all string) {
	u.t.Helper()
	for _, command := range commands {
		out, err := u.do(command)
		if err != nil {
			u.t.Fatalf("%s: %v", command, err)
		}
		all += out
	}
	return all
}

func (u tokenUser) refused(want cluster.Errno, commands ...string) {
	u.t.Helper()
	for _, command := range commands {
		if _, err := u.do(command); !errors.Is(err, want) {
			u.t.Errorf("%s: got %v, want %v", command, err, want)
		}
	}
}

// TestTokenForOneTree runs what docs/security.md promises to the role tree, and tries each way out of the tree.
// Every name outside of it contains "other".
func TestTokenForOneTree(t *testing.T) {
	c, as := startWithAPI(t)
	ctx := t.Context()
	admin, user := tokenUser{t, as(api.RoleAdmin)}, tokenUser{t, as(api.RoleTree, "/main/home", "/main/left")}
	admin.must("mkdir /main/home", "mkdir /main/home/former", "rm /main/home/former", "mv /main/home /main/other-home",
		"mkdir /main/other", "mkdir /main/other/other-dir", "mkdir /main/other/other-gone", "rm /main/other/other-gone",
		"quota set /main/other/other-dir --size 1GiB", "export set /main *(rw,insecure,no_root_squash)")
	user.must("mkdir /main/home", "mkdir /main/left")
	admin.must("volume create other-volume --copies 1", "mkdir /other-volume/other-dir", "mkdir /main/home/junction", "junction add /main/home/junction other-volume")

	var nfs *client.Client
	testtier.Eventually(t, "the node serves", func() bool {
		var err error
		nfs, err = client.Dial(ctx, c.Listen.NFS[0], client.Options{})
		return err == nil
	})
	defer nfs.Abort()
	home, err := nfs.Walk(ctx, "/main/home")
	noError(t, err)
	other, err := nfs.Walk(ctx, "/main/other")
	noError(t, err)
	file, err := nfs.CreateFile(ctx, other, "other-file", 0o644)
	noError(t, err)
	noError(t, file.Close(ctx))
	_, err = nfs.Link(ctx, file.FH(), home, "hard")
	noError(t, err)
	_, err = nfs.Symlink(ctx, home, "soft", "../other")
	noError(t, err)

	user.must("quota set /main/home --each-child --size 1GiB", "mkdir /main/home/ana --user 1001 --mode 0700", "mkdir /main/home/ana/work",
		"quota set /main/home/ana --size 2GiB", "class set /main/home/ana/work consistency=relaxed", "class get /main/home/ana",
		"rm /main/home/ana/work", "rm undo /main/home/ana/work --to /main/home/ana/back", "mv /main/home/ana /main/left/")
	if out := user.must("quota get /main/left/ana", "find /main/left --user 1001"); !strings.Contains(out, "2.0 GiB") || !strings.HasSuffix(out, "\n/main/left/ana\n") {
		t.Errorf("the moved home lacks its quota or its owner:\n%s", out)
	}
	user.must("rm /main/left/ana/back")
	out := user.must("rm list", "rm list /main/home", "quota list", "find /main/home", "du /main/home", "du /main/home --depth 3")
	if strings.Contains(out, "other") || strings.Contains(out, "former") || !strings.Contains(out, "/main/left/ana/back") || !strings.Contains(out, "/main/home/soft") {
		t.Errorf("the token sees:\n%s", out)
	}
	user.refused(cluster.EACCES, "status", "jobs", "events", "rm list /main", "quota list /main", "du /main", "find /main/other",
		"rm /main/home", "mv /main/home /main/left/", "quota set /main/home --size 1TiB", "quota set /main --user 1001 --size 1TiB",
		"mv /main/left/ana /main/other/", "mv /main/other/other-dir /main/home/",
		"rm undo /main/left/ana/back --to /main/other/back", "rm undo /main/other/other-gone --to /main/home/taken", "rm free /main/other/other-gone --yes",
		"find /main/home/junction", "rm /main/home/junction/other-dir", "mkdir /main/home/junction/new", "mv /main/left/ana /main/home/junction/",
		"class set /main/left/ana --convert --yes")
	user.refused(cluster.ENOENT, "rm undo /main/home/former --to /main/home/taken", "rm free /main/home/former --yes",
		"find /main/home/soft/other-dir", "rm /main/home/soft/other-dir", "quota remove /main/home/soft/other-dir", "mv /main/home/soft/other-dir /main/left/",
		"mv /main/left/ana /main/home/soft/", "rm undo /main/left/ana/back --to /main/home/soft/back")
	user.refused(cluster.ENOTDIR, "mkdir /main/home/soft/new", "quota set /main/home/soft --size 1MiB", "class set /main/home/soft consistency=relaxed",
		"class set /main/home/hard consistency=relaxed")

	admin.must("dataset seal /main/other")
	if _, err := user.do("rm /main/home/hard"); !errors.Is(err, cluster.EROFS) || strings.Contains(err.Error(), "other") {
		t.Errorf("the removal of a link to a sealed file: got %v", err)
	}
	admin.must("dataset unseal /main/other --yes")
	user.must("rm free /main/left/ana/back --yes", "quota remove /main/left/ana", "rm /main/home/hard --now --yes", "rm /main/home/soft --now --yes")
	testtier.Eventually(t, "the removals are freed", func() bool { return !strings.Contains(user.must("rm list"), "/main") })
	if got := admin.must("find /main/other --type f", "find /main/other --name other-dir"); got != "/main/other/other-file\n/main/other/other-dir\n" {
		t.Errorf("outside the tree, there is %q", got)
	}
	if roots, err := api.Dial(c.Listen.Admin).ClaimPaths(ctx); err != nil || len(roots) > 0 {
		t.Errorf("the paths of claims are %q, %v", roots, err)
	}
}
