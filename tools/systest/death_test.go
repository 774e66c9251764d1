package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestNodeDeath kills and partitions nodes other than the client's while it works. No call may
// fail, and every file that was closed without an error must be correct on all nodes.
func TestNodeDeath(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	_, work := c.workProgram()
	k := c.client(1, "1G")
	on := 1
	k.run(time.Minute, c.mountCommand(on, "vers=4.2"))
	ledgers := 0
	var subtests []func()
	// during adds a subtest that runs do while the client works, and then audits what it wrote on every node.
	during := func(name string, do func(t *testing.T)) {
		subtest := func(t *testing.T) {
			k := k.of(t)
			ledgers++
			dir := fmt.Sprintf("/mnt/nfs/main/ledger%d", ledgers)
			k.run(time.Minute, "mkdir "+dir)
			wait := k.keepWorking(fmt.Sprintf("%s ledger %s 0 6", work, dir))
			do(t)
			time.Sleep(3 * time.Second) // the node catches up under load
			out, err := wait()
			if err != nil {
				t.Fatalf("the client saw an error: %v", err)
			}
			c.waitHealthy(2 * time.Minute)
			c.audit(k, out, dir, work)
		}
		subtests = append(subtests, func() { t.Run(name, subtest) })
	}
	other := func(leads bool) int {
		leader := c.leader(on)
		for i := 1; i <= 3; i++ {
			if i != on && (i == leader) == leads {
				return i
			}
		}
		return 0
	}
	otherLeader := func() int {
		i := other(true)
		if i != 0 {
			return i
		}
		// The client's own node is the leader, so restart it to move the leadership.
		c.stop(on)
		c.start(on)
		c.wait(30*time.Second, "another leader", func() error {
			if i = other(true); i == 0 {
				return fmt.Errorf("node %d leads", on)
			}
			return nil
		})
		return i
	}
	restart := func(i int) {
		time.Sleep(3 * time.Second)
		c.start(i)
	}
	during("a follower is killed", func(t *testing.T) {
		i := other(false)
		c.kill(i)
		restart(i)
	})
	during("the leader is killed", func(t *testing.T) {
		i := otherLeader()
		c.kill(i)
		restart(i)
	})
	during("a node is killed in the middle of a snapshot", func(t *testing.T) {
		i := other(false)
		c.awaitSnapshot(i)
		c.kill(i)
		restart(i)
	})
	during("a node that was away so long that it needs a snapshot is killed while it gets it", func(t *testing.T) {
		i := other(false)
		c.kill(i)
		time.Sleep(12 * time.Second)
		c.start(i)
		time.Sleep(100 * time.Millisecond)
		c.kill(i)
		restart(i)
	})
	during("a follower is cut off", func(t *testing.T) {
		i := other(false)
		if err := c.lab.Cut(i); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		if err := c.lab.Heal(i); err != nil {
			t.Fatal(err)
		}
	})
	during("the leader is cut off", func(t *testing.T) {
		i := otherLeader()
		if err := c.lab.Cut(i); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		if err := c.lab.Heal(i); err != nil {
			t.Fatal(err)
		}
	})
	for _, run := range testtier.Slice(t, 1, subtests) {
		run()
	}
	c.check()
}

// TestPowerCut kills all nodes at once under load and restarts them. All data acknowledged as
// stable must survive, and the client must continue.
func TestPowerCut(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	_, work := c.workProgram()
	k := c.client(1, "1G")
	k.run(time.Minute, c.mountCommand(2, "vers=4.1,nconnect=2")+"; mkdir /mnt/nfs/main/ledger")
	wait := k.keepWorking(work + " ledger /mnt/nfs/main/ledger 0 8")
	// The kernel fails I/O under a lock that was lost.
	lock := k.start(10*time.Minute, `exec 9>/mnt/nfs/main/lock; flock 9; touch /tmp/locked
		while test -e /tmp/work.hold; do sleep 0.2; done; echo mine | dd conv=fsync status=none >&9`)
	k.run(5*time.Minute, "until test -e /tmp/locked && test $(ls -f /mnt/nfs/main/ledger | wc -l) -ge 500; do sleep 0.2; done")
	c.killAll(1, 2, 3)
	c.checkOffline(t)
	for i := 1; i <= 3; i++ {
		c.start(i)
	}
	out, err := wait()
	if err != nil {
		t.Fatalf("the client saw an error: %v", err)
	}
	if _, err := lock(); err != nil {
		t.Errorf("the lock was lost: %v", err)
	}
	c.waitHealthy(2 * time.Minute)
	c.audit(k, out, "/mnt/nfs/main/ledger", work)
	c.check()
	for i := 1; i <= 3; i++ {
		c.stop(i)
	}
	c.checkOffline(t)
}

// audit verifies a ledger through each of the three nodes, with cold caches.
func (c *testCluster) audit(k *client, ledger, dir, work string) {
	k.t.Helper()
	c.auditOn(k, ledger, dir, work, 1, 2, 3)
}

// auditOn is like audit, but uses the given nodes.
func (c *testCluster) auditOn(k *client, ledger, dir, work string, nodes ...int) {
	k.t.Helper()
	file := filepath.Join(c.dir, strings.ReplaceAll(k.t.Name(), "/", "-"))
	if err := os.WriteFile(file, []byte(ledger), 0o644); err != nil {
		k.t.Fatal(err)
	}
	for _, i := range nodes {
		k.run(3*time.Minute, fmt.Sprintf(`
			sync; echo 3 >/proc/sys/vm/drop_caches; mkdir -p /mnt/audit
			mount -t nfs4 -o vers=4.2 %s:/ /mnt/audit
			%s audit /mnt/audit%s /mnt/host%s
			umount /mnt/audit`, c.lab.HostAddr(i), work, strings.TrimPrefix(dir, "/mnt/nfs"), file))
	}
}

// compacting is what a node logs when it begins to flush a state machine and cut its log.
const compacting = "compacting the Raft log"

// awaitSnapshot waits until node i logs that it is taking a snapshot.
func (c *testCluster) awaitSnapshot(i int) {
	c.t.Helper()
	before, err := os.ReadFile(c.path(i, "log"))
	if err != nil {
		c.t.Fatal(err)
	}
	c.wait(testtier.Guard, fmt.Sprintf("node %d to make a snapshot", i), func() error {
		now, err := os.ReadFile(c.path(i, "log"))
		if err != nil {
			return err
		}
		if !strings.Contains(string(now[len(before):]), compacting) {
			return fmt.Errorf("no snapshot yet")
		}
		return nil
	})
}

// checkOffline runs `hawser check` on the directories of the stopped nodes.
func (c *testCluster) checkOffline(t *testing.T) {
	t.Helper()
	args := []string{"check", "--offline", "--data"}
	for i := range c.nodes {
		args = append(args, c.path(i+1, "hawser.yaml"))
	}
	t.Log(strings.TrimSpace(c.must(1, args...)))
}
