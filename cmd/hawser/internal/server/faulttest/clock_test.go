package faulttest

import (
	"errors"
	"net/netip"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// clockStep exceeds every period for which the cluster keeps something.
const clockStep = 60 * 24 * time.Hour

// stepClock makes the machine's time of day jump. See node.Host.TimeOfDay for what follows it.
func (m *machine) stepClock(d time.Duration) {
	if d != 0 {
		m.c.note("the clock of %s jumps by %v", m, d)
		m.clockOffset.Add(int64(d))
	}
}

func (c *testCluster) stepAllClocks(d time.Duration) {
	for _, m := range c.machines {
		m.stepClock(d)
	}
}

// checkClocks checks that every node names exactly the clocks that are wrong.
func (c *testCluster) checkClocks() {
	c.t.Helper()
	if c.unobserved {
		return
	}
	for _, reporter := range c.running() {
		problems := reporter.node.Member().Status().Details
		for _, m := range c.running() {
			named := slices.ContainsFunc(problems, func(p problem.Problem) bool { return p.Kind == problem.ClockOffset && p.Subject == string(m.name) })
			if offset := time.Duration(m.clockOffset.Load()); named != (offset != 0) {
				c.fail("the clock of %s is off by %v, and %s reports %q", m, offset, reporter, problems.Texts())
			}
		}
	}
}

// TestWrongClock sets the clock of one node ahead or back, also across its restart. Whatever was to
// be kept for a day, by a promise from before or during the fault, must remain, and health must name the clock.
func TestWrongClock(t *testing.T) {
	for _, fault := range []struct {
		name    string
		step    time.Duration
		restart bool
	}{{"ahead", clockStep, false}, {"behind", -clockStep, false}, {"restart-ahead", clockStep, true}, {"restart-behind", -clockStep, true}} {
		onEachRole(t, fault.name, func(c *testCluster, m *machine) {
			before := c.promise(m, "before")
			m.stepClock(fault.step)
			if fault.restart {
				m.powerOff()
				m.start()
			}
			c.observe(0)
			c.outlastWrongClocks(before, m)
		})
	}
}

// TestAllClocksJump is TestWrongClock for the clocks of all nodes at once.
func TestAllClocksJump(t *testing.T) {
	for name, step := range map[string]time.Duration{"ahead": clockStep, "behind": -clockStep} {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.form(3)
			m := c.pick(c.machines)
			before := c.promise(m, "before")
			c.stepAllClocks(step)
			c.observe(0)
			c.awaitClockProblem(problem.ClockJump)
			c.outlastWrongClocks(before, m)
		})
	}
}

// outlastWrongClocks checks an earlier promise and a new one of m, before and after the clocks are corrected.
func (c *testCluster) outlastWrongClocks(before promise, m *machine) {
	during := c.promise(m, "during")
	c.checkKept(before, during)
	c.heal()
	c.checkKept(before, during)
}

// TestLongOutage starts all nodes with their clocks two months later. Nothing may be deleted, and
// health must say so, until the administrator confirms the time on one node. Then everything is due.
func TestLongOutage(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		p := c.promise(c.pick(c.machines), "before")
		c.cutPower(c.machines...)
		c.skipped.Add(int64(clockStep))
		for _, m := range c.machines {
			m.start()
		}
		c.observe(0)
		c.checkKept(p)
		c.awaitClockProblem(problem.DeletionsHeld)
		c.skipped.Add(int64(time.Hour)) // a purge rule pauses for some minutes after a failover
		c.must(c.pick(c.machines).node.Backend().ConfirmTime(c.ctx()))
		c.awaitWell()
		c.await(func() string {
			c.runPurgeRule(p)
			if len(c.deleted(p)) < 3 {
				return "the time is confirmed, but not everything that is due is deleted"
			}
			return ""
		})
	})
}

