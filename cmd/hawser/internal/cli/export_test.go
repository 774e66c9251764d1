package cli

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// An exportServer is a one-node cluster in this process.
type exportServer struct {
	t    *testing.T
	conf conf.Config
}

func startExportServer(t *testing.T, initFlags string) exportServer {
	c := nodetest.Config(t, "n1", t.TempDir())
	c.Raft.HeartbeatTimeout = 200 * time.Millisecond
	if err := c.CheckFolders(); err != nil {
		t.Fatal(err)
	}
	nodetest.Start(t, node.Start, c)
	s := exportServer{t, c}
	s.want("cluster init "+initFlags, "")
	testtier.Eventually(t, "the node serves", func() bool { return strings.Contains(s.want("status", ""), "NFS on") })
	return s
}

// want runs a command, which must print text. It must fail if, and only if, text has "error: ".
func (s exportServer) want(line, text string) string {
	s.t.Helper()
	out, _, err := run(append(strings.Fields(line), "--socket", s.conf.Listen.Admin)...)
	if err != nil {
		out += "error: " + err.Error()
	}
	if !strings.Contains(out, text) || (err != nil) != strings.Contains(text, "error: ") {
		s.t.Errorf("%s: got %q, want %q", line, out, text)
	}
	return out
}

func TestExportCommands(t *testing.T) {
	testtier.FullOnly(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, ctx := startExportServer(t, "--insecure"), t.Context()
	c, err := client.Dial(ctx, s.conf.Listen.NFS[0], client.Options{Minor: 2})
	must(err)
	defer c.Abort()
	main, err := c.Walk(ctx, "main")
	must(err)
	for _, name := range []string{"a", "b", "caf\xe9"} {
		_, err = c.Mkdir(ctx, main, name, 0o755)
		must(err)
	}
	_, err = c.Symlink(ctx, main, "link", "a")
	must(err)

	const open = "/ *(rw,no_root_squash,insecure)\n"
	s.want("status", "notice: the export / is open")
	s.want("export add /main gpu[01-16](rw)", `error: client "gpu[01-16]": brackets match one character`)
	s.want("export add /main 10.0.0.5-10.0.0.9(rw)", `error: client "10.0.0.5-10.0.0.9": ranges`)
	const text = "/main 127.0.0.0/8(rw,no_root_squash,insecure,sync)\n/main/caf\\351 192.0.2.1\n"
	s.want("export apply --dry-run -f "+writeConfigFile(t, text), "- "+open)
	s.want("export apply -f "+writeConfigFile(t, text+"/main/none *"), "error: line 3: /main/none")
	s.want("export list", open)
	s.want("export apply -f "+writeConfigFile(t, text), "line 1: /main: these options have no effect: sync")
	s.want("export apply -f "+writeConfigFile(t, s.want("export list", text)), "no changes")
	if out := s.want("status", ""); strings.Contains(out, "export / is open") {
		t.Errorf("status still has the notice:\n%s", out)
	}

	s.want("export add /main/link *", "error: /main/link is not a directory")
	s.want("export add /main 192.0.2.0/24(rw)", "sync) 192.0.2.0/24(rw)\n")
	s.want("export add /main 192.0.2.0/24(ro)", "error: /main is already exported")
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			req := api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{{Path: "/main/a/", Clients: []string{fmt.Sprint("192.0.2.", i)}}}}
			if _, err := api.Dial(s.conf.Listen.Admin).ChangeExports(ctx, req); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	s.want("export remove /main/a 192.0.2.0 192.0.2.2 192.0.2.3", "+ /main/a 192.0.2.1\n")
	s.want("export check 192.0.2.1 /main/a", "allowed with ro,root_squash")
	for _, command := range []string{"set /main/a 192.0.2.1", "list", "check 192.0.2.1 /main/a"} {
		s.want("export "+command, "192.0.2.1 is not fully enforced for clients that also match /main 192.0.2.0/24(rw)")
	}
	s.want("export apply -f "+writeConfigFile(t, s.want("export list", "# notice")), "no changes")
	s.want("export check 192.0.2.2 /main/a", "/main 192.0.2.0/24(rw): matches")
	s.want("export remove /main 192.0.2.0/255.255.255.0", "")
	s.want("export check 192.0.2.2 /main/a", "does not match\nerror: 192.0.2.2 has no access")

	// Moving another directory to an exported path does not export it.
	for _, move := range [][2]string{{"a", "moved"}, {"b", "a"}} {
		_, _, err = c.Rename(ctx, main, move[0], main, move[1])
		must(err)
	}
	s.want("export check 192.0.2.1 /main/a", "error: 192.0.2.1 has no access")
	s.want("export check 192.0.2.1 /main/moved", "allowed")
	s.want("export list", "/main/a 192.0.2.1 # the exported directory was moved")
	s.want("export add /main/a 192.0.2.2", "error: /main/a is no longer")
	s.want("export add /main/moved 192.0.2.2", "error: /main/moved is still exported")
	s.want("export set /main/a 192.0.2.1", "a different directory")
	s.want("export check 192.0.2.1 /main/a", "allowed")
	s.want("export remove /main/a", "- /main/a")
	s.want("export remove /main/a", "error: /main/a is not exported")

	s.want("export apply -f "+writeConfigFile(t, "exports: []"), "nothing is exported")
	s.want("export list -o json", "[]")
}

func TestSecureClusterExportsNothing(t *testing.T) {
	s, ctx := startExportServer(t, ""), t.Context()
	mount := func() error {
		c, err := client.Dial(ctx, s.conf.Listen.NFS[0], client.Options{Minor: 2})
		if err != nil {
			return err
		}
		defer c.Abort()
		_, err = c.Walk(ctx, "main")
		return err
	}
	for _, step := range []struct {
		command, output string
		allowed         bool
	}{
		{"status -o json", `"peer_tls": "required"`, false},
		{"status", "notice: nothing is exported", false},
		{"export add /main 127.0.0.0/8(insecure)", "+ /main", true},
		{"export remove /main", "- /main", false},
	} {
		s.want(step.command, step.output)
		if err := mount(); (err == nil) != step.allowed {
			t.Errorf("after %s: got %v, want allowed=%v", step.command, err, step.allowed)
		}
	}
}
