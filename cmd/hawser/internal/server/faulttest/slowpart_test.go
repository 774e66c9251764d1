package faulttest

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// avoidWithin is how long after a part has become slow the clients of the other nodes may feel it.
const avoidWithin = 30 * time.Second

// A machineSpeed is the slow.Machine of a node. A machine keeps the speed of its CPU and its link across restarts.
type machineSpeed struct {
	speed     atomic.Pointer[memnet.Speed]
	busy      atomic.Bool // its counters show all CPUs at work, and a gigabit of traffic
	slowDisks bool
}

func (s *machineSpeed) get() memnet.Speed {
	if speed := s.speed.Load(); speed != nil {
		return *speed
	}
	return memnet.Speed{}
}

func (s *machineSpeed) Sleep(ctx context.Context, d time.Duration) bool {
	return wait.Sleep(ctx, time.Until(s.get().NextRun(time.Now().Add(d))))
}

func (s *machineSpeed) CPUTime() time.Duration {
	return s.busyTime() * time.Duration(runtime.GOMAXPROCS(0))
}

func (s *machineSpeed) Traffic() int64 { return int64(s.busyTime() / 8) }

func (s *machineSpeed) busyTime() time.Duration {
	if !s.busy.Load() {
		return 0
	}
	return time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)) // when a bubble's time begins
}

func (m *machine) setSpeed(s memnet.Speed) {
	if s == m.speed.get() {
		return
	}
	m.c.note("the speed of %s is %+v", m, s)
	m.speed.speed.Store(&s)
	if m.host != nil {
		m.host.SetSpeed(s)
	}
}

// slowData delays each write to node.data, until the process ends or the cluster is healed.
func (m *machine) slowData(d time.Duration) {
	m.c.note("a write to node.data of %s takes %v", m, d)
	m.speed.slowDisks = true
	m.data.latency.Store(int64(d / tick))
}

// slowStore is slowData for the reads and writes of the store.
func (m *machine) slowStore(d time.Duration) {
	m.c.note("a read or write of the store of %s takes %v", m, d)
	m.speed.slowDisks = true
	m.store.latency.Store(int64(d / tick))
	m.store.readLatency.Store(int64(d / tick))
}

func (m *machine) speedUpDisks() {
	if m.speed.slowDisks {
		m.speed.slowDisks = false
		m.data.latency.Store(0)
		m.store.latency.Store(0)
		m.store.readLatency.Store(0)
	}
}

// A slowPart makes one part of a machine slow. Health must name it at any factor from 1 on.
type slowPart struct {
	name  string
	begin func(m *machine, factor time.Duration)
	kind  problem.Kind
	text  string // is in the problem's text
}

var slowParts = []slowPart{
	{"metadata", func(m *machine, f time.Duration) { m.slowData(f * 300 * time.Millisecond) }, problem.NodeSlow, "node.data"},
	{"store", func(m *machine, f time.Duration) { m.slowStore(f * 300 * time.Millisecond) }, problem.StoreSlow, "disk"},
	{"cpu", func(m *machine, f time.Duration) { m.setSpeed(memnet.Speed{Period: f * 100 * time.Millisecond}) }, problem.NodeSlow, "CPU"},
	{"rate", func(m *machine, f time.Duration) { m.setSpeed(memnet.Speed{Rate: 250_000 / int(f)}) }, problem.NodeSlow, "link"},
	{"delay", func(m *machine, f time.Duration) { m.setSpeed(memnet.Speed{Delay: f * 80 * time.Millisecond}) }, problem.NodeSlow, "link"},
}

// slowDownAtRandom makes one part slow by a random factor. The cluster has longer to avoid it than observe allows.
func (m *machine) slowDownAtRandom() {
	m.c.unobserved = true
	slowParts[m.c.rng.IntN(len(slowParts))].begin(m, time.Duration(1+m.c.rng.IntN(3)))
}

