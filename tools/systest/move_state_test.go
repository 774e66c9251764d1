package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// stateHolder keeps files in $dir open as an ordinary user, which it could not open again, and holds
// locks. It is idle except when /tmp/step1 and /tmp/step2 appear, and then uses all of them.
const stateHolder = `trap 'test $? = 0 || touch /tmp/failed' EXIT; chmod 1777 /tmp; cd $dir
	setpriv --reuid 1000 --regid 1000 --clear-groups python3 - $me <<-END
	import fcntl, os, sys, time
	me = sys.argv[1]
	def create(name, mode): return os.open(me + name, os.O_CREAT | os.O_RDWR, mode)
	written = [create(".lock", 0o666), create(".read-only", 0o444), create(".removed", 0o600)]
	os.unlink(me + ".removed")
	fcntl.lockf(written[0], fcntl.LOCK_EX)
	unused = create(".unused", 0o666)
	fcntl.flock(unused, fcntl.LOCK_EX)
	old = os.open(".snapshot/s/old", os.O_RDONLY | os.O_DIRECT)
	fcntl.flock(old, fcntl.LOCK_SH)
	shared = os.open("old", os.O_RDONLY | os.O_DIRECT)
	fcntl.flock(shared, fcntl.LOCK_SH)
	for step in range(3):
	    while step and not os.path.exists("/tmp/step%d" % step): time.sleep(0.1)
	    for fd in written: os.write(fd, b"%d" % step); os.fsync(fd)
	    for fd in old, shared: assert os.pread(fd, 9, 0) == b"old\n"
	    fcntl.lockf(written[0], fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 1000)
	    open("/tmp/done%d" % step, "w").close()
	while not os.path.exists("/tmp/stop"): time.sleep(0.1)
	for fd in written: assert os.pread(fd, 9, 0) == b"012"
	END
	if dmesg | grep -v 'nfs sysfs add' | grep -i 'NFS.*\(fail\|error\|lost\)'; then exit 1; fi`

// TestVolumeMoveKeepsState moves a volume away and back under two idle clients with locks and open
// files. The first has mounted only that volume. The second also has locks in a volume of each pool.
func TestVolumeMoveKeepsState(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c, clients := startTwoPools(t)
	c.must(1, "export", "set", "/", "*(rw,no_root_squash,secure)")
	c.must(1, "volume", "create", "v", "--pool", "a")
	c.must(1, "volume", "create", "in-b", "--pool", "b")
	dirs := []string{"/mnt/nfs", "/mnt/nfs/v"}
	clients[0].run(testtier.Guard, "mount -t nfs4 -o vers=4.2 "+c.lab.HostAddr(1)+":/v /mnt/nfs; chmod 777 /mnt/nfs; echo old >/mnt/nfs/old")
	clients[1].run(testtier.Guard, "mount -t nfs4 -o vers=4.1 "+c.lab.HostAddr(2)+":/ /mnt/nfs")
	c.must(1, "snapshot", "create", "v", "s")
	var results []func() (string, error)
	for i, others := range []string{"", "exec 4>/mnt/nfs/main/kept 5>/mnt/nfs/in-b/kept; flock 4; flock 5"} {
		results = append(results, clients[i].start(5*testtier.Guard, fmt.Sprintf("me=client%d; dir=%s; %s\n", i, dirs[i], others)+stateHolder))
	}
	step := func(n int) {
		t.Helper()
		for _, k := range clients {
			k.run(testtier.Guard, fmt.Sprintf("touch /tmp/step%d; until test -e /tmp/done%[1]d -o -e /tmp/failed; do sleep 0.1; done", n))
		}
	}
	const lockOthers = `python3 -c 'import fcntl, sys; fcntl.lockf(open(sys.argv[1], "r+"), fcntl.LOCK_EX | fcntl.LOCK_NB)' `
	excluded := func(i int) {
		t.Helper()
		for _, name := range []string{"lock", "unused"} {
			clients[i].run(testtier.Guard, fmt.Sprintf("%srefused BlockingIOError %s%s/client%d.%s", refused, lockOthers, dirs[i], 1-i, name))
		}
	}
	step(0)

	c.must(1, "volume", "move", "v", "--pool", "b", "--force")
	excluded(1)
	// Only SEQ4_STATUS_LEASE_MOVED can make the idle client follow. It then gives up its old lease.
	clients[0].run(testtier.Guard, "while grep -q "+c.lab.HostAddr(1)+" /proc/fs/nfsfs/servers; do sleep 0.2; done")
	excluded(1)
	step(1)
	excluded(0)

	c.must(1, "volume", "move", "v", "--pool", "a", "--force")
	excluded(0)
	step(2)
	excluded(1)
	if out := c.must(1, "locks", "list"); !strings.Contains(out, "/main/kept") || !strings.Contains(out, "/in-b/kept") {
		t.Errorf("a lock in another volume is gone:\n%s", out)
	}
	for i, k := range clients {
		k.run(testtier.Guard, "touch /tmp/stop")
		if _, err := results[i](); err != nil {
			t.Error(err)
		}
	}
	c.wait(testtier.Guard, "the locks to be released", func() error {
		if out := c.must(1, "locks", "list", "/v"); strings.Contains(out, "/v/") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
}
