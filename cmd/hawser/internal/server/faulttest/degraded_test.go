package faulttest

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/powerloss"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A degradation is a fault under which a node keeps running, and answers small requests.
type degradation struct {
	name  string
	begin func(*machine)
	// observedWithOthers keeps the checks of observe and stopIfSafe in the random combinations.
	// Otherwise they are left out there until heal. The checks of heal and finish always apply.
	observedWithOthers bool
	// needsHealth means that the fault may lose acknowledged data together with any other.
	needsHealth bool
}

var degradations = []degradation{
	{name: "hung-data", begin: (*machine).hangData},
	{name: "hung-store", begin: (*machine).hangStore},
	{name: "hung-reads", begin: (*machine).hangReads},
	{name: "large-from", begin: func(m *machine) { m.c.setLinksFrom(m, memnet.LoseLarge) }},
	{name: "large-to", begin: func(m *machine) { m.c.setLinksTo(m, memnet.LoseLarge) }},
	{name: "large-both", begin: func(m *machine) { m.c.isolate(m, memnet.LoseLarge) }},
	{name: "slow-node", begin: func(m *machine) { m.c.isolate(m, memnet.Slow) }},
	{name: "slow-all", begin: func(m *machine) { m.c.slowAllLinks() }},
	{name: "no-clients", observedWithOthers: true, begin: func(m *machine) { m.setClientLink(memnet.Lose) }},
	{name: "filtered-port", begin: (*machine).filterPort},
	{name: "taken-address", begin: (*machine).loseAddress},
	{name: "clock-ahead", begin: func(m *machine) { m.stepClock(clockStep) }},
	{name: "clock-behind", begin: func(m *machine) { m.stepClock(-clockStep) }},
	{name: "erring-store", begin: (*machine).errForAWhile, needsHealth: true},
	{name: "erring-data", begin: (*machine).errDataForAWhile, observedWithOthers: true},
	{name: "erring-all", begin: (*machine).errEverywhereForAWhile, needsHealth: true},
	{name: "bad-range-store", begin: (*machine).spoilStore, needsHealth: true},
	{name: "bad-range-data", begin: (*machine).spoilReplica, needsHealth: true},
	{name: "blocked-log", begin: (*machine).blockLog, observedWithOthers: true},
	{name: "old-store", begin: func(m *machine) { m.revert(storeOnly) }, needsHealth: true},
	{name: "old-data", begin: func(m *machine) { m.revert(dataOnly) }, needsHealth: true},
	{name: "old-disks", begin: func(m *machine) { m.revert(storeOnly | dataOnly) }, needsHealth: true},
}

// TestDegraded puts one node in each state of the table.
func TestDegraded(t *testing.T) {
	for _, d := range testtier.Slice(t, 4, degradations) {
		onEachRole(t, d.name, func(c *testCluster, m *machine) {
			d.begin(m)
			c.observe(watchFor)
			c.stopIfSafe()
		})
	}
}

// degradeAtRandom begins one of the degradations that need a healthy cluster, or one of the others.
func (c *testCluster) degradeAtRandom(m *machine, healthy bool) {
	for _, d := range shuffled(c.rng, degradations) {
		if d.needsHealth == healthy {
			c.unobserved = c.unobserved || !d.observedWithOthers
			d.begin(m)
			return
		}
	}
}

// endDegradations ends those that repairLinks does not. The product may not have reset the
// connections that they left silent, so the clients' own timeout does.
func (c *testCluster) endDegradations() {
	c.endAddressFaults()
	for _, m := range c.machines {
		m.logHang.release()
		m.releaseDisks()
		m.setSpeed(memnet.Speed{})
		m.setClientLink(memnet.Working)
		m.stepClock(-time.Duration(m.clockOffset.Load()))
	}
	if c.unobserved {
		for _, client := range c.load.clients {
			client.timeOut(time.Since(c.began))
		}
	}
	c.unobserved = false
}

// hangData blocks the writes of the Raft logs and the test write. Those of the state machines
// continue, as they do for a while in the page cache.
func (m *machine) hangData() {
	m.c.note("node.data of %s hangs", m)
	m.data.hang.engage()
}

// hangStore blocks the reads of blobs and the syncs that commit them.
func (m *machine) hangStore() {
	m.c.note("store of %s hangs", m)
	m.store.onlyReads.Store(false)
	m.store.hang.engage()
}

func (m *machine) hangReads() {
	m.c.note("reads of the store of %s hang", m)
	m.store.onlyReads.Store(true)
	m.store.hang.engage()
}

// releaseDisks lets hung disks continue. That must precede the end of a process, which waits for
// them under a mutex and would so stop virtual time.
func (m *machine) releaseDisks() {
	m.data.hang.release()
	m.store.hang.release()
	m.speedUpDisks()
}

func (c *testCluster) slowAllLinks() {
	for _, m := range c.machines {
		c.setLinksFrom(m, memnet.Slow)
	}
}

// setClientLink breaks or repairs the link between a node and all clients.
func (m *machine) setClientLink(f memnet.Fault) {
	if m.c.lan.Link(clientAddr, m.addr) != f {
		m.c.note("link between %s and the clients: %s", m, f)
		m.c.lan.SetLink(clientAddr, m.addr, f)
		m.c.lan.SetLink(m.addr, clientAddr, f)
	}
}

func (m *machine) reachesClients() bool {
	return m.c.lan.Link(m.addr, clientAddr) == memnet.Working && !m.c.lan.Filters(clientAddr, netip.AddrPortFrom(m.addr, nfsPort))
}

// A diskSet is some of a machine's two disks.
type diskSet int

const (
	storeOnly diskSet = 1 << iota
	dataOnly
)

// revert restarts a machine from a snapshot of its disks.
func (m *machine) revert(disks diskSet) {
	m.takeBack(disks)
	m.start()
}

// takeBack takes a snapshot of a running machine's disks, and returns to it some seconds later.
//
// Raft is safe only if no voter that has forgotten entries helps to elect a leader that lacks
// them. So the machine stays off until the others have all that it acknowledged.
func (m *machine) takeBack(disks diskSet) {
	c := m.c
	data := m.snapshotData()
	store, err := m.store.afterCrash(m.conf.Node.Disks[0], false)
	c.must(err)
	c.run(2 * time.Second)
	c.runUpTo(12 * time.Second) // the others may compact their logs
	m.powerOff()
	c.run(serveWithin)
	if disks&storeOnly != 0 {
		c.note("the store of %s returns to the snapshot", m)
		m.store = store
	}
	if disks&dataOnly != 0 {
		m.revertData(data)
	}
	c.must(os.RemoveAll(data))
	m.reverted |= disks
}

// snapshotData copies node.data of a running machine, and returns the directory of the copy.
func (m *machine) snapshotData() string {
	m.c.note("take a snapshot of %s", m)
	synctest.Wait() // nothing writes to the disks while they are copied
	dir := filepath.Join(m.c.dir, string(m.name), fmt.Sprint("snapshot", m.dirs))
	m.c.must(powerloss.Copy(m.conf.Node.Data, dir))
	return dir
}

// revertData returns node.data of a stopped machine to a snapshot.
func (m *machine) revertData(snapshot string) {
	m.c.note("node.data of %s returns to the snapshot", m)
	m.wipeData()
	m.c.must(powerloss.Copy(snapshot, m.conf.Node.Data))
	m.reverted |= dataOnly
}