// TestSlowPart slows one part of the node that leads both groups, in a cluster with enough other disks.
// Within 30 s, every node must name that part and no other, and a client of another node must be within three
// times its normal latency, with all copies. That must last while the part gets no work, and end after the repair.
func TestSlowPart(t *testing.T) {
	for _, part := range testtier.Slice(t, 2, slowParts) {
		scenario(t, part.name, testtier.Seed(t), func(c *testCluster) {
			c.tune = func(cfg *conf.Config) { cfg.Cache.Data = 1 } // so that reads reach the disks
			c.form(4)
			m := c.leader(mainVolume)
			other := c.pick(c.except(m))
			timer := newFileTimer(c, other)
			defer timer.nfs.Abort()
			normal := timer.measure()
			own := newFileTimer(c, m) // its files have a copy on the store of m
			defer own.nfs.Abort()

			began := time.Now()
			part.begin(m, 1)
			c.awaitProblemEverywhere(part.kind)
			c.note("health names the part after %v", time.Since(began))
			if time.Since(began) > avoidWithin {
				c.fail("that is later than %v", avoidWithin)
			}
			time.Sleep(time.Until(began.Add(avoidWithin)))
			for range 2 {
				now := timer.measure()
				c.note("a write and a read take %v, and normally %v", now, normal)
				if now[0] > 3*normal[0] || now[1] > 3*normal[1] {
					c.fail("a client of %s is more than three times slower", other)
				}
				if part.kind == problem.StoreSlow {
					if times := own.measure(); max(times[0], times[1]) > 3*normal[0] {
						c.fail("a client of %s waits for its slow disk: a write and a read take %v", m, times)
					}
				}
				c.checkAvoided(m, part)
				c.run(20 * time.Second) // longer than the hold-down
			}

			began = time.Now()
			c.heal()
			c.note("all is well %v after the repair", time.Since(began))
		})
	}
}

// checkAvoided checks that health names only one part of a node, and that a slow node leads nothing.
func (c *testCluster) checkAvoided(m *machine, part slowPart) {
	for _, asked := range c.machines {
		found := slices.DeleteFunc(asked.health().Details, func(p problem.Problem) bool { return p.Kind == problem.ReplicaBehind })
		names := func(what string) bool { return strings.Contains(found[0].Text, what) }
		if len(found) != 1 || found[0].Kind != part.kind || !names(part.text) || !names("node "+m.String()) {
			c.fail("%s reports %q", asked, found.Texts())
		}
	}
	for _, id := range []cluster.GroupID{cluster.ClusterGroup, mainVolume} {
		if leads := c.leader(id) == m; leads != (part.kind == problem.StoreSlow) {
			c.fail("group %d is led by %s", id, c.leader(id))
		}
	}
	if sets := m.node.Member().Status().Volumes[0].Sets; sets.Reduced > 0 {
		c.fail("some data has too few copies: %+v", sets)
	}
}

// A fileTimer measures the latency of a client of one node's own address.
type fileTimer struct {
	c     *testCluster
	nfs   *client.Client
	dir   client.FH
	old   []*client.File // were written before any fault
	files int
}

// timedBytes is a size that goes to the stores.
const timedBytes = 20 << 10

func newFileTimer(c *testCluster, m *machine) *fileTimer {
	t := &fileTimer{c: c}
	t.nfs, t.dir = mountNewDirectory(c, m, "timed-"+m.String())
	for i := range 20 {
		f, err := t.nfs.CreateFile(c.ctx(), t.dir, fmt.Sprint("old", i), 0o666)
		c.must(err)
		c.must(errOf(f.Write(c.ctx(), 0, make([]byte, timedBytes), proto.FileSync)))
		t.old = append(t.old, f)
	}
	return t
}

