package member

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
	"github.com/hawserfs/hawser/internal/testutil/statetest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A badCluster has nodes whose state machines are on disks that can fail reads.
type badCluster struct {
	t        *testing.T
	nodes    []*testNode
	disks    []*statetest.BadDisk
	restarts atomic.Int32 // that the nodes have asked for
}

// onBadDisks runs a test on a simulated cluster, whose group 1 has records that are not cached.
func onBadDisks(t *testing.T, size int, test func(*testing.T, *badCluster)) {
	simulate(t, func(t *testing.T) {
		c := &badCluster{t: t, nodes: votingCluster(t, size, oneCopy)}
		defer c.repair() // a node cannot stop while a read waits
		for i := range c.nodes {
			c.disks = append(c.disks, statetest.NewBadDisk())
			c.restart(i, statetest.Fill)
		}
		c.awaitWell()
		for _, n := range c.nodes {
			succeed(t, replicaOf(t, n, 1).Group.Snapshot()) // a rebuild from the log would lack those records
		}
		time.Sleep(time.Second) // compactions end
		test(t, c)
	})
}

func (c *badCluster) restart(i int, damage func(*testing.T, string)) {
	c.nodes[i] = restartWith(c.t, c.nodes[i], 1, damage, func(cfg *Config) {
		cfg.StateFS, cfg.TrailingLogs = c.disks[i], 1
		cfg.Restart = func() { c.restarts.Add(1) }
	})
}

func (c *badCluster) repair() {
	for _, d := range c.disks {
		d.Repair()
	}
}

// awaitWell waits until no node has a problem. It reads no state.
func (c *badCluster) awaitWell() {
	c.t.Helper()
	time.Sleep(5 * time.Second)
	for _, n := range c.nodes {
		replicaOf(c.t, n, 1)
		eventually(c.t, "no problems", func() bool { return len(n.Status().Problems) == 0 })
	}
}

// readBadSector gives a node a bad sector, and starts to read its whole state. The channel gets the outcome.
func (c *badCluster) readBadSector(i int) <-chan error {
	c.disks[i].FailSector(c.t, c.nodes[i].groupDir(1))
	return c.read(i)
}

func (c *badCluster) read(i int) <-chan error {
	snapshot, done := replicaOf(c.t, c.nodes[i], 1).Machine.Snapshot(), make(chan error, 1)
	go func() {
		_, err := snapshot.Hash(func(uint64) error { return nil })
		done <- errors.Join(err, snapshot.Close())
	}()
	return done
}

func isMarked(n *testNode) bool {
	_, err := os.Stat(filepath.Join(n.groupDir(1), replica.DamageFile))
	return err == nil
}

// TestBadSectorIsRebuilt lets a comparison meet a bad sector on the leader. The comparison and all nodes must
// name it, its address must move, and it must ask for a restart and then be rebuilt.
func TestBadSectorIsRebuilt(t *testing.T) {
	onBadDisks(t, 3, func(t *testing.T, c *badCluster) {
		i := slices.IndexFunc(c.nodes, func(n *testNode) bool { return replicaOf(t, n, 1).Group.IsLeader() })
		bad, other := c.nodes[i], c.nodes[(i+1)%3]
		id := serveAddressOn(t, c.nodes, bad)
		c.disks[i].FailSector(t, bad.groupDir(1))
		report := compareOn(t, other, 1)
		if !strings.Contains(report.Of(bad.Self()).Corrupt, syscall.EIO.Error()) || !report.Outvoted(bad.Self()) || c.restarts.Load() > 0 {
			t.Fatalf("got %+v after %d restarts, want the read error before the restart", report, c.restarts.Load())
		}
		eventually(t, "all nodes name the cause", func() bool { return allReport(c.nodes, bad.Self(), syscall.EIO.Error()) })
		eventually(t, "the address moves", func() bool { x := other.identity(t, id); return x.Serving && x.Node != bad.Self() })
		eventually(t, "the restart", func() bool { return c.restarts.Load() > 0 })
		if !isMarked(bad) || bad.Valid() {
			t.Fatalf("marked: %v, serves: %v", isMarked(bad), bad.Valid())
		}
		c.repair()
		c.restart(i, nil)
		eventually(t, "the rebuild", func() bool { return hasOldCopy(c.nodes[i], 1) })
		wantEqualReplicas(t, c.nodes, 1)
	})
}

