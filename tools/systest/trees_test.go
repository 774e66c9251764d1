package systest

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// expectAdmin runs a command on node i, and checks that its output or error contains want.
func (c *testCluster) expectAdmin(i int, want, command string) {
	c.t.Helper()
	out, err := c.admin(i, strings.Fields(command)...)
	if c.t.Logf("hawser %s\n%s", command, out); !strings.Contains(out, want) {
		c.t.Fatalf("got %v, want %q", err, want)
	}
}

// TestTrees uses du, find, rm and a purge rule on the files of two clients, which mount different nodes.
func TestTrees(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.forbidWarnings()
	a, b := c.client(1, "256M"), c.client(2, "256M")
	const cd = "\ncd /mnt/nfs/main\n"
	a.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+cd+`
		mkdir -p run/a/b run/exported scratch/u; head -c 1048576 /dev/urandom >run/a/b/model; ln run/a/b/model run/a/link
		echo log >run/log; echo old >"$(printf 'run/\033\377')"; chown 1001 run/log; ln run/log outside`)
	b.run(testtier.Guard, c.mountCommand(2, "vers=4.1")+cd+"ls -lR run")
	c.must(3, "snapshot", "create", "/main", "before")
	c.expectAdmin(3, "1.0 MiB    1.0 MiB    3.0 MiB        0 B        0 B  /main/run/a\n", "du /main/run --depth 1")
	c.expectAdmin(3, "1001", "du /main --by user")
	c.expectAdmin(3, "copies=3", "du /main --by class --top 1")
	c.expectAdmin(3, "under 1 day", "du /main --by age")
	c.expectAdmin(3, `"/main/run/\x1b\xff"`, "find /main/run --type f --max-size 4")
	c.expectAdmin(3, `"uid":1001`, "find /main/run --user 1001 -o json")

	c.must(3, "export", "add", "/main/run/exported", "*(rw)")
	c.expectAdmin(3, `"/main/run/exported" is exported`, "rm /main/run")
	c.must(3, "export", "remove", "/main/run/exported")
	c.must(3, "dataset", "seal", "/main/run/a")
	c.expectAdmin(3, `"/main/run/a" is sealed`, "rm /main/run")
	c.must(3, "dataset", "unseal", "/main/run/a")
	c.expectAdmin(3, "can restore it until", "rm /main/run")
	b.run(testtier.Guard, cd+"if echo lost >run/a/new; then exit 1; fi; until ! test -e run; do sleep 1; done; mkdir run")
	c.expectAdmin(1, "an undo replaces nothing", "rm undo /main/run")
	c.expectAdmin(1, "can be undone until", "rm list")
	c.expectAdmin(1, "restored /main/back", "rm undo /main/run --to /main/back")

	a.run(testtier.Guard, cd+"mkdir -m 700 private; mkdir private/notes first second")
	c.expectAdmin(2, "refusing to remove", "rm /main/private/notes/..")
	c.must(2, "rm", "/main/private/notes")
	a.run(testtier.Guard, cd+"mv private renamed; mkdir -m 777 private")
	c.expectAdmin(2, "is not the directory from which", "rm undo /main/private/notes")
	c.expectAdmin(2, "restored", "rm undo /main/private/notes --to /main/renamed/notes")
	for _, name := range []string{"/main/first", "/main/second"} {
		c.must(2, "rm", name)
		c.must(2, "rm", "undo", name, "--to", "/main/private/twice")
		c.must(2, "rm", "/main/private/twice")
	}
	c.expectAdmin(2, "was removed 2 times", "rm free /main/private/twice")
	c.expectAdmin(2, "restored", "rm undo /main/private/twice")
	c.expectAdmin(2, "being freed", "rm free /main/private/twice")

	reader := b.start(testtier.Guard, cd+`until test -e back; do ls >/dev/null; sleep 1; done
		exec 3<back/a/b/model; touch opened; until ls | grep -q freed; do sleep 1; done; cmp - .snapshot/before/run/a/b/model <&3`)
	c.waitOutput(3, "opened", "find", "/main", "--name", "opened")
	c.expectAdmin(3, "being freed", "rm /main/back --now")
	c.waitOutput(3, "no removed trees", "rm", "list")
	a.run(testtier.Guard, cd+"grep log outside; touch freed")
	if _, err := reader(); err != nil {
		t.Fatal(err)
	}
	c.waitOutput(3, `"snapshot_bytes": 1048580`, "du", "/main", "--scan", "-o", "json")

	a.run(testtier.Guard, cd+"for f in unused cached open; do echo $f >scratch/u/$f; done; chown 1001 scratch/u/unused; sleep 3; cat scratch/u/cached")
	holder := b.start(testtier.Guard, cd+"exec 3<scratch/u/open; touch holding; while ls scratch/u | grep -q unused; do sleep 1; done")
	c.waitOutput(3, "holding", "find", "/main", "--name", "holding")
	c.expectAdmin(3, "dry run", "lifecycle set /main/scratch --purge-after 2s --dry-run")
	c.expectAdmin(3, "grace period", "lifecycle set /main/scratch --purge-after 2s")
	c.expectAdmin(3, "/main/scratch/u/unused", "lifecycle due /main/scratch --user 1001")
	c.must(2, "rm", "/main/renamed")
	c.expectAdmin(2, "would delete the old files", "rm undo /main/renamed --to /main/scratch/back")
	c.expectAdmin(3, "purge_after=2s", "lifecycle set /main/scratch --yes")
	if _, err := holder(); err != nil {
		t.Fatal(err)
	}
	c.waitOutput(3, "purged unused files", "events", "--kind", "lifecycle")
	c.expectAdmin(3, "deleted: 1 ", "lifecycle list")
	a.run(testtier.Guard, cd+"cat scratch/u/cached scratch/u/open")
	c.check()
}
