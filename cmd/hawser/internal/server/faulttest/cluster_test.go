package faulttest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// mainVolume is the group of the volume that the clients use.
const mainVolume cluster.GroupID = 1

// patience is how long a cluster without faults may take for any step, in virtual time.
const patience = 3 * time.Minute

// tick is the unit of the LAN's latencies. Faults happen on ticks too, while messages are in flight.
const tick = 250 * time.Microsecond

// clientAddr is the address of the machine on which all clients run.
var clientAddr = netip.MustParseAddr("10.0.0.200")

// A testCluster is the nodes and clients of one scenario.
type testCluster struct {
	recovered atomic.Int64 // clients that have started before this time, in Unix nanoseconds, may meet a recovery
	notices   sync.Map     // by server address, the last recovery of which its NFSv3 clients were told
	muteHosts atomic.Bool  // no NFSv3 client can be told

	t       *testing.T
	dir     string
	rng     *rand.Rand
	lan     *memnet.LAN
	log     *slog.Logger
	logText *logBuffer // behind log
	began   time.Time
	options options
	skipped atomic.Int64 // nanoseconds by which the true time of day is ahead of the bubble's
	// unobserved is set while a fault is in place under which the product fails observe.
	unobserved bool
	// volatile makes the disks of new machines lose unsynced data in a power cut.
	volatile  bool
	tune      func(*conf.Config) // changes the configuration of new machines; may be nil
	storeSize *uint64            // limits each new disk, unless it is nil
	collect   collect.Pace       // of the garbage collectors of new processes
	level     cluster.Level      // of a new cluster, until it is upgraded; 0 is the newest
	audit     logAudit
	bucket    *bucket // behind every remote; may be nil

	pool       string                  // serves the clients' volume
	machines   []*machine              // the members, running or not
	built      []*machine              // all machines, also those that are not members
	floating   []netip.Addr            // of pool
	addresses  map[string][]netip.Addr // of each pool
	voters     [][]cluster.NodeID      // of each group, when all groups last had their voters
	clients    *memnet.Host
	intruder   *memnet.Host // may be nil
	load       *workload
	background sync.WaitGroup // crashed nodes that are shutting down
}

// note records a step of the scenario, in the test's output and among the nodes' logs. It makes the
// clients race, so call it just before a fault begins or ends.
func (c *testCluster) note(format string, args ...any) {
	c.t.Helper()
	if c.load != nil {
		c.load.race.beginBurst()
	}
	text := fmt.Sprintf(format, args...)
	c.t.Logf("%7.2fs %s", time.Since(c.began).Seconds(), text)
	c.log.Info("SCENARIO: " + text)
}

// fail reports a violated check and ends the scenario.
func (c *testCluster) fail(format string, args ...any) {
	c.t.Helper()
	c.note("FAILED: "+format, args...)
	if cause := c.audit.violated(); cause != nil && cause.Error() != fmt.Sprintf(format, args...) {
		c.note("FAILED: before that, %v", cause)
	}
	for _, m := range c.running() {
		r := m.health()
		c.t.Logf("%s is %s, sees the leaders %v, and reports %q", m, r.Status, m.leaders(), slices.Concat(r.Critical, r.Problems))
	}
	if c.load != nil {
		for _, m := range c.load.clients {
			if m.progress().waiting() > maxStall {
				c.t.Logf("%s waits %s", m, m.connection())
			}
		}
	}
	_ = pprof.Lookup("goroutine").WriteTo(c.logText, 1) // a logBuffer never fails
	c.t.FailNow()
}

func (c *testCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.fail("%v", err)
	}
}

// ctx returns the context of one step.
func (c *testCluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	c.t.Cleanup(cancel)
	return ctx
}

// await waits until pending returns "", and fails with its last result if that takes too long.
func (c *testCluster) await(pending func() string) {
	c.t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(250 * time.Millisecond) {
		c.must(c.audit.violated())
		what := pending()
		if what == "" {
			return
		}
		if time.Now().After(end) {
			c.fail("after %v, %s", patience, what)
		}
	}
}

// found creates a cluster. The seed chooses the founder, which leads every group.
func (c *testCluster) found(nodes int) *machine {
	for range nodes {
		m := c.newMachine()
		c.machines = append(c.machines, m)
		m.start()
	}
	return c.initialize()
}

// initialize makes the machines a cluster, whose first volume is in c.pool.
func (c *testCluster) initialize() *machine {
	founder := c.pick(c.servers())
	c.note("the options are %+v", c.options)
	c.must(founder.node.Backend().Init(c.ctx(), api.InitRequest{Name: "test", Secure: c.options.secure}))
	if c.options.secure {
		c.exportAll(founder)
	}
	for _, m := range c.except(founder) {
		c.must(m.joinThrough(founder))
	}
	c.awaitWell()
	return founder
}