// measure returns the mean times of writing a new file, and of reading an old one.
func (t *fileTimer) measure() (mean [2]time.Duration) {
	for _, f := range t.old {
		t.files++
		began := time.Now()
		t.c.must(writeNewFile(t.c, t.nfs, t.dir, fmt.Sprint(t.files), timedBytes))
		written := time.Now()
		t.c.must(errOf(f.ReadDiscard(t.c.ctx(), 0, timedBytes)))
		mean[0] += written.Sub(began) / time.Duration(len(t.old))
		mean[1] += time.Since(written) / time.Duration(len(t.old))
	}
	return mean
}

// TestSlowIdleLeader slows node.data on the leader of a cluster without clients. The probes alone must
// make it give up its leaderships, and safe-to-stop must approve no other node.
func TestSlowIdleLeader(t *testing.T) {
	single(t, func(c *testCluster) {
		m := c.except(startCounting(c)...)[0]
		metadata := slowParts[0]
		metadata.begin(m, 1)
		c.awaitProblemEverywhere(metadata.kind)
		c.run(5 * time.Second)
		c.checkAvoided(m, metadata)
		if approved := c.askSafeToStop(); len(approved) != 1 || approved[m] == nil {
			c.fail("safe-to-stop approves %v, and %s is slow", approved, m)
		}
	})
}

// TestSlowPartIsNeeded slows both disks of the leader of three nodes and three volumes. A client of another node
// must be within three times its normal latency, with two copies, and the spreading of leaders must give the node none. When another
// node is lost, the slow one must keep the cluster working. After the repair, all data must have three copies again.
func TestSlowPartIsNeeded(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		m := c.leader(mainVolume)
		for _, name := range []string{"second", "third"} {
			c.must(errOf(m.node.Backend().CreateVolume(c.ctx(), api.Volume{Name: name})))
		}
		timer := newFileTimer(c, c.pick(c.except(m)))
		defer timer.nfs.Abort()
		normal := timer.measure()
		m.slowData(300 * time.Millisecond)
		m.slowStore(300 * time.Millisecond)
		c.run(avoidWithin)
		c.awaitProblemEverywhere(problem.StoreSlow)
		c.holdFor(80*time.Second, func() { // longer than the delay before leaderships are spread
			if strings.Contains(m.leaders(), m.String()) {
				c.fail("the leaders are %s", m.leaders())
			}
		})
		if now := timer.measure(); now[0] > 3*normal[0] || now[1] > 3*normal[1] {
			c.fail("a write and a read take %v, and normally %v", now, normal)
		}
		if sets := m.node.Member().Status().Volumes[0].Sets; sets.Reduced < 1 || sets.Reduced > 2 {
			c.fail("the replica sets are %+v, want one reduced set for the clients, and at most one that is being widened", sets)
		}
		c.pick(c.except(m)).kill()
		c.run(serveWithin)
		nfs, dir := mountNewDirectory(c, m, "needed")
		defer nfs.Abort()
		c.must(writeNewFile(c, nfs, dir, "file", timedBytes))
		c.heal()
		if sets := m.node.Member().Status().Volumes[0].Sets; sets.Reduced > 0 {
			c.fail("some data has too few copies after the repair: %+v", sets)
		}
	})
}

// TestRepairOnSlowStore writes to three stores of which one is slow, and then leaves the writer idle.
// The data must get two copies at first, and its third while that store still counts as slow.
func TestRepairOnSlowStore(t *testing.T) {
	single(t, func(c *testCluster) {
		followers := startCounting(c)
		m, writer := followers[0], followers[1]
		m.slowStore(300 * time.Millisecond)
		c.awaitProblemEverywhere(problem.StoreSlow)
		c.run(2 * time.Second)
		defer newFileTimer(c, writer).nfs.Abort()
		if found := writer.health().Details; !found.Has(problem.UnderReplicated) {
			c.fail("after the writes, health reports %q", found.Texts())
		}
		c.await(func() string {
			found := writer.health().Details
			if !found.Has(problem.StoreSlow) || found.Has(problem.RepairBlocked) {
				c.fail("during the repair, health reports %q", found.Texts())
			}
			if found.Has(problem.UnderReplicated) {
				return "some data lacks a copy"
			}
			return ""
		})
	})
}

