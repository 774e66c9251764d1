package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRecoveryOfOldPool moves a volume in which an idle client holds a lock, and restarts the client's node. From then on the
// client works in another volume of the old pool. It must follow all the same, and keep its lock through a recovery of that pool.
func TestRecoveryOfOldPool(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	longLease := strings.Replace(nodeConfig, "lease: 15s", "lease: 90s", 1) // so that no renewal tells the client
	c := startInPools(t, 2, longLease, "a", "a", "a", "b", "c")
	c.must(1, "volume", "create", "v", "--pool", "a")
	oldPool, newPool := c.lab.HostAddr(1), c.lab.HostAddr(4)
	holder, rival := c.client(1, "256M"), c.client(2, "256M")
	holder.run(testtier.Guard, fmt.Sprintf("mkdir /tmp/main; mount -t nfs4 %s:/main /tmp/main; mount -t nfs4 %[1]s:/v /mnt/nfs", oldPool))
	result := holder.start(5*testtier.Guard, `exec 3>/mnt/nfs/lock; flock 3; touch /tmp/locked
		until test -e /tmp/moved; do sleep 0.1; done
		until test -e /tmp/stop; do date >/tmp/main/busy; touch /tmp/worked; sleep 0.5; done
		echo kept | dd conv=fsync status=none >&3`)
	holder.run(testtier.Guard, "until test -e /tmp/locked; do sleep 0.1; done")

	c.must(1, "volume", "move", "v", "--pool", "b", "--force")
	c.stop(1)
	c.start(1)
	holder.run(testtier.Guard, "touch /tmp/moved; until grep -q "+newPool+" /proc/fs/nfsfs/servers; do sleep 0.2; done")
	c.wait(testtier.Guard, "pool a to have three voters", func() error {
		_, err := c.admin(1, "safe-to-stop", "n2")
		return err
	})
	c.killAll(2, 3)
	c.awaitPoolRecovery("a")
	holder.run(testtier.Guard, "for i in 1 2; do rm -f /tmp/worked; until test -e /tmp/worked; do sleep 0.1; done; done")

	rival.run(testtier.Guard, "mount -t nfs4 "+newPool+":/v /mnt/nfs")
	rival.mustBeLocked("lock")
	holder.run(testtier.Guard, "touch /tmp/stop")
	if _, err := result(); err != nil {
		t.Error(err)
	}
}
