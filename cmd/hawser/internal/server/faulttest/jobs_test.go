package faulttest

import (
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// hurryJobs makes repair, packing and garbage collection of new machines act within seconds. With
// the default settings, they wait for longer than a scenario lasts. Repair copies slowly, so that
// clients, faults and the collector meet its moves.
func (c *testCluster) hurryJobs() {
	const pause = 100 * time.Millisecond
	c.collect = collect.Pace{Garbage: 5 * pause, Orphans: pause, Rest: pause, Soon: pause}
	c.tune = func(cfg *conf.Config) {
		cfg.Repair.After, cfg.Repair.Rate = 2*time.Second, 1<<20
		cfg.Store.FreeDelay, cfg.Pack.After, cfg.Pack.Every = 2*time.Second, 4*time.Second, 2*time.Second
	}
}

// TestBusyJobs has the background jobs work on the clients' data while nodes come and go. Every
// blob must have its copies after each episode, and in the end the garbage must be gone.
func TestBusyJobs(t *testing.T) {
	type episode struct {
		name string
		play func(*testCluster, *machine)
	}
	for _, e := range testtier.Slice(t, 1, []episode{
		{"away", func(c *testCluster, m *machine) {
			c.isolate(m, memnet.Drop)
			c.run(8 * time.Second)
		}},
		{"replace", func(c *testCluster, m *machine) {
			c.join(c.newMachine())
			c.drainAndRemove(m)
		}},
		{"interrupt", func(c *testCluster, m *machine) {
			m.powerOff()
			c.run(6 * time.Second)
			m.start()
			c.runUpTo(4 * time.Second)
			c.leader(mainVolume).kill() // it runs the jobs
			c.runUpTo(4 * time.Second)
		}},
	}) {
		scenario(t, e.name, testtier.Seed(t), func(c *testCluster) {
			c.hurryJobs()
			c.form(3)
			for range 2 {
				c.run(3 * time.Second)
				e.play(c, c.pick(c.machines))
				c.heal()
				c.checkStored()
			}
			c.awaitCollected()
		})
	}
}

// awaitCollected stops the clients until the stores have no copy that the files do not need.
func (c *testCluster) awaitCollected() {
	c.load.awaitDuties()
	c.load.stop()
	c.await(func() string {
		time.Sleep(2 * time.Second)
		if s := c.checkStored(); s.Unused+s.Misplaced > 0 {
			return fmt.Sprintf("%d unused and %d misplaced copies remain", s.Unused, s.Misplaced)
		}
		return ""
	})
	c.load.clients = nil
	c.load.start()
}
