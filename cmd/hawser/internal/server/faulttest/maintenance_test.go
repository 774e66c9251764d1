package faulttest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/maintenance"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// impatience is repair.after and health.fence_after in the scenarios of planned outages.
const impatience = 5 * time.Second

// formImpatient forms a cluster that gives up on a node soon, unless its outage is planned.
func (c *testCluster) formImpatient(nodes int) {
	c.tune = func(cfg *conf.Config) { cfg.Repair.After, cfg.Health.FenceAfter = impatience, impatience }
	c.form(nodes)
}

// setsOn returns the members of each replica set that has data with three copies, one of them on a store.
func (c *testCluster) setsOn(store cluster.StoreID) map[cluster.ReplicaSetID][]cluster.StoreID {
	v, err := c.leader(mainVolume).node.Member().Volume(mainVolume)
	c.must(err)
	sets := map[cluster.ReplicaSetID][]cluster.StoreID{}
	for _, s := range v.View().ReplicaSets() {
		if len(s.Members) == 3 && slices.Contains(s.Members, store) && v.View().HasBlobs(s.ID) {
			sets[s.ID] = s.Members
		}
	}
	return sets
}

// expectNoRepair returns a function that fails if a store has been replaced in any set since.
func (c *testCluster) expectNoRepair(store cluster.StoreID) (check func()) {
	before := c.setsOn(store)
	if len(before) == 0 {
		c.fail("store %d has no data", store)
	}
	return func() {
		v, err := c.leader(mainVolume).node.Member().Volume(mainVolume)
		c.must(err)
		for _, s := range v.View().ReplicaSets() {
			if before[s.ID] != nil && !slices.Contains(s.Members, store) && v.View().HasBlobs(s.ID) {
				c.fail("set %d has been repaired needlessly, from %v to %v", s.ID, before[s.ID], s.Members)
			}
		}
	}
}

// beginMaintenance checks that the command returns only after m has handed over its work.
func (c *testCluster) beginMaintenance(m *machine, d time.Duration) {
	c.note("maintenance of %s for %v", m, d)
	_, err := c.pick(c.running()).node.Backend().BeginMaintenance(c.ctx(), api.NodeMaintenanceRequest{Node: string(m.name), For: d})
	c.must(err)
	for _, addr := range c.floating {
		if c.holder(addr) == m {
			c.fail("%s still has address %s", m, addr)
		}
	}
	if c.leader(cluster.ClusterGroup) == m || c.leader(mainVolume) == m {
		c.fail("%s is still a leader", m)
	}
}

// awaitProblemGone waits until no running node reports a kind of problem.
func (c *testCluster) awaitProblemGone(kind problem.Kind) {
	c.await(func() string {
		for _, m := range c.running() {
			if m.health().Details.Has(kind) {
				return fmt.Sprintf("%s still reports %s", m, kind)
			}
		}
		return ""
	})
}

// TestMaintenance stops a node in maintenance for longer than repair.after.
func TestMaintenance(t *testing.T) {
	// Neither one clock that is far ahead nor a jump back of all may change when the maintenance ends.
	scenario(t, "expiry", testtier.Seed(t), func(c *testCluster) {
		const length = 25 * time.Second
		c.formImpatient(4)
		m := c.arrange(false)[0]
		store, began := m.storeID(), time.Now()
		c.beginMaintenance(m, length)
		for _, other := range c.except(m) {
			_, err := other.node.Backend().BeginMaintenance(c.ctx(), api.NodeMaintenanceRequest{Node: string(c.leader(mainVolume).name), For: time.Hour})
			if !errors.Is(err, cluster.EAGAIN) {
				c.fail("%s answers %v to the maintenance of a second voter", other, err)
			}
		}
		checkNoRepair := c.expectNoRepair(store)
		c.leader(cluster.ClusterGroup).stepClock(clockStep)
		m.stop()
		c.observe(3 * time.Second)
		checkNoRepair()
		for _, other := range c.running() {
			if causes, _ := other.health().Details.Split(); !causes.Has(problem.Maintenance) || causes.Has(problem.NodeDown) || causes.Has(problem.DataDegraded) {
				c.fail("%s reports the causes %q", other, causes.Texts())
			}
		}
		c.stepAllClocks(-2 * clockStep)
		c.awaitProblemGone(problem.Maintenance)
		if lasted := time.Since(began); (lasted - length).Abs() > 3*time.Second {
			c.fail("the maintenance has lasted %v, want %v", lasted, length)
		}
		for _, x := range c.machines {
			x.clockOffset.Store(0)
		}
		c.await(func() string {
			if sets := c.setsOn(store); len(sets) > 0 {
				return fmt.Sprintf("the sets %v are not repaired", sets)
			}
			return ""
		})
	})
	// A second node fails, and may be put in maintenance too. The data that is left with one copy must get another.
	for _, name := range testtier.Slice(t, 1, []string{"second-failure", "second-maintenance"}) {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.formImpatient(5)
			m := c.pick(c.machines)
			store := m.storeID()
			c.beginMaintenance(m, time.Hour)
			m.stop()
			shared := func(other cluster.StoreID) bool {
				return slices.ContainsFunc(slices.Collect(maps.Values(c.setsOn(store))), func(set []cluster.StoreID) bool { return slices.Contains(set, other) })
			}
			second := c.running()[slices.IndexFunc(c.running(), func(x *machine) bool { return shared(x.storeID()) })]
			secondStore := second.storeID()
			if name == "second-maintenance" {
				_, err := second.node.Backend().BeginMaintenance(c.ctx(), api.NodeMaintenanceRequest{Node: string(second.name), For: time.Hour, Force: true})
				c.must(err)
			}
			second.powerOff()
			c.observe(0)
			c.await(func() string {
				if shared(secondStore) {
					return fmt.Sprintf("some of the sets %v have only one copy left", c.setsOn(store))
				}
				return ""
			})
			for _, x := range []*machine{m, second} {
				c.must(c.pick(c.running()).node.Backend().EndMaintenance(c.ctx(), string(x.name)))
			}
		})
	}
}

