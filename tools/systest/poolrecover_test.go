package systest

import (
	"errors"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestPoolRecover loses two of the three nodes of pool b. The client of pool a works throughout, and
// the client of pool b continues after the recovery with its mount, its open file and its lock.
func TestPoolRecover(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 2, nodeConfig, "a", "b", "b", "b", "c")
	c.must(1, "volume", "create", "far", "--pool", "b")
	c.wait(testtier.Guard, "pool b to have three voters", func() error {
		_, err := c.admin(1, "safe-to-stop", "n3")
		return err
	})
	near, far := c.client(1, "256M"), c.client(2, "256M")
	near.run(testtier.Guard, "mount -t nfs4 "+c.lab.HostAddr(1)+":/main /mnt/nfs")
	waiting := far.start(5*testtier.Guard, "mount -t nfs4 "+c.lab.HostAddr(2)+`:/far /mnt/nfs; cd /mnt/nfs
		head -c 1M /dev/urandom >/tmp/data; cp /tmp/data before; exec 3>>log; flock 3; echo 1 >&3; sync before log; touch /tmp/ready
		until test -e /tmp/lost; do sleep 0.1; done
		cp /tmp/data after; echo 2 >&3; sync after log; exec 3>&-
		echo 3 >/proc/sys/vm/drop_caches; cmp before /tmp/data; cmp after /tmp/data; test "$(xargs <log)" = '1 2'`)
	far.run(testtier.Guard, "until test -e /tmp/ready; do sleep 0.1; done")
	c.must(2, "check") // the survivor applies every change
	c.stop(3)
	c.stop(4)
	far.run(testtier.Guard, "touch /tmp/lost")
	near.run(testtier.Guard, "echo during >/mnt/nfs/f; sync /mnt/nfs/f")
	c.wait(testtier.Guard, "the recovery", func() error {
		out, err := c.admin(1, "pool", "recover", "b", "--yes")
		if err == nil && !strings.Contains(out, "frees no space") {
			return errors.New(out)
		}
		return err
	})
	if _, err := waiting(); err != nil {
		t.Error(err)
	}
	near.run(testtier.Guard, `test "$(cat /mnt/nfs/f)" = during; mount -t nfs4 `+c.lab.HostAddr(2)+":/far /mnt/nfs; cmp /mnt/nfs/before /mnt/nfs/after")
}