// form creates a cluster with a floating address on each node, and starts the clients.
func (c *testCluster) form(nodes int) {
	c.serve(c.found(nodes))
}

// serve adds a floating address for each member, and starts the clients of c.pool.
func (c *testCluster) serve(founder *machine) {
	c.addresses = map[string][]netip.Addr{}
	for i, m := range c.machines {
		addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(101 + i)})
		c.must(founder.node.Backend().AddAddress(c.ctx(), api.AddressRequest{Address: addr.String() + "/24", Pool: m.pool()}))
		c.addresses[m.pool()] = append(c.addresses[m.pool()], addr)
	}
	c.floating = c.addresses[c.pool]
	c.spreadAddresses()
	c.clients = c.lan.Boot(clientAddr)
	c.load = startWorkload(c)
	if c.options.logLimit {
		c.fillLog()
	}
	c.run(sharedWithin + 100*time.Millisecond) // the first fault must not meet new connections
	for _, m := range c.machines {
		time.Sleep(time.Until(m.started.Add(relearnedWithin)))
	}
}

// spreadAddresses moves the floating addresses to the members in turn.
func (c *testCluster) spreadAddresses() {
	for i, addr := range c.floating {
		members := c.servers()
		m := members[i%len(members)]
		c.await(func() string {
			if c.holder(addr) == m {
				return ""
			}
			err := m.node.Backend().MoveAddress(c.ctx(), api.AddressRequest{Address: addr.String(), Node: string(m.name)})
			return fmt.Sprintf("address %s has not moved to %s: %v", addr, m, err)
		})
	}
}

// run lets the cluster work for about d, so that the next step hits it at a random moment.
func (c *testCluster) run(d time.Duration) {
	time.Sleep(d + time.Duration(c.rng.IntN(2000))*tick)
}

// runUpTo lets the cluster work for a random time.
func (c *testCluster) runUpTo(d time.Duration) {
	time.Sleep(time.Duration(c.rng.Int64N(int64(d/tick))) * tick)
}

// retry repeats an administrator's command until it succeeds.
func (c *testCluster) retry(command string, try func() error) {
	c.t.Helper()
	c.await(func() string {
		if err := try(); err != nil {
			return fmt.Sprintf("%s fails: %v", command, err)
		}
		return ""
	})
}

// awaitWell waits until every node reports no problem, and every group has its voters.
func (c *testCluster) awaitWell() {
	c.t.Helper()
	began := time.Now()
	c.await(func() string {
		for _, m := range c.machines {
			if r := m.health(); r.Status != problem.OK {
				c.failIfCopiesLost(r, began)
				return fmt.Sprintf("%s is not well: %q", m, slices.Concat(r.Critical, r.Problems))
			}
			if stores := m.node.Member().Status().Stores; len(stores) < len(withRole("data", c.machines)) {
				return fmt.Sprintf("%s knows only %d stores", m, len(stores))
			}
		}
		return c.missingVoters()
	})
}

// awaitVoters waits until every group has its voters.
func (c *testCluster) awaitVoters() {
	c.t.Helper()
	c.await(c.missingVoters)
}

// missingVoters describes a group that, as some node sees it, lacks the 1, 3 or 5 able
// voters that the members allow. If there is none, it records the voters and returns "".
func (c *testCluster) missingVoters() string {
	for _, m := range c.running() {
		groups := m.node.Member().Status().Groups
		dataOnly := slices.Equal(m.conf.Node.Roles, []string{"data"})
		serves := m.pool() == c.pool && !dataOnly
		if serves && len(groups) < 2 {
			return fmt.Sprintf("%s runs only %d groups", m, len(groups))
		}
		if serves {
			c.voters = nil
		}
		for _, g := range groups {
			members := c.inPool(m.pool())
			if g.ID == cluster.ClusterGroup {
				members = c.machines
			}
			want := min((len(members)-1)|1, 5)
			able := slices.DeleteFunc(voters(g), func(id cluster.NodeID) bool {
				return !slices.ContainsFunc(members, func(x *machine) bool { return x.name == id })
			})
			catchingUp := slices.ContainsFunc(g.Members, func(x member.MemberStatus) bool { return x.CatchingUp != "" })
			if len(voters(g)) != want || len(able) != want || catchingUp {
				return fmt.Sprintf("%s sees the members %+v in group %d, want %d voters", m, g.Members, g.ID, want)
			}
			if serves {
				c.voters = append(c.voters, able)
			}
		}
	}
	return ""
}

