package systest

import (
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestPermissions has a user on one kernel work with root's files, and checks the
// results on another kernel through another node.
func TestPermissions(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.forbidWarnings()
	a, b := c.client(1, "512M"), c.client(2, "512M")
	a.run(time.Minute, c.mountCommand(1, "vers=4.2,noac"))
	b.run(time.Minute, c.mountCommand(2, "vers=4.2"))
	const files = "write truncate empty allocate punch clone"
	for _, class := range testtier.Slice(t, 1, []string{"strict", "relaxed"}) {
		dir := "/mnt/nfs/main/" + class
		a.run(time.Minute, "mkdir -m 755 "+dir)
		c.must(1, "class", "set", "/main/"+class, "consistency="+class)
		a.run(time.Minute, "cd "+dir+`
			mkdir -m 744 private; echo secret >private/name
			for f in source `+files+`; do echo data >$f; done
			chmod 6666 `+files)
		got := b.run(2*time.Minute, "cd "+dir+`
			setpriv --reuid 1001 --regid 1001 --clear-groups sh -ec '
				echo x >>write; truncate -s 1 truncate; : >empty
				fallocate -l 1 allocate; fallocate -p -l 1 punch
				python3 -c "import fcntl, os; FICLONE = 0x40049409; fcntl.ioctl(os.open(\"clone\", os.O_WRONLY), FICLONE, os.open(\"source\", os.O_RDONLY))"
				echo private/*; cat private/name 2>/dev/null || echo denied'
			cat private/*`)
		if want := "private/name\ndenied\nsecret\n"; got != want {
			t.Errorf("%s: a directory without search permission: got %q, want %q", class, got, want)
		}
		got = a.run(time.Minute, "cd "+dir+"; cat "+files+" >/dev/null; stat -c %a "+files)
		if want := strings.Repeat("666\n", 6); got != want {
			t.Errorf("%s: modes after %s: got %q, want %q", class, files, got, want)
		}
	}
}