// TestLongOutageDuringGrace lowers the snapshot schedule, and starts all nodes with their clocks beyond
// the grace period. The snapshots that the old schedule kept must remain until the time is confirmed.
func TestLongOutageDuringGrace(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		m := c.pick(c.machines)
		schedule := func(keep uint16) {
			c.must(errOf(m.node.Backend().ScheduleSnapshots(c.ctx(), api.ScheduleRequest{Volume: "main", Hourly: &keep})))
		}
		expect := func(want int, when string) {
			c.run(15 * time.Second) // longer than the interval of the job
			list, err := m.node.Backend().Snapshots(c.ctx(), "main")
			c.must(err)
			if got := list[0].Snapshots; len(got) != want {
				c.fail("%s, the snapshots are %+v, want %d", when, got, want)
			}
		}
		schedule(3)
		c.skipped.Add(int64(time.Hour))
		expect(1, "at first")
		c.must(m.node.Backend().ConfirmTime(c.ctx()))
		expect(2, "an hour later")

		schedule(1)
		c.cutPower(c.machines...)
		c.skipped.Add(int64(clockStep))
		for _, m := range c.machines {
			m.start()
		}
		expect(2, "while the time is not confirmed")
		c.must(m.node.Backend().ConfirmTime(c.ctx()))
		expect(1, "once the time is confirmed")
	})
}

// awaitClockProblem waits until every node reports a kind of problem.
func (c *testCluster) awaitClockProblem(kind problem.Kind) {
	c.await(func() string {
		for _, m := range c.running() {
			if !m.node.Member().Status().Details.Has(kind) {
				return string(m.name) + " does not report " + string(kind)
			}
		}
		return ""
	})
}

// A promise names three things that the cluster is to keep for a day or more: a removed tree, a
// deleted volume, and a file below a purge rule.
type promise string

func (p promise) removed() string { return string(p) + "-removed" }
func (p promise) scratch() string { return string(p) + "-scratch" }

// promise makes the promises through a node, whose clock therefore stamps them.
func (c *testCluster) promise(m *machine, p promise) promise {
	c.note("%s promises to keep %q", m, p)
	nfs, err := client.Dial(c.ctx(), netip.AddrPortFrom(m.addr, nfsPort).String(), client.Options{Slots: 2, Dial: c.clients.Dial})
	c.must(err)
	defer nfs.Abort()
	for _, name := range []string{p.removed(), p.scratch()} {
		file, err := nfs.CreateFile(c.ctx(), c.load.mkdir(nfs, c.load.dir, name), "file", 0o666)
		c.must(err)
		c.must(file.Close(c.ctx()))
	}
	admin := m.node.Backend()
	_, err = admin.RemoveTree(c.ctx(), api.RemoveTreeRequest{FilePath: api.NewFilePath(path.Join(c.load.path, p.removed()))})
	c.must(err)
	_, err = admin.CreateVolume(c.ctx(), api.Volume{Name: string(p)})
	c.must(err)
	_, err = admin.DeleteVolume(c.ctx(), api.VolumeRequest{Volume: string(p)})
	c.must(err)
	c.runPurgeRule(p)
	return p
}

// runPurgeRule sets the purge rule of a promise, which makes it run.
func (c *testCluster) runPurgeRule(p promise) {
	rule := api.LifecycleRule{
		Path: path.Join(c.load.path, p.scratch()), Confirmed: true,
		Rule: lifecycle.Rule{Match: "*", PurgeAfter: clockStep / 2},
	}
	c.retry("lifecycle set", func() error {
		_, err := c.leader(mainVolume).node.Backend().SetLifecycleRule(c.ctx(), rule)
		return err
	})
	c.run(2 * time.Second)
}

// checkKept gives the jobs time to delete, and fails if they do.
func (c *testCluster) checkKept(promises ...promise) {
	c.t.Helper()
	for _, p := range promises {
		c.runPurgeRule(p)
	}
	c.run(10 * time.Second) // the interval of the job that frees removed trees
	for _, p := range promises {
		if lost := c.deleted(p); len(lost) > 0 {
			c.fail("the promise %q is broken: these were deleted early: %q", p, lost)
		}
	}
}

// deleted returns the things of a promise that are gone.
func (c *testCluster) deleted(p promise) (list []string) {
	m := c.leader(mainVolume)
	removals, err := m.node.Backend().Removals(c.ctx(), path.Join(c.load.path, p.removed()))
	c.must(err)
	if len(removals) == 0 || removals[0].Freeing {
		list = append(list, "the removed tree")
	}
	r, err := m.node.Member().RegistryAt(c.ctx())
	c.must(err)
	if !slices.ContainsFunc(r.Volumes(), func(v registry.Volume) bool { return v.Name == string(p) && v.State == registry.VolumeDeleted }) {
		list = append(list, "the deleted volume")
	}
	_, _, err = backend.Lookup(c.ctx(), m.node.Member(), path.Join(c.load.path, p.scratch(), "file"))
	if errors.Is(err, cluster.ENOENT) {
		return append(list, "the file below the purge rule")
	}
	c.must(err)
	return list
}