func voters(g member.GroupStatus) (all []cluster.NodeID) {
	for _, m := range g.Members {
		if m.Voter {
			all = append(all, m.Node)
		}
	}
	return all
}

func (m *machine) health() health.Report { return health.Assess(m.node.Backend().LocalStatus()) }

func (m *machine) leaders() string {
	var all []string
	for _, g := range m.node.Member().Status().Groups {
		all = append(all, fmt.Sprintf("%d:%s", g.ID, g.Leader))
	}
	return strings.Join(all, " ")
}

// leader waits until a group has a leader, and returns it.
func (c *testCluster) leader(id cluster.GroupID) (leader *machine) {
	c.await(func() string {
		for _, m := range c.running() {
			if r, err := m.node.Member().Replica(id); err == nil && r.Group.IsLeader() {
				leader = m
				return ""
			}
		}
		return fmt.Sprintf("group %d has no leader", id)
	})
	return leader
}

// arrange returns the members with the leader of group 0 first. If apart is set, it
// gives the volume another leader, which comes second.
func (c *testCluster) arrange(apart bool) []*machine {
	order := []*machine{c.leader(cluster.ClusterGroup)}
	if apart {
		c.separateLeaders()
		order = append(order, c.leader(mainVolume))
	} else if m := c.leader(mainVolume); m != order[0] {
		c.fail("the volume is led by %s, not by the founder", m)
	}
	order = append(order, c.except(order...)...)
	c.note("the nodes from a on are %v", order)
	return order
}

// separateLeaders gives the volume another leader than group 0.
func (c *testCluster) separateLeaders() {
	c.await(func() string {
		m := c.leader(mainVolume)
		if m != c.leader(cluster.ClusterGroup) {
			return ""
		}
		v, err := m.node.Member().Volume(mainVolume)
		c.must(err)
		return fmt.Sprintf("%s still leads both groups: %v", m, v.Group.TransferLeadership(c.ctx()))
	})
	c.run(time.Second)
}

// holder returns the member that answers at an address, or nil.
func (c *testCluster) holder(addr netip.Addr) *machine {
	owner, _ := c.lan.Owner(addr)
	if i := slices.IndexFunc(c.machines, func(m *machine) bool { return m.addr == owner }); i >= 0 {
		return c.machines[i]
	}
	return nil
}

// running returns the members whose process exists and is not frozen.
func (c *testCluster) running() []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.node == nil || m.frozen() })
}

// servers returns the members that can serve the clients' volume.
func (c *testCluster) servers() []*machine { return withRole("nfs", c.inPool(c.pool)) }

func withRole(role string, among []*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(among), func(m *machine) bool { return !slices.Contains(m.conf.Node.Roles, role) })
}

func (c *testCluster) failedStores() []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.store.err() != syscall.EIO })
}

func (c *testCluster) except(these ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return slices.Contains(these, m) })
}

func (c *testCluster) pick(among []*machine) *machine { return among[c.rng.IntN(len(among))] }

// heal ends every fault, and waits until the cluster is well and every client works.
func (c *testCluster) heal() {
	c.note("heal")
	c.repairLinks()
	for _, m := range c.machines {
		m.thaw()
	}
	c.endDegradations()
	failed := c.failedStores()
	for _, m := range c.except(failed...) {
		m.store.set(0)
	}
	for _, m := range c.machines {
		m.data.set(0)
		if m.node == nil {
			m.start()
		}
	}
	for _, m := range failed {
		m.replaceStore()
	}
	c.awaitWell()
	c.load.awaitProgress()
}

// finish makes the checks that need a cluster without faults.
func (c *testCluster) finish() {
	c.heal()
	c.load.awaitDuties()
	c.load.stop()
	c.awaitRedundancy()
	c.checkStored() // first, because a read repairs the copies that it misses
	c.load.readBack()
	c.must(c.load.history.check())
	c.must(c.audit.violated())
}

// close ends all goroutines, as a bubble requires.
func (c *testCluster) close() {
	if c.load != nil {
		c.load.stop()
	}
	for _, m := range c.built {
		m.logHang.release()
		m.unwatchSyncs()
		if m.node != nil {
			m.host.Kill()
			m.freezer.release()
			m.releaseDisks()
			c.background.Go(func() { _ = m.node.Close() }) // it cannot reach its peers
		}
	}
	c.background.Wait()
	time.Sleep(time.Minute) // lets the last timers expire
}
