package systest

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestPoolRecover loses two of the three nodes of pool b, and recovers it from one that has missed the
// release of a lock and the grant of another, in each NFS version. The client of pool a works throughout. The
// client of pool b continues with its mounts and its open files, and has exactly the locks that it still holds.
func TestPoolRecover(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 2, nodeConfig, "a", "b", "b", "b", "c")
	c.must(1, "volume", "create", "far", "--pool", "b")
	c.must(1, "address", "add", floating(0)+"/24", "--pool", "b")
	c.server(floating(0))
	c.wait(testtier.Guard, "pool b to have three voters", func() error {
		_, err := c.admin(1, "safe-to-stop", "n3")
		return err
	})
	near, far := c.client(1, "256M"), c.client(2, "256M")
	near.run(testtier.Guard, "mount -t nfs4 "+c.lab.HostAddr(1)+":/main /mnt/nfs")
	waiting := far.start(5*testtier.Guard, startStatd+`bash -eu <<'EOF'
		for v in 3 4.0 4.2; do mkdir /tmp/$v; mount -t nfs -o vers=$v `+floating(0)+`:/far /tmp/$v; done
		step() { touch /tmp/$1; until test -e /tmp/$2; do true </run/tick; done; }
		cd /tmp/4.2; head -c 1M /dev/urandom >/tmp/data; cp /tmp/data before
		exec 3>>log 4<>removed; flock 3; echo 1 >&3; echo kept >&4; sync before log removed; rm removed
		for v in 3 4.0 4.2; do exec {r}>/tmp/$v/released$v {g}>/tmp/$v/granted$v; flock $r; released+=" $r"; granted+=" $g"; done
		step locked behind
		for fd in $released; do flock -u $fd; done
		for fd in $granted; do flock $fd; done
		step changed tested
		for fd in $granted; do echo x | dd conv=fsync status=none >&$fd; done
		cp /tmp/data after; echo 2 >&3; sync after log; exec 3>&-
		echo 3 >/proc/sys/vm/drop_caches; cmp before /tmp/data; cmp after /tmp/data; test "$(xargs <log)" = '1 2'
		echo more | dd conv=fsync status=none >&4; test "$(stat -L -c %s /proc/self/fd/4)" = 10
EOF`)
	far.run(testtier.Guard, "until test -e /tmp/locked; do sleep 0.1; done")
	c.must(2, "check") // the survivor applies every change so far
	c.stop(2)
	far.run(testtier.Guard, "touch /tmp/behind; until test -e /tmp/changed; do sleep 0.1; done")
	c.killAll(3, 4)
	c.start(2)
	near.run(testtier.Guard, "echo during >/mnt/nfs/f; sync /mnt/nfs/f")
	c.awaitPoolRecovery("b")
	near.run(testtier.Guard, `test "$(cat /mnt/nfs/f)" = during; mount -t nfs4 `+c.lab.HostAddr(2)+`:/far /mnt/nfs; cd /mnt/nfs
		for f in granted3 granted4.0 granted4.2 log; do s=0; flock -n -E 42 9 9>>$f || s=$?; echo $f $s; test $s = 42; done
		for f in released3 released4.0 released4.2; do echo $f; flock -n 9 9>>$f; done`)
	far.run(testtier.Guard, "touch /tmp/tested")
	if _, err := waiting(); err != nil {
		t.Error(err)
	}
	near.run(testtier.Guard, "cmp /mnt/nfs/before /mnt/nfs/after")
}
