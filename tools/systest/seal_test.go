package systest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestSeal seals a tree under a writer, and unseals it under a reader on another node.
func TestSeal(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.forbidWarnings()
	writer, reader := c.client(1, "256M"), c.client(2, "256M")
	reader.run(testtier.Guard, c.mountCommand(2, "vers=4.2"))
	writer.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+"; mkdir /mnt/nfs/main/set")
	c.must(1, "class", "set", "/main/set", "consistency=relaxed")
	const cd = "cd /mnt/nfs/main/set; "
	writer.run(testtier.Guard, cd+`mkdir sub; echo one >sub/a; mkfifo /tmp/go; exec 3>sub/b; cd /
		setsid sh -c 'read x </tmp/go; echo two >&3' </dev/null >/dev/null 2>&1 &`)

	c.must(3, "dataset", "seal", "--no-wait", "/main/set")
	c.wait(testtier.Guard, "the seal to reach the open file", func() error {
		if out := c.must(2, "dataset", "status", "/main/set"); !strings.Contains(out, `close "/main/set/sub/b"`) {
			return errors.New(out)
		}
		return nil
	})
	writer.run(testtier.Guard, "echo >/tmp/go")
	if out := c.must(3, "dataset", "seal", "/main/set"); !strings.Contains(out, "sealed (files: 2, directories: 2") {
		t.Errorf("seal printed %q, want 2 sealed files and directories", out)
	}
	for _, x := range []struct{ command, path, want string }{
		{"seal", "/main", "cannot nest"},
		{"seal", "/main/set/sub/a", "not a directory"},
		{"unseal", "/main/set/sub", "unseal /main/set instead"},
	} {
		if out, err := c.admin(1, "dataset", x.command, x.path); err == nil || !strings.Contains(out+err.Error(), x.want) {
			t.Errorf("%s %s: got %q, %v; want an error with %q", x.command, x.path, out, err, x.want)
		}
	}
	expect := func(want string) {
		t.Helper()
		if got := strings.TrimSpace(reader.run(testtier.Guard, cd+"echo $(cat sub/a sub/b)")); got != want {
			t.Errorf("read %q, want %q", got, want)
		}
	}
	expect("one two")
	for _, k := range []*client{writer, reader} {
		k.run(testtier.Guard, cd+`for change in 'echo >>sub/a' 'mkdir new' 'rm sub/a' 'chmod 600 sub/a' 'mv sub ..' 'ln sub/a ..'; do
			{ sh -c "$change" 2>&1 || true; } | grep -q Read-only || { echo "$change: want EROFS"; exit 1; }
		done`)
	}
	expect("one two")
	c.check()

	t.Log(c.must(3, "dataset", "unseal", "/main/set"))
	writer.run(testtier.Guard, cd+"echo three >sub/a; echo four >>sub/b")
	expect("three two four")
	for _, k := range []*client{writer, reader} {
		k.run(testtier.Guard, "umount /mnt/nfs")
	}
	c.check()
}

// TestSealAfterMove moves the address of a client that holds a shared lock on a sealed file. The client must go on
// rereading the tree without a call. After an unseal, it must still have its lock, and see a change made through another node.
func TestSealAfterMove(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.must(1, "address", "add", floating(0)+"/24")
	c.waitHealthy(2 * time.Minute)
	writer, reader := c.client(1, "256M"), c.client(2, "256M")
	const cd = "cd /mnt/nfs/main/set; "
	writer.run(testtier.Guard, c.mountCommand(c.server(floating(0)), "vers=4.2")+"; mkdir /mnt/nfs/main/set; "+cd+"echo one >a; echo >b")
	c.must(1, "dataset", "seal", "/main/set")
	rereads := func() {
		t.Helper()
		testtier.Retry(t, "a reread without a call", func() error {
			_, err := reader.try(testtier.Guard, cd+`calls() { awk '/^\t *(OPEN|OPEN_NOATTR|READ):/ { n += $2 } END { print n }' /proc/self/mountstats; }
				cat a b; before=$(calls); cat a b; test $(calls) = $before`)
			return err
		})
	}
	reader.run(testtier.Guard, "mount -t nfs4 "+floating(0)+":/ /mnt/nfs; grep ,vers=4.2, /proc/mounts")
	rereads()
	locker := reader.start(5*time.Minute, cd+`exec 9<b; flock -s 9; touch /tmp/locked
		until test -e /tmp/release; do sleep 0.1; done; dd iflag=direct status=none <&9`)
	reader.run(testtier.Guard, "until test -e /tmp/locked; do sleep 0.1; done")

	moveAddress(c, floating(0))
	reader.run(testtier.Guard, "stat -f /mnt/nfs/main; sleep 3")
	rereads()
	began := time.Now()
	c.must(1, "dataset", "unseal", "/main/set")
	testtier.Limit(t, "the unseal", time.Since(began), 6*time.Second)

	writer.run(testtier.Guard, cd+"echo two >a; exec 9<>b; if flock -n 9; then exit 1; fi")
	reader.run(testtier.Guard, cd+"test $(cat a) = two; touch /tmp/release")
	if _, err := locker(); err != nil {
		t.Errorf("reading under the lock: %v", err)
	}
	for _, k := range []*client{writer, reader} {
		k.run(testtier.Guard, "umount /mnt/nfs")
	}
	c.check()
}
