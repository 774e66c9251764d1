package systest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// tutorialBlocks returns the commands of each code block of the tutorial. They mount on /mnt/nfs instead of /mnt,
// in which a guest keeps its own files.
func tutorialBlocks(t *testing.T) (blocks [][]manualStep) {
	page := strings.ReplaceAll(readManual(t, "tutorial.md"), "/mnt", "/mnt/nfs")
	for _, block := range fencedBlock.FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, blockSteps(block[1], block[2]))
	}
	return blocks
}

// tutorialProse has the instructions and claims in the tutorial's text, as shell commands. Each runs
// after the command that is its key, whose output is in ~/out.
var tutorialProse = map[string]string{
	"hawser dev": `until grep -qs 'Ctrl-C stops it' ~/first; do kill -0 $first || { cat ~/first; exit 1; }; sleep 0.2; done
		grep 'web page is at http://127.0.0.1:12099/' ~/first
		bash -c 'exec 3<>/dev/tcp/127.0.0.1/12099; printf "GET /docs/tutorial.md HTTP/1.0\r\nHost: 127.0.0.1:12099\r\n\r\n" >&3; grep "<h1.*Tutorial" <&3'`,
	"hawser status":                      `until grep -q '^all is well' ~/out; do sleep 0.5; hawser status >~/out; done`,
	"hawser file /main/demo/shard-1":     `for n in n1 n2 n3; do grep -qw $n ~/out; done`,
	"pgrep -af 'server.*hawser-dev/n3/'": `test $(wc -l <~/out) = 1; PID=$(cut -d' ' -f1 ~/out)`,
	"kill -9 PID":                        `until hawser health | grep 'n3 is down'; do sleep 0.5; done`,
	"sha256sum -c demo.sha256":           `test $(grep -c OK ~/out) = 4; test "$(cat /mnt/nfs/hello.txt)" = hello`,
	"kill %1":                            `wait $!`,
}

// script returns shell commands that run the step and check it. A step whose output the page shows
// must end with those lines, after any progress, and may then be a command that is refused.
func (s manualStep) script() string {
	script := fmt.Sprintf("{ %s\n} >~/out 2>&1 </dev/null", strings.ReplaceAll(s.command, " PID", " $PID"))
	if s.output == "" {
		script += " || { cat ~/out; exit 1; }\n"
	} else {
		script += fmt.Sprintf(" || true\ntail -n %d ~/out >~/tail; diff ~/tail - <<'END'\n%sEND\n", strings.Count(s.output, "\n"), s.output)
	}
	return script + tutorialProse[s.command]
}

// startShell starts a shell on the lab's bridge, and returns a function that runs commands in it. The
// shell has a process namespace of its own, so it sees only its own processes, and they end with it.
func (c *testCluster) startShell() (run func(script string)) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*testtier.Guard)
	shell := c.lab.Command(ctx, 0, "unshare", "--pid", "--kill-child", "--mount-proc", "bash", "-eu")
	shell.Env = append(os.Environ(), "HOME="+c.dir, "PATH="+filepath.Dir(hawser)+":"+os.Getenv("PATH"))
	in, inErr := shell.StdinPipe()
	out, outErr := shell.StdoutPipe()
	shell.Stderr = shell.Stdout
	if err := errors.Join(inErr, outErr, shell.Start()); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		cancel()
		_ = shell.Wait() // it has been killed
	})
	lines := bufio.NewScanner(out)
	return func(script string) {
		c.t.Helper()
		fmt.Fprintf(in, "%s\necho finished\n", script)
		for lines.Scan() {
			if lines.Text() == "finished" {
				return
			}
			c.t.Log(lines.Text())
		}
		last, _ := os.ReadFile(filepath.Join(c.dir, "out")) // it may not exist yet
		c.t.Fatalf("the shell has ended (%v) in:\n%s\nits last output was:\n%s", ctx.Err(), script, last)
	}
}

// TestTutorial runs the commands of docs/tutorial.md. It omits the first block, which builds and installs
// the package as `make test-package` does. The commands that use the mount run in a guest, whose
// address 127.0.0.1 is routed to the host of the other commands.
func TestTutorial(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	blocks := tutorialBlocks(t)
	if len(blocks) < 3 || !strings.HasPrefix(blocks[0][0].command, "make package") || len(blocks[1]) != 2 {
		t.Fatalf("the tutorial does not begin with the installation and the first terminal: %q", blocks)
	}
	for command := range tutorialProse {
		if !slices.ContainsFunc(slices.Concat(blocks...), func(s manualStep) bool { return s.command == command }) {
			t.Fatalf("the tutorial does not have the command %q", command)
		}
	}
	c := startNodes(t, 0, 1, "")
	host, guest := c.startShell(), c.client(1, "256M")
	host("echo 1 >/proc/sys/net/ipv4/conf/br0/route_localnet")
	guest.run(testtier.Guard, "echo 1 >/proc/sys/net/ipv4/conf/vec0/route_localnet; ip addr flush dev lo; ip route add 127.0.0.1 via "+kclient.Subnet+".1")

	// The first terminal must not count as a job of the second.
	prepare, serve := blocks[1][0].command, blocks[1][1].command
	host(fmt.Sprintf("(%s; exec %s) >~/first 2>&1 </dev/null & first=$!; disown\n%s", prepare, serve, tutorialProse[serve]))
	// The guest stands in for the same machine, so it gets the options of the rule for loopback.
	host(`export HAWSER_CONFIG=~/tutorial/hawser-dev/n1/hawser.yaml
		hawser export add $(hawser export list | sed 's|127.0.0.0/8|` + kclient.GuestAddr(1) + `|'); unset HAWSER_CONFIG`)
	for _, step := range slices.Concat(blocks[2:]...) {
		t.Log("#", step.command)
		if strings.Contains(step.command, "/mnt/") || strings.Contains(step.command, "demo.sha256") {
			guest.run(testtier.Guard, "cd\n"+step.script())
		} else {
			host(step.script())
		}
	}
	host("kill -INT $first; while kill -0 $first 2>/dev/null; do sleep 0.2; done; grep stopping ~/first; rm -r ~/tutorial")
}
