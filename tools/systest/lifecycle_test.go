package systest

import (
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestLifecycle copies, moves and deletes the checkpoints of two clients while the bucket
// is down and the volume's leader dies.
func TestLifecycle(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startClusterOf(t, 3, 2, nodeConfig+"ec: {every: 500ms}\n")
	leader := c.leader(1)
	first, second := leader%3+1, (leader+1)%3+1
	a, b, r := c.client(1, "256M"), c.client(2, "256M"), c.addRemote()
	run := func(want, command string) {
		t.Helper()
		out, err := c.admin(first, strings.Fields(command)...)
		if t.Logf("hawser %s\n%s", command, out); !strings.Contains(out, want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	await := func(want, command string) {
		t.Helper()
		c.waitOutput(first, want, strings.Fields(command)...)
		t.Logf("hawser %s: %s", command, want)
	}
	const cd = "\ncd /mnt/nfs/main/run\n"
	sum := a.run(testtier.Guard, c.mountCommand(first, "vers=4.2,noac")+"; mkdir /mnt/nfs/main/run"+cd+`
		head -c 1200000 /dev/urandom >/tmp/model
		for i in 1 2 3 4; do mkdir -p step-$i/d; dd if=/tmp/model of=step-$i/d/model bs=2M; done
		mkdir step-5 step-6; echo crashed >step-5/model; ln -s step-4 step-latest
		dd if=/tmp/model of=final.pt bs=2M; md5sum </tmp/model`)
	b.run(testtier.Guard, c.mountCommand(second, "vers=4.1,noac"))
	writer := b.start(testtier.Guard, cd+"exec 3>>step-1/d/model; until test -e close; do sleep 1; done")
	const dryRun = "lifecycle set /main/run --match step-* --keep 2 --settle 1s --dry-run"
	await("open for writing", dryRun)
	await("may be incomplete", dryRun)
	await("to delete: 1 of 6", dryRun)
	run("no lifecycle rules", "lifecycle list")
	run("no /main/typo", "lifecycle set /main/typo --match * --keep 1")
	run("prefix of their own", "lifecycle set /main/run --match * --copy-to s3://bucket")

	r.Stop()
	file := filepath.Join(c.dir, "cluster.yaml")
	if err := os.WriteFile(file, []byte(`lifecycle: [{path: /main/run, match: "step-*", keep: 2, settle: 1s, copy_to: "lake:run"}]`), 0o600); err != nil {
		t.Fatal(err)
	}
	run("nothing was changed", "apply -f "+file)
	run("deletes 1 of the 6", "apply --allow-reduced-protection -f "+file)
	run("copy_to: lake:run", "cluster dump")
	run("in use", "remote remove lake")
	await("failed to copy", "health")
	a.run(testtier.Guard, cd+"cmp /tmp/model step-2/d/model")
	c.kill(leader)
	r.Restart()
	await("for its uncommitted writes", "lifecycle list") // from the new leader
	c.start(leader)
	await("/main/run/step-2", "events")
	await("deleted: 1", "lifecycle list")
	a.run(testtier.Guard, cd+"test ! -e step-2; cmp /tmp/model step-1/d/model; touch close")
	if _, err := writer(); err != nil {
		t.Fatal(err)
	}
	c.waitHealthy(testtier.Guard)
	run("keep=2", "lifecycle set /main/run --ec 2+1")
	run("remote=lake", "lifecycle set /main/run --match *.pt --settle 1s --remote lake --remote-after 2s")
	await("copied: 5, moved: 3, deleted: 2", "lifecycle list")
	await("hawser-tier/", "file /main/run/final.pt -o json")
	c.wait(testtier.Guard, "the conversions", func() error {
		if out := c.must(first, "class", "conversions", "-o", "json"); strings.Count(out, `"done"`) != 4 {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
	run("2+1", "file /main/run/step-4/d/model")
	run("deleted an entry", "events --kind lifecycle")
	run("to delete: 0 of 4", "lifecycle show /main/run --match step-*")
	run("removed", "lifecycle remove /main/run --match *.pt")
	run("matched: ", "lifecycle list")
	for i := 1; i <= 4; i++ {
		data, err := objstore.ReadAll(t.Context(), r.Store, fmt.Sprintf("run/step-%d/d/model", i), 2<<20)
		if !strings.Contains(sum, fmt.Sprintf("%x", md5.Sum(data))) {
			t.Errorf("the copy of step-%d differs: %d bytes, %v", i, len(data), err)
		}
	}
	a.run(testtier.Guard, cd+"cmp /tmp/model final.pt")
	for _, k := range []*client{a, b} {
		k.run(testtier.Guard, cd+`ls -A; test "$(ls -A | xargs)" = "close final.pt step-3 step-4 step-5 step-6 step-latest"
			cmp final.pt step-latest/d/model; cd /; umount /mnt/nfs`)
	}
	c.check()
}