// TestBadSectorInSnapshot lets only the transfer of a Raft snapshot meet a bad sector on the leader. The leader must
// ask for a rebuild, instead of repeating the transfer while its follower stays behind.
func TestBadSectorInSnapshot(t *testing.T) {
	onBadDisks(t, 3, func(t *testing.T, c *badCluster) {
		i := slices.IndexFunc(c.nodes, func(n *testNode) bool { return replicaOf(t, n, 1).Group.IsLeader() })
		leader := replicaOf(t, c.nodes[i], 1).Group
		c.restart((i+1)%3, func(t *testing.T, _ string) {
			for k := range 10 {
				create := &volume.Create{Dir: cluster.RootIno, Name: fmt.Sprint(k), Type: cluster.TypeRegular, Gen: 1}
				_, err := propose(within(t, time.Minute), leader, create)
				succeed(t, err)
			}
			time.Sleep(20 * time.Second) // the leader no longer keeps entries for the follower
			succeed(t, leader.Snapshot())
			time.Sleep(time.Second) // compactions end
			c.disks[i].FailSector(t, c.nodes[i].groupDir(1))
		})
		if !testtier.Within(time.Minute, func() bool { return c.restarts.Load() > 0 && isMarked(c.nodes[i]) }) {
			t.Fatalf("the leader asks for no rebuild, and reports %q", c.nodes[i].Status().Problems)
		}
	})
}

// TestBadSectorInPurgedVolume purges a volume while reads wait for bad sectors on two of three nodes. No rebuild can end
// those reads, so the nodes must ask for a restart, after which all must be well.
func TestBadSectorInPurgedVolume(t *testing.T) {
	onBadDisks(t, 3, func(t *testing.T, c *badCluster) {
		c.readBadSector(1)
		c.readBadSector(2)
		time.Sleep(10 * time.Second)
		if c.restarts.Load() > 0 {
			t.Fatal("a node restarts before the purge")
		}
		_, err := c.nodes[0].DeleteVolume(within(t, time.Minute), 1, time.Hour)
		succeed(t, err)
		_, err = c.nodes[0].PurgeVolume(within(t, time.Minute), 1)
		succeed(t, err)
		if !testtier.Within(time.Minute, func() bool { return c.restarts.Load() >= 2 }) {
			t.Fatalf("%d restarts, and the problems %q", c.restarts.Load(), c.nodes[1].Status().Problems)
		}
		c.repair() // a real restart ends the reads that wait
		c.restart(1, nil)
		c.restart(2, nil)
		for _, n := range c.nodes {
			eventually(t, "no problems", func() bool { return len(n.Status().Problems) == 0 })
		}
	})
}

// TestReadErrorsPass fails reads on a sole node, on all nodes, on a majority, and briefly on one of three. No
// read may fail and no replica may be given up, and all must be well once the errors have passed.
func TestReadErrorsPass(t *testing.T) {
	testtier.Slow(t)
	for _, x := range []struct {
		size, failing int
		lasts         time.Duration
	}{{1, 1, 20 * time.Second}, {3, 3, time.Minute}, {3, 2, time.Minute}, {3, 1, 3 * time.Second}} {
		t.Run(fmt.Sprintf("%d of %d", x.failing, x.size), func(t *testing.T) {
			onBadDisks(t, x.size, func(t *testing.T, c *badCluster) {
				var reads []<-chan error
				for i := range x.failing {
					reads = append(reads, c.readBadSector(i))
				}
				time.Sleep(x.lasts)
				if !allReport(c.nodes, "n1", syscall.EIO.Error()) {
					t.Errorf("not every node names the cause: %q", c.nodes[0].Status().Problems)
				}
				c.repair()
				for _, read := range reads {
					succeed(t, <-read)
				}
				if c.restarts.Load() > 0 || slices.ContainsFunc(c.nodes, isMarked) {
					t.Fatalf("a replica was given up, and %d nodes restart", c.restarts.Load())
				}
				wantEqualReplicas(t, c.nodes, 1)
			})
		})
	}
}

