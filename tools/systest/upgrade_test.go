package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// install stops node i and replaces its binary.
func (c *testCluster) install(i int, binary string) {
	c.t.Helper()
	c.stop(i)
	c.relink(i, binary)
}

// relink replaces node i's binary, as a package does while the server runs.
func (c *testCluster) relink(i int, binary string) {
	c.t.Helper()
	if err := errors.Join(os.Remove(c.path(i, "hawser")), os.Symlink(binary, c.path(i, "hawser"))); err != nil {
		c.t.Fatal(err)
	}
}

// roll restarts the nodes with a binary, one at a time.
func (c *testCluster) roll(binary string, nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		c.install(i, binary)
		c.start(i)
		c.waitHealthy(testtier.Guard)
	}
}

// rollByCommand installs a binary everywhere and runs `hawser cluster restart`. Each server must replace itself.
func (c *testCluster) rollByCommand(binary string) {
	c.t.Helper()
	for i := 1; i <= 3; i++ {
		c.relink(i, binary)
	}
	c.t.Log(c.must(2, "cluster", "restart"))
	for _, n := range c.nodes {
		if running, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", n.Cmd.Process.Pid)); err != nil || running != binary {
			c.t.Fatalf("node %d runs %s (%v), want %s", n.i, running, err, binary)
		}
	}
}

// wantRefusal runs a command on node i that must fail with the message.
func (c *testCluster) wantRefusal(i int, message string, args ...string) {
	c.t.Helper()
	out, err := c.admin(i, args...)
	if err == nil || !strings.Contains(out, message) {
		c.t.Fatalf("hawser %v: got %v, %q; want a failure with %q", args, err, out, message)
	}
	c.t.Log(out)
}

func (c *testCluster) wantFeatureLevel(i, want int) {
	c.t.Helper()
	var got struct{ Level int }
	if out := c.must(i, "upgrade", "status", "-o", "json"); json.Unmarshal([]byte(out), &got) != nil || got.Level != want {
		c.t.Fatalf("node %d: got %s, want level %d", i, out, want)
	}
}

// wantNoRebuilds checks that no node has rebuilt a replica. That would hide from `hawser check` that
// two releases have computed different states.
func (c *testCluster) wantNoRebuilds() {
	c.t.Helper()
	for _, n := range c.nodes {
		log, err := os.ReadFile(c.path(n.i, "log"))
		if err != nil {
			c.t.Fatal(err)
		}
		if strings.Contains(string(log), "rebuilding the replica") {
			c.t.Errorf("node %d rebuilt a replica", n.i)
		}
	}
}

// snapshotAndLimitReleasedFiles gives a snapshot and a quota to files that a release wrote.
func (c *testCluster) snapshotAndLimitReleasedFiles(k *client, work string) {
	c.t.Helper()
	c.must(3, "snapshot", "create", "/main", "upgraded")
	c.must(3, "quota", "set", "/main/released", "--size", "2MiB")
	c.wait(testtier.Guard, "the quota to count the file", func() error {
		out := c.must(3, "du", "/main/released", "-o", "json")
		if u := decodeJSON[struct {
			Bytes    uint64
			Counting bool
		}](c.t, out); u.Counting || u.Bytes != 1<<20 {
			return errors.New(out)
		}
		return nil
	})
	k.run(testtier.Guard, `cd /mnt/nfs/main/released
		(dd if=/dev/zero of=f bs=1M count=3 conv=notrunc,fsync 2>&1 || true) | grep quota
		rm f; cd /`)
	c.must(3, "snapshot", "restore", "/main/released", "upgraded", "--to", "/main/restored")
	k.run(testtier.Guard, work+" verify /mnt/nfs/main/restored/f 1048576 7")
}

// holdLock has one client lock a file. The function that it returns checks that a rival is still
// refused, releases the lock, and checks that the rival then gets it.
func holdLock(holder, rival *client, file string) (release func()) {
	holder.t.Helper()
	wait := holder.start(10*testtier.Guard, "exec 9>"+file+`; flock 9; touch /tmp/lock.held
		while test -e /tmp/lock.held; do sleep 0.1; done; echo kept >&9; sync `+file)
	holder.run(testtier.Guard, "until test -e /tmp/lock.held; do sleep 0.05; done")
	return func() {
		holder.t.Helper()
		rival.run(testtier.Guard, "exec 9>>"+file+"; flock -n -E 77 9 || status=$?; test ${status-0} = 77")
		holder.run(testtier.Guard, "rm /tmp/lock.held")
		if _, err := wait(); err != nil {
			holder.t.Fatal(err)
		}
		rival.run(testtier.Guard, "flock "+file+" grep kept "+file)
	}
}