// TestMaintenanceLastResort loses the only front-end that is neither drained nor in maintenance. The
// node in maintenance is still running, so it must serve the addresses until the other returns.
func TestMaintenanceLastResort(t *testing.T) {
	for _, name := range testtier.Slice(t, 1, []string{"dead", "sick"}) {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.form(3)
			order := shuffled(c.rng, c.machines)
			drained, reserve, last := order[0], order[1], order[2]
			c.must(drained.node.Backend().Drain(c.ctx(), api.DrainRequest{Node: string(drained.name), Drain: true}))
			c.awaitHeldBy(reserve, last)
			c.beginMaintenance(reserve, time.Hour)
			if name == "dead" {
				last.powerOff()
			} else {
				last.breakData(syscall.EIO)
			}
			c.observe(watchFor)
			last.data.set(0)
			if last.node == nil {
				last.start()
			}
			c.awaitHeldBy(last)
			c.must(reserve.node.Backend().EndMaintenance(c.ctx(), string(reserve.name)))
			c.must(drained.node.Backend().Drain(c.ctx(), api.DrainRequest{Node: string(drained.name)}))
		})
	}
}

// awaitHeldBy waits until each floating address is on one of some nodes.
func (c *testCluster) awaitHeldBy(holders ...*machine) {
	c.await(func() string {
		for _, addr := range c.floating {
			if m := c.holder(addr); !slices.Contains(holders, m) {
				return fmt.Sprintf("address %s is on %v, want one of %v", addr, m, holders)
			}
		}
		return ""
	})
}

// awaitExit stops a node that has been asked to exit, as its process would.
func (m *machine) awaitExit(want maintenance.Exit) {
	select {
	case got := <-m.node.Exits():
		if got != want {
			m.c.fail("%s is asked for exit %d, want %d", m, got, want)
		}
	case <-time.After(5 * time.Second):
		m.c.fail("%s is not asked to exit", m)
	}
	m.stop()
}

// lockThrough takes a lock through a node's own address, and abandons its client. The function
// that it returns reports whether another client finds the lock held.
func (c *testCluster) lockThrough(m *machine) (isHeld func() bool) {
	holder := c.load.newMount(m.addr, m)
	holder.version = v42
	c.must(holder.connect(c.ctx()))
	defer holder.close()
	file, err := holder.nfs.CreateFile(c.ctx(), c.load.dir, "held", 0o666)
	c.must(err)
	first := client.Range{Type: proto.WriteLt, Length: 1}
	c.must(file.Lock(c.ctx(), "holder", first))
	return func() bool {
		nfs := c.load.connect()
		defer nfs.Abort()
		fh, err := nfs.Walk(c.ctx(), c.load.path+"/held")
		c.must(err)
		conflict, err := nfs.TestLock(c.ctx(), fh, "tester", first)
		c.must(err)
		return conflict != nil
	}
}

// TestPowerDown stops the cluster with a command that is killed at once, and powers it up later. One
// node is later than repair.after and health.fence_after. Its data must stay, and its clients keep their locks.
func TestPowerDown(t *testing.T) {
	const wait = 20 * time.Second
	for _, name := range testtier.Slice(t, 1, []string{"late", "dead"}) {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.volatile = true
			c.formImpatient(4)
			late := c.pick(c.machines)
			store := late.storeID()
			isHeld := c.lockThrough(late)
			checkNoRepair := c.expectNoRepair(store)

			c.note("power down")
			killed, kill := context.WithCancel(c.ctx())
			kill()
			outcome, err := c.pick(c.machines).node.Backend().PowerDown(killed, api.PowerDownRequest{Wait: wait})
			if err != nil || len(outcome.Stopped) != len(c.machines) {
				c.fail("the power-down ends with %+v, %v", outcome, err)
			}
			for _, m := range shuffled(c.rng, c.machines) {
				m.awaitExit(maintenance.PowerDown)
			}
			c.skipped.Add(int64(10 * time.Minute))
			for _, m := range c.load.clients {
				m.timeOut(time.Since(c.began)) // no node remembers their connections
			}

			early := shuffled(c.rng, c.except(late))
			early[0].start()
			c.run(wait) // this time without a quorum must not count
			early[1].start()
			early[2].start()
			c.observe(3 * time.Second)
			checkNoRepair()
			if !isHeld() {
				c.fail("a client of %s has lost its lock", late)
			}
			if name == "late" {
				late.start()
				began := time.Now()
				c.awaitProblemGone(problem.PoweredDown)
				if time.Since(began) > 4*time.Second {
					c.fail("the power-down has ended only %v after the last node's start", time.Since(began))
				}
				checkNoRepair()
				return
			}
			c.await(func() string {
				if sets := c.setsOn(store); len(sets) > 0 || isHeld() {
					return fmt.Sprintf("the sets %v are not repaired, or the lock is not released", sets)
				}
				return ""
			})
		})
	}
}
