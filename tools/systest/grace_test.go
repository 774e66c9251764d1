package systest

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// locked defines shell functions that check whether another process holds a lock on a file.
const locked = `
	lockStatus() { s=0; flock -n -E 42 9 9>>$1 || s=$?; echo "$1: $s"; test $s = $2; }
	locked() { lockStatus $1 42; }
	unlocked() { lockStatus $1 0; }
`

// awaitPoolRecovery runs `pool recover` on node 1 until it has recovered a volume.
func (c *testCluster) awaitPoolRecovery(pool string) {
	c.t.Helper()
	c.wait(testtier.Guard, "the recovery", func() error {
		out, err := c.admin(1, "pool", "recover", pool, "--yes")
		if err == nil && !strings.Contains(out, "frees no space") {
			return errors.New(out)
		}
		return err
	})
}

// TestMissedGraceNFSv3 runs `cluster recover` twice. The first time, the server cannot reach the status
// monitors of two NFSv3 clients, whose locks then become free. They must not get those back the second time.
// One of them has taken a new lock in between, and must keep that.
func TestMissedGraceNFSv3(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 2, 2)
	c.must(1, "address", "add", floating(0)+"/24")
	c.server(floating(0))
	idle, active := c.client(1, "256M"), c.client(2, "256M")
	for name, k := range map[string]*client{"idle": idle, "active": active} {
		k.mountWithStatd(floating(0))
		k.hold(name)
		k.run(testtier.Guard, "pid=$(cat /run/rpc.statd.pid); kill $pid; while rpcinfo -u 127.0.0.1 status; do sleep 0.1; done")
	}
	idle.run(testtier.Guard, "mkdir /tmp/4; mount -t nfs4 "+floating(0)+":/main /tmp/4")
	recoverCluster := func() {
		t.Helper()
		c.killAll(1, 2)
		c.must(1, "cluster", "recover", "--yes")
		c.start(1)
	}

	recoverCluster()
	idle.run(testtier.Guard, locked+"unlocked /tmp/4/idle; unlocked /tmp/4/active")
	if err := os.RemoveAll(c.path(2, "data")); err != nil {
		t.Fatal(err)
	}
	c.start(2)
	c.joinAll()
	if events := c.must(1, "events"); strings.Count(events, "could not be told to reclaim") != 2 {
		t.Errorf("the events do not name both clients:\n%s", events)
	}
	idle.run(testtier.Guard, "rpc.statd --no-notify")
	active.run(testtier.Guard, "rpc.statd --no-notify")
	active.hold("new")
	c.waitOutput(1, "a recovery that it had missed", "events")
	active.run(testtier.Guard, "until dmesg | grep 'failed to reclaim lock'; do sleep 0.1; done")

	recoverCluster()
	idle.run(testtier.Guard, locked+"unlocked /tmp/4/idle; unlocked /tmp/4/active; locked /tmp/4/new")
	if events := c.must(1, "events"); strings.Count(events, "could not be told to reclaim") != 3 {
		t.Errorf("the events do not name the idle client again:\n%s", events)
	}
}