// TestUnwritableReplicaRecovers fails reads on one node that cannot mark its replica either, as when its
// whole disk fails. It must serve again without a restart once the disk works.
func TestUnwritableReplicaRecovers(t *testing.T) {
	onBadDisks(t, 3, func(t *testing.T, c *badCluster) {
		mark := filepath.Join(c.nodes[0].groupDir(1), replica.DamageFile)
		succeed(t, os.MkdirAll(filepath.Join(mark, "obstacle"), 0o700))
		read := c.readBadSector(0)
		time.Sleep(20 * time.Second)
		c.repair()
		succeed(t, errors.Join(<-read, os.RemoveAll(mark)))
		c.awaitWell()
		eventually(t, "n1 has its serving lease", c.nodes[0].Valid)
	})
}

// TestBadSectorInOnlyCopy gives a sole node a lasting bad sector. Its reads must fail in the end, and then at
// once, while the replica stays in service and is reported. The report must end when the errors do.
func TestBadSectorInOnlyCopy(t *testing.T) {
	onBadDisks(t, 1, func(t *testing.T, c *badCluster) {
		n := c.nodes[0]
		first := <-c.readBadSector(0)
		began := time.Now()
		second := <-c.read(0)
		if !errors.Is(first, cluster.ECORRUPT) || !errors.Is(second, cluster.ECORRUPT) || time.Since(began) > time.Second {
			t.Fatalf("got %v, and %v after %v", first, second, time.Since(began))
		}
		if !statusSays(n, syscall.EIO.Error()) || n.Faults().Cause() != "" || c.restarts.Load() > 0 || hasOldCopy(n, 1) {
			t.Fatalf("problems %q, %d restarts; want the replica reported and in use", n.Status().Problems, c.restarts.Load())
		}
		c.repair()
		c.awaitWell()
		if isMarked(n) {
			t.Error("the replica is still marked")
		}
	})
}

// TestUnreadableAtStart starts nodes that cannot read their replicas. One must keep its replica through a brief
// error, all must keep theirs through a common error, and one with a lasting error must be rebuilt.
func TestUnreadableAtStart(t *testing.T) {
	testtier.Slow(t)
	onBadDisks(t, 3, func(t *testing.T, c *badCluster) {
		fail := func(nodes int, lasts time.Duration) {
			for i := range nodes {
				c.restart(i, c.disks[i].FailFiles)
			}
			if testtier.Within(lasts, func() bool { return slices.ContainsFunc(c.nodes, func(n *testNode) bool { return hasOldCopy(n, 1) }) }) {
				t.Fatalf("a replica was given up while %d nodes could not read", nodes)
			}
		}
		fail(1, 3*time.Second)
		c.repair()
		wantEqualReplicas(t, c.nodes, 1)

		fail(3, 30*time.Second)
		if !statusSays(c.nodes[0], "left in place") {
			t.Errorf("got the problems %q", c.nodes[0].Status().Problems)
		}
		c.repair()
		wantEqualReplicas(t, c.nodes, 1)

		c.restart(0, c.disks[0].FailFiles)
		eventually(t, "the rebuild", func() bool { return hasOldCopy(c.nodes[0], 1) })
		c.repair() // new files may get the inodes of the old copy
		wantEqualReplicas(t, c.nodes, 1)
	})
}

// TestNoRebuildFromDamagedLeader restarts a node with an intact replica that is marked, while the two others
// cannot read theirs. It must keep that last good copy.
func TestNoRebuildFromDamagedLeader(t *testing.T) {
	onBadDisks(t, 3, func(t *testing.T, c *badCluster) {
		c.readBadSector(1)
		c.readBadSector(2)
		c.restart(0, func(t *testing.T, dir string) {
			succeed(t, os.WriteFile(filepath.Join(dir, replica.DamageFile), []byte(`{"reason":"a passing error"}`), 0o600))
		})
		replicaOf(t, c.nodes[0], 1)
		if hasOldCopy(c.nodes[0], 1) {
			t.Fatal("n1 has given up the only readable replica")
		}
		c.repair()
		wantEqualReplicas(t, c.nodes, 1)
	})
}
