package cli

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRepeatedSetUp repeats each step of a set-up on a node. The same command must succeed, and one that asks
// for something else must name the difference. Neither may change anything, and the admin API must still refuse.
func TestRepeatedSetUp(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "a")
	f.says("volume create v --copies 2 --consistency relaxed readahead=4096KiB", "!already")
	f.says("export add /main 192.0.2.0/24(rw,pnfs)")
	f.says("class set /main readahead=none")
	before := f.says("cluster dump")

	f.says("cluster init --insecure --name test --copies 1", "already a member", "!created")
	f.fails("cluster init --name test --copies 1", "open cluster", "hawser cluster secure", "--insecure")
	f.fails("cluster init --insecure --name other --copies 1", `cluster "test", not of "other"`)
	f.fails("cluster init --insecure --name test", "has copies=1, not copies=3")
	f.fails("cluster init --insecure --name test --copies 1 ec=4+2", "has ec=none, not ec=4+2")

	f.says("volume create v copies=2 consistency=relaxed readahead=4MiB --pool a", "already exists", "relaxed")
	f.says("volume create /v copies=2 consistency=relaxed -o json", `"name": "v"`)
	f.fails("volume create v copies=2", "has consistency=relaxed, not consistency=strict")
	f.fails("volume create v copies=2 consistency=relaxed min_copies=1", "not min_copies=1")
	f.fails("volume create v copies=2 consistency=relaxed readahead=none", "has readahead=4MiB, not readahead=none")
	f.fails("volume create v copies=2 consistency=relaxed --pool b", "in pool a, not in b")
	f.fails("volume create v/x", "invalid volume name")

	f.says("export add /main 192.0.2.0/24(pnfs,rw)", "!error")
	f.fails("export add /main 192.0.2.0/24(ro)", "already exported")

	if after := f.says("cluster dump"); strings.ReplaceAll(after, "pnfs,rw", "rw,pnfs") != before {
		t.Errorf("the cluster changed from\n%s\nto\n%s", before, after)
	}
	client := api.Dial(f.configs[0].Listen.Admin)
	if err := client.Init(t.Context(), api.InitRequest{Name: "test", Class: api.Class{Copies: 1}}); err == nil {
		t.Error("the API has accepted a second Init")
	}
	if _, err := client.CreateVolume(t.Context(), api.Volume{Name: "main", Copies: 1}); !errors.Is(err, cluster.EEXIST) {
		t.Errorf("the API answers a second CreateVolume with %v", err)
	}
}

// TestRepeatedSecureInit checks that a secure cluster does not pass for an open one.
func TestRepeatedSecureInit(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := nodetest.Config(t, "n1", t.TempDir())
	if err := c.CheckFolders(); err != nil {
		t.Fatal(err)
	}
	nodetest.Start(t, node.Start, c)
	f := &forest{t: t, configs: []conf.Config{c}}
	f.fails("cluster init --secure --insecure", "insecure")
	f.says("cluster init", "Secure cluster created")
	f.says("cluster init --secure", "already a member")
	f.fails("cluster init --insecure", "omit --insecure")
}

// TestApplyExitCode checks that only a dry run with --exit-code reports differences by its status, and that an error is not one.
func TestApplyExitCode(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "")
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(file, []byte("directories: [{path: /main/d}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	command := "apply -f " + file
	f.says(command+" --dry-run", "+ directory /main/d")
	f.fails(command+" --exit-code", "needs --dry-run")
	for _, format := range []string{"text", "json"} {
		if text, err := f.try(command + " --dry-run --exit-code -o " + format); !errors.Is(err, ExitStatus(2)) || !strings.Contains(text, "/main/d") {
			t.Errorf("%s: got %q and %v, want the difference and the status 2", format, text, err)
		}
	}
	f.fails(command+".missing --dry-run --exit-code", "no such file", "!exit status")
	f.says(command)
	f.says(command+" --dry-run --exit-code", "No changes.")
}

// An addressBook has the addresses of sample, and refuses every new one with an error.
type addressBook struct {
	*fake
	refusal error
}

func (b addressBook) AddAddress(context.Context, api.AddressRequest) error { return b.refusal }

// TestRepeatedAddress checks which refusals of `address add` count as success.
func TestRepeatedAddress(t *testing.T) {
	exists := serveAdmin(t, addressBook{&fake{}, cluster.EEXIST.Errorf("refused")})
	denied := serveAdmin(t, addressBook{&fake{}, cluster.EACCES.Errorf("refused")})
	for _, x := range []struct{ socket, args, err string }{
		{exists, "10.0.0.50/24", ""},
		{exists, "fd00:0::50/64 --group fast --home n2", ""},
		{exists, "10.0.0.50/16", "another prefix length"},
		{exists, "fd00::50/64 --home n1", `home "n2"`},
		{exists, "fd00::50/64 --group slow", `group "fast"`},
		{exists, "10.0.0.50/24 --pool b", "is in pool default"},
		{exists, "10.0.0.5/24", "refused"},
		{denied, "10.0.0.50/24", "refused"},
	} {
		out, _, err := run(strings.Fields("address add " + x.args + " --socket " + x.socket)...)
		switch {
		case x.err == "" && (err != nil || !strings.Contains(out, "already exists")):
			t.Errorf("%s: got %q and %v, want success", x.args, out, err)
		case x.err != "" && (err == nil || !strings.Contains(err.Error(), x.err)):
			t.Errorf("%s: got %v, want an error with %q", x.args, err, x.err)
		}
	}
}
