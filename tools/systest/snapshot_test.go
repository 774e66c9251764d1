package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestSnapshotCommands removes a tree through one node, restores it, and reads it through another.
func TestSnapshotCommands(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.forbidWarnings()
	writer, reader := c.client(1, "256M"), c.client(2, "256M")
	writer.run(testtier.Guard, fmt.Sprintf("mount -t nfs -o vers=4.2 %s:/main /mnt/nfs", c.lab.HostAddr(1)))
	reader.run(testtier.Guard, fmt.Sprintf("mount -t nfs -o vers=3,nolock,lookupcache=none %s:/main /mnt/nfs", c.lab.HostAddr(2)))
	succeeds := func(args string, wants ...string) {
		t.Helper()
		got := strings.Join(strings.Fields(c.must(3, strings.Fields("snapshot "+args)...)), " ")
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Errorf("%s: got %q, want %q in it", args, got, want)
			}
		}
	}
	fails := func(args, want string) {
		t.Helper()
		if out, err := c.admin(3, strings.Fields("snapshot "+args)...); err == nil || !strings.Contains(out+err.Error(), want) {
			t.Errorf("%s: got %q, %v, want the error %q", args, out, err, want)
		}
	}

	writer.run(testtier.Guard, `cd /mnt/nfs; mkdir -p tree/sub; cd tree; head -c 2000000 /dev/urandom >large
		echo text >sub/small; chmod 640 sub/small; ln large sub/hard; ln -s small sub/soft; echo x >"$(printf 'sub/a\tb')"`)
	const describe = "cd /mnt/nfs/tree; md5sum large sub/*; stat -c '%n %F %a %h %s %Y' large sub/*"
	want := writer.run(testtier.Guard, describe)
	succeeds("create /main before", "created")
	fails("create /main before", "already exists")
	writer.run(testtier.Guard, "cd /mnt/nfs; rm -r tree; touch new")
	succeeds("diff /main before", "removed /main/tree/large", `removed "/main/tree/sub/a\tb"`, "added /main/new")
	fails("restore /main/tree/large before --to /main/new", "already exists")
	succeeds("restore /main/tree before", "/main/tree: done")
	succeeds("schedule /main --daily 7", "daily keeps 7")
	succeeds("schedule /main --weekly 4", "hourly off, daily keeps 7, weekly keeps 4")
	succeeds("list", "snapshots hold", "before", "weekly keeps 4")
	succeeds("delete /main before", "deleted")
	fails("diff /main before", "no snapshot")
	if got := reader.run(testtier.Guard, describe); got != want {
		t.Errorf("restored tree:\n%s\nwant:\n%s", got, want)
	}
	c.must(3, "check")
}
