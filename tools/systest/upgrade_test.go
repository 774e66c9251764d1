package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A release is a commit that counts as released, and its newest feature level.
type release struct {
	commit string
	level  int
}

var releases = []release{
	{"74141295ad98524e9a09b0a98e0c1467268c3826", 1},
	{"f15564cf5e0cf496c5c98a57faae2801c462f874", 5},
	{"50a3365e5f78dc06000d8d62aae22fd7547f53f4", 6},
	{"b18c3c956276db0a39ae9a294e9d2123505f1792", 7},
	{"05f42ff19eee0371115b60e29c33eff6a410c0b2", 8},
	{"4ea3aa2828ad7636d0cfa7ee0bdd5dcf2b497d07", 9},
}

const newestLevel = int(cluster.NewestLevel)

// build builds the release from the repository's history.
func (r release) build(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("git", "-C", "../..", "archive", "-o", filepath.Join(dir, "source.tar"), r.commit).CombinedOutput(); err != nil {
		testtier.Missing(t, fmt.Sprintf("commit %s in the git history (%v: %s)", r.commit, err, out))
	}
	build := exec.Command("sh", "-c", "tar xf source.tar && go build -buildvcs=false -o hawser ./cmd/hawser")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building commit %s: %v\n%s", r.commit, err, out)
	}
	return filepath.Join(dir, "hawser")
}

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

// rollByExec is rollByCommand for servers that cannot replace themselves. The command of --exec names
// each node in a file, and the test restarts that node as systemd would.
func (c *testCluster) rollByExec(binary string) {
	c.t.Helper()
	for i := 1; i <= 3; i++ {
		c.relink(i, binary)
	}
	c.wantRefusal(2, "cannot restart itself", "cluster", "restart")
	named, ended := c.path(2, "restart-"), make(chan error, 1)
	go func() {
		out, err := c.admin(2, "cluster", "restart", "--exec", "touch "+named+"{}")
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		ended <- err
	}()
	for _, i := range []int{2, 1, 3} {
		c.wait(testtier.Guard, fmt.Sprint("the command to restart node ", i), func() error { return os.Remove(fmt.Sprint(named, "n", i)) })
		c.stop(i)
		c.start(i)
	}
	if err := <-ended; err != nil {
		c.t.Fatal(err)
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

// awaitReleasedVoters waits until node 1 of a new cluster sees some voters in group 0 and in main.
// Up to release 0.6, neither a join nor health waits for them.
func (c *testCluster) awaitReleasedVoters(inGroup0, inMain int) {
	c.t.Helper()
	c.wait(testtier.Guard, "the voters", func() error {
		s, err := c.status(1)
		if err != nil {
			return err
		}
		voters := map[uint32]int{}
		for _, g := range s.Cluster.Groups {
			for _, m := range g.Members {
				if m.Voter {
					voters[g.ID]++
				}
			}
		}
		if voters[0] != inGroup0 || voters[1] != inMain {
			return fmt.Errorf("the groups have %v voters", voters)
		}
		return nil
	})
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

// TestRollingUpgrade upgrades a cluster of each release, rolls it back,
// upgrades it again and finishes, while clients of two nodes keep working.
// The wide tier starts only from the last release.
func TestRollingUpgrade(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	for _, r := range testtier.Pick(releases[len(releases)-1:], releases) {
		t.Run(r.commit[:7], func(t *testing.T) { testRollingUpgrade(t, r) })
	}
}

func testRollingUpgrade(t *testing.T, from release) {
	old := from.build(t)
	c := startCluster(t, 3, 2, func(dir string) {
		if err := os.Symlink(old, filepath.Join(dir, "hawser")); err != nil {
			t.Fatal(err)
		}
	})
	c.awaitReleasedVoters(3, 3)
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
	// Up to release 0.6, a close can return before the data of a relaxed file is stored.
	finishHalves := writeHalves(a, b, "halves", time.Second, 10*testtier.Guard, "strict")

	c.roll(hawser, 1, 2)
	if from.level < newestLevel {
		c.wantRefusal(1, fmt.Sprint("node n3 supports only feature level ", from.level), "upgrade", "finish")
	}
	c.roll(hawser, 3)
	c.must(1, "volume", "create", "second")
	c.wantFeatureLevel(3, from.level)
	if from.level == 1 {
		c.wantRefusal(1, "readahead need feature level 3", "class", "set", "/main", "readahead=none")
		c.wantRefusal(1, "need feature level 4", "snapshot", "create", "/main", "early")
		c.wantRefusal(1, "need feature level 4", "quota", "set", "/main/released", "--size", "2MiB")
	} else {
		// Both releases must apply the commands of these features alike.
		c.must(1, "snapshot", "create", "/main", "early")
		c.must(1, "quota", "set", "/main/mixed", "--size", "100GiB")
	}
	c.roll(old, 3, 2, 1)
	switch {
	case from.level >= 7:
		c.rollByCommand(hawser)
	case from.level == 6:
		c.rollByExec(hawser)
		c.wantRefusal(1, "need feature level 7", "cluster", "stop")
	default:
		c.roll(hawser, 1, 2, 3)
	}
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

	written, err := finishLedger()
	if _, other := finishMixed(); err != nil || other != nil {
		t.Fatalf("a client saw an error: %v", errors.Join(err, other))
	}
	b.run(testtier.Guard, "umount /mnt/nfs")
	c.auditOn(a, written, ledger, work, 3)
	t.Log(c.must(1, "check"))
	for i := 1; i <= 3; i++ {
		c.wantFeatureLevel(i, newestLevel)
		// A rebuild would hide from the check that the two releases computed different states.
		if log, err := os.ReadFile(c.path(i, "log")); err != nil || strings.Contains(string(log), "rebuilding the replica") {
			t.Errorf("node %d rebuilt a replica, or its log is unreadable (%v)", i, err)
		}
	}

	if from.level < newestLevel {
		c.wantReleaseShutOut(from, old, before)
	}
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