// holdFor calls check four times a second.
func (c *testCluster) holdFor(d time.Duration, check func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
		check()
	}
}

// TestNoPartIsSlow puts the leader in states that are no fault of one part. No node may name a slow
// part, and no leadership may move.
func TestNoPartIsSlow(t *testing.T) {
	everywhere := func(slow func(*machine)) func(*machine) {
		return func(m *machine) {
			for _, each := range m.c.machines {
				slow(each)
				m.c.run(time.Second)
			}
		}
	}
	cases := []struct {
		name  string
		begin func(leader *machine)
	}{
		{"all-disks", everywhere(func(m *machine) {
			m.slowData(300 * time.Millisecond)
			m.slowStore(300 * time.Millisecond)
		})},
		{"all-cpus", everywhere(func(m *machine) { m.setSpeed(memnet.Speed{Period: 100 * time.Millisecond}) })},
		{"all-links", everywhere(func(m *machine) { m.setSpeed(memnet.Speed{Delay: 60 * time.Millisecond}) })},
		{"hard-disks", func(m *machine) {
			m.slowData(60 * time.Millisecond)
			m.slowStore(40 * time.Millisecond)
		}},
		{"far-node", func(m *machine) {
			far := m.c.pick(m.c.except(m))
			far.stop()
			far.setSpeed(memnet.Speed{Delay: 80 * time.Millisecond})
			far.start()
		}},
		{"busiest-cpu", func(m *machine) {
			m.speed.busy.Store(true)
			m.setSpeed(memnet.Speed{Period: 100 * time.Millisecond})
		}},
		{"busiest-link", func(m *machine) {
			m.speed.busy.Store(true)
			m.setSpeed(memnet.Speed{Delay: 80 * time.Millisecond})
		}},
		{"busiest-disk", (*machine).saturateStore},
	}
	for _, x := range testtier.Slice(t, 2, cases) {
		scenario(t, x.name, testtier.Seed(t), func(c *testCluster) {
			c.tune = func(cfg *conf.Config) { cfg.Cache.Data = 1 }
			if x.name == "busiest-disk" {
				startCounting(c) // without cache homes and a workload, because its files have one copy
			} else {
				c.form(3)
			}
			m := c.leader(mainVolume)
			leaders := m.leaders()
			x.begin(m)
			c.holdFor(avoidWithin+10*time.Second, func() {
				for _, asked := range c.machines {
					if found := asked.health().Details; found.Has(problem.NodeSlow) || found.Has(problem.StoreSlow) {
						c.fail("%s reports %q", asked, found.Texts())
					}
				}
				if m.leaders() != leaders {
					c.fail("the leaders were %s, and are %s", leaders, m.leaders())
				}
			})
		})
	}
}

// saturateStore gives all machines equal stores that serve 25 reads a second. Both disks of one machine then wait
// behind the reads of files that have no other copy, for 40 s.
func (m *machine) saturateStore() {
	c := m.c
	c.must(errOf(m.node.Backend().SetClass(c.ctx(), api.Class{Path: "/main", Copies: 1})))
	timer := newFileTimer(c, m)
	m.slowData(300 * time.Millisecond)
	for _, each := range c.machines {
		each.slowStore(40 * time.Millisecond)
		each.store.readsQueue.Store(true)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 40*time.Second)
	var readers sync.WaitGroup
	for _, f := range timer.old {
		for _, off := range []uint64{0, timedBytes / 2} {
			readers.Go(func() {
				for ctx.Err() == nil {
					if _, err := f.ReadDiscard(ctx, off, 512); err != nil {
						return // the disks then count as slow
					}
				}
			})
		}
	}
	c.load.wg.Go(func() {
		readers.Wait()
		cancel()
		timer.nfs.Abort()
	})
}
