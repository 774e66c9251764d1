package systest

import (
	"errors"
	"fmt"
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

// TestRecoveryAfterMove moves a volume under two clients with locks, and then recovers another volume of
// the new pool. The moved volume keeps the clients' old state, which must not obstruct their reclaims. Each
// client has used one of its locks since the move, and has not used the others. Linux waits 5 s for each reclaimed
// open whose stateid is not new, so their number would outlast the grace period.
func TestRecoveryAfterMove(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 2, nodeConfig, "a", "b", "b", "b", "c")
	c.must(1, "volume", "create", "v", "--pool", "a")
	c.must(1, "volume", "create", "other", "--pool", "b")
	c.must(1, "address", "add", floating(0)+"/24", "--pool", "b")
	c.server(floating(0))
	c.wait(testtier.Guard, "pool b to have three voters", func() error {
		_, err := c.admin(1, "safe-to-stop", "n3")
		return err
	})
	// This leaves node 3 with a newer replica. A switch to that one recovers only the volume "other".
	c.must(2, "check")
	c.stop(2)
	c.must(3, "class", "set", "/other", "copies=2")
	c.killAll(3, 4)
	c.start(2)
	c.awaitPoolRecovery("b")
	c.start(3)
	c.start(4)

	clients := []*client{c.client(1, "256M"), c.client(2, "256M")}
	for i, k := range clients {
		k.run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=4.%d %s:/v /mnt/nfs; chmod 777 /mnt/nfs; echo old >/mnt/nfs/old", 2-i, c.lab.HostAddr(1)))
	}
	c.must(1, "snapshot", "create", "v", "s")
	var results []func() (string, error)
	for i, k := range clients {
		const lockMore = `for n in $(seq 8); do exec {fd}>$dir/$me.unused$n; flock $fd; done`
		script := fmt.Sprintf("bash -eu <<'EOF'\nme=client%d; dir=/mnt/nfs; %s\n%s\nEOF", i, lockMore, stateHolder)
		results = append(results, k.start(5*testtier.Guard, script))
	}
	each := func(script string) {
		t.Helper()
		for i, k := range clients {
			k.run(testtier.Guard, fmt.Sprintf("other=/mnt/nfs/client%d; %s", 1-i, script))
		}
	}
	step := func(n int) {
		t.Helper()
		each(fmt.Sprintf("touch /tmp/step%d; until test -e /tmp/done%[1]d -o -e /tmp/failed; do sleep 0.1; done", n))
	}
	step(0)
	c.must(1, "volume", "move", "v", "--pool", "b", "--force")
	step(1)

	c.wait(testtier.Guard, "the switch", func() error {
		_, err := c.admin(1, "pool", "recover", "b", "--volume", "other", "--from", "n3", "--yes")
		return err
	})
	step(2) // its lock waits for the end of the grace period
	each(counts + "test $(count OPEN_NOATTR /mnt/nfs) -gt 0")
	each(locked + "for f in $other.lock $other.unused*; do locked $f; done")
	each("touch /tmp/stop")
	for _, result := range results {
		if _, err := result(); err != nil {
			t.Error(err)
		}
	}
	each(locked + "for f in $other.lock $other.unused* /mnt/nfs/old; do unlocked $f; done")
}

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