// TestRollingUpgrade upgrades a cluster of the previous release, rolls it back, upgrades it again and
// finishes. Meanwhile clients of two nodes keep working. They hold locks, and some only close their files.
func TestRollingUpgrade(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	from := previousRelease
	old := from.build(t)
	c := startCluster(t, 3, 2, withBinary(t, old))
	c.must(1, "address", "add", floating(0)+"/24")
	c.server(floating(0))
	_, work := c.workProgram()
	const ledger, mixed = "/mnt/nfs/main/ledger", "/mnt/nfs/main/mixed"
	a, b := c.client(1, "512M"), c.client(2, "512M")
	a.run(testtier.Guard, c.mountCommand(2, "vers=4.2")+"; mkdir "+ledger+" "+mixed)
	b.run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/ /mnt/nfs; %s prepare /mnt/nfs/main 100", floating(0), work))
	a.run(testtier.Guard, "mkdir /mnt/nfs/main/released; "+work+" write /mnt/nfs/main/released/f 1048576 7")
	finishLedger := a.keepWorking(work + " ledger " + ledger + " 0 1")
	finishMixed := b.keepWorking(work + " survive " + mixed + " 0")
	finishHalves := writeHalves(a, b, "halves", time.Second, 10*testtier.Guard, "strict", "relaxed")
	releaseLock := holdLock(a, b, "/mnt/nfs/main/locked")

	c.roll(hawser, 1, 2)
	c.wantRefusal(1, fmt.Sprint("node n3 supports only feature level ", from.level), "upgrade", "finish")
	c.roll(hawser, 3)
	c.must(1, "volume", "create", "second")
	c.wantFeatureLevel(3, from.level)
	// Both releases must apply the commands of these features alike.
	c.must(1, "snapshot", "create", "/main", "early")
	c.must(1, "quota", "set", "/main/mixed", "--size", "100GiB")
	c.roll(old, 3, 2, 1)
	c.rollByCommand(hawser)
	t.Log(c.must(2, "upgrade", "status"))
	data, before := c.path(3, "data"), c.path(3, "data.before")
	c.stop(3)
	if out, err := exec.Command("cp", "-a", data, before).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.start(3)
	c.waitHealthy(testtier.Guard)
	t.Log(c.must(2, "upgrade", "finish"))
	if err := finishHalves(); err != nil {
		t.Fatal(err)
	}
	finishHalves = writeHalves(a, b, "upgraded-halves", 100*time.Millisecond, 10*testtier.Guard, "strict", "relaxed")
	moveAddress(c, floating(0))
	c.roll(hawser, 1)
	if err := finishHalves(); err != nil {
		t.Fatal(err)
	}
	c.wantFeatureLevel(1, newestLevel)
	c.snapshotAndLimitReleasedFiles(a, work)
	releaseLock()

	written, err := finishLedger()
	if _, other := finishMixed(); err != nil || other != nil {
		t.Fatalf("a client saw an error: %v", errors.Join(err, other))
	}
	b.run(testtier.Guard, "umount /mnt/nfs")
	c.auditOn(a, written, ledger, work, 3)
	t.Log(c.must(1, "check"))
	for i := 1; i <= 3; i++ {
		c.wantFeatureLevel(i, newestLevel)
	}
	c.wantNoRebuilds()

	c.wantReleaseShutOut(from, old, before)
	c.killAll(1, 2, 3)
	c.must(1, "check", "--offline")
}

// wantReleaseShutOut checks that node 3 cannot return to the binary old of a release with a lower
// level. before is a copy of its data directory from before the upgrade was finished.
func (c *testCluster) wantReleaseShutOut(from release, old, before string) {
	t, data := c.t, c.path(3, "data")
	t.Log("the release cannot start on an upgraded data directory")
	c.install(3, old)
	c.wantRefusal(3, "use a newer hawser", "server")

	t.Log("it cannot connect as a member that missed the upgrade")
	if err := errors.Join(os.RemoveAll(data), os.Rename(before, data)); err != nil {
		t.Fatal(err)
	}
	c.start(3)
	c.wantRefusal(3, "upgrade the older node", "cluster", "join", c.lab.HostAddr(1)+":7420")
	c.wait(testtier.Guard, "node 1 to refuse to connect to node 3", func() error {
		if out := c.must(1, "upgrade", "status"); !strings.Contains(out, fmt.Sprint("node n3 supports feature level ", from.level)) {
			return errors.New(out)
		}
		return nil
	})

	t.Log("it cannot join")
	c.kill(3)
	if err := os.RemoveAll(c.path(3, "data")); err != nil {
		t.Fatal(err)
	}
	c.start(3)
	c.wantRefusal(3, "upgrade the older node", "cluster", "join", c.lab.HostAddr(1)+":7420")
}
