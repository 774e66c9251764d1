package systest

import (
	"errors"
	"strings"
	"testing"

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
