package faulttest

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/memverbs"
	"github.com/hawserfs/hawser/internal/testutil/powerloss"
	"github.com/hawserfs/hawser/internal/testutil/statetest"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd"
)

const (
	peerPort = 7420
	nfsPort  = 2049
)

// A machine runs one node. Only the scenario's goroutine uses it.
type machine struct {
	c    *testCluster
	name cluster.NodeID
	addr netip.Addr
	conf conf.Config

	node    *node.Node // nil while it does not run
	host    *memnet.Host
	rdma    memverbs.Fabric // used only with listen.rdma
	store   *storeDisk
	data    *diskFault      // of node.data; it ends with the process
	synced  *powerloss.Disk // knows what is durable in node.data; nil unless the cluster is volatile
	durable durablePoint
	freezer *freezer
	output  *logging.Log // of all its processes
	logHang freezer      // of the reader of output
	crashed *atomic.Bool // cuts the latest process off from the bucket
	started time.Time
	dirs    int // data directories used so far

	states *statetest.BadDisk // passes on the I/O of the state machines

	speed       machineSpeed
	clockOffset atomic.Int64 // of its time of day, in nanoseconds; the node reads it
	reverted    diskSet      // the disks that have gone back in time
}

func (m *machine) String() string { return string(m.name) }

func (m *machine) peerAddr() string { return netip.AddrPortFrom(m.addr, peerPort).String() }

// newMachine returns a machine with empty disks, which has not been started.
func (c *testCluster) newMachine() *machine {
	number := len(c.built) + 1
	m := &machine{c: c, name: cluster.NodeID(fmt.Sprint("n", number)), addr: netip.AddrFrom4([4]byte{10, 0, 0, byte(number)})}
	c.built = append(c.built, m)
	cfg := nodetest.Small(string(m.name))
	cfg.Node.Disks = []string{filepath.Join(c.dir, string(m.name), "disk")}
	cfg.Listen.Peer, cfg.Listen.Advertise, cfg.Listen.NFS = m.peerAddr(), m.peerAddr(), []string{fmt.Sprint("0.0.0.0:", nfsPort)}
	cfg.NFS.Delegations = "write"
	c.options.apply(&cfg)
	if c.tune != nil {
		c.tune(&cfg)
	}
	m.conf, m.states, m.output = cfg, statetest.NewBadDisk(), m.newLog()
	m.wipeData()
	m.wipeStore()
	return m
}

// wipeStore gives a stopped machine an empty disk for its store.
func (m *machine) wipeStore() {
	m.store = newStoreDisk(m.c.volatile)
	m.store.limit.Store(m.c.storeSize)
	for _, dir := range m.conf.Node.Disks {
		m.c.must(m.store.mkdirDurably(dir))
		m.c.must(os.MkdirAll(dir, 0o700)) // the scrub keeps its position in the real directory
	}
}

// wipeData gives a stopped machine an empty node.data.
func (m *machine) wipeData() {
	m.dirs++
	m.conf.Node.Data = filepath.Join(m.c.dir, string(m.name), fmt.Sprint("data", m.dirs))
	m.c.must(os.MkdirAll(m.conf.Node.Data, 0o700))
}

func (m *machine) start() {
	m.c.note("start %s", m)
	m.host = m.c.lan.Boot(m.addr)
	m.data, m.freezer = &diskFault{}, &freezer{}
	m.watchSyncs()
	host := node.Host{Network: m.host, Device: device{m.host}, Stores: m.store, WriteFault: m.data.write, Verbs: &m.rdma}
	host.ProbeClient = func(context.Context, netip.AddrPort, netip.Addr) (bool, error) { return true, nil }
	host.States, host.HardDisks = m.states, m.c.options.homes
	host.Machine = &m.speed
	m.host.SetSpeed(m.speed.get())
	host.ClientSide = m.newClientSide()
	host.NotifyClient = func(ctx context.Context, server, client netip.Addr, recovery uint64) error {
		if vanishedHosts.Contains(client) {
			wait.Sleep(ctx, nfsd.VanishedHostDelay)
			return os.ErrDeadlineExceeded
		}
		if m.c.muteHosts.Load() {
			return os.ErrDeadlineExceeded
		}
		m.c.notices.Store(server, recovery)
		return nil
	}
	host.TimeOfDay = func() cluster.Time {
		return cluster.Time(time.Now().UnixNano() + m.c.skipped.Load() + m.clockOffset.Load())
	}
	if m.crashed = new(atomic.Bool); m.c.bucket != nil {
		host.Remotes = m.c.bucket.connector(m.crashed)
	}
	freezer, reverted, crashed := m.freezer, m.reverted, m.crashed
	hook := func(message string) {
		if !crashed.Load() {
			m.checkLossMessage(message, reverted)
		}
		freezer.stopAtTimeout(message)
	}
	log := slog.New(hookedHandler{m.output.Handler(), freezer.engaged, hook}).With("on", m.name)
	host.OnApply, host.Collect = m.c.audit.observer(m.name, m.crashed), m.c.collect
	host.InitialLevel = m.c.level
	checkDurable := m.expectDurable()
	n, err := node.Start(m.conf, "test", nil, log, node.WithHost(host), node.WithLogOutput(m.output))
	m.c.must(err)
	m.node, m.started = n, time.Now()
	checkDurable()
}

// stop stops the node gracefully.
func (m *machine) stop() {
	m.c.note("stop %s", m)
	m.releaseDisks()
	if err := m.node.Close(); err != nil {
		m.c.note("%s stopped with an error: %v", m, err)
	}
	m.afterStop()
}

// afterStop ends the process of a node that is closed.
func (m *machine) afterStop() {
	m.host.Kill()
	m.unwatchSyncs()
	m.node = nil
	if m.c.load != nil {
		m.c.load.timeOutUnshared(m)
	}
}

// kill ends the node's process. Its ports refuse connections from now on.
func (m *machine) kill() {
	m.c.note("kill %s", m)
	m.crash(false)
}

// powerOff ends the machine silently. If the cluster is volatile, its disks lose unsynced data.
func (m *machine) powerOff() {
	m.c.note("power off %s", m)
	m.crash(true)
}

// crash disconnects the node and continues with a copy of its disks. Goroutines cannot
// be killed, so the old node shuts down unseen, on the original disks.
func (m *machine) crash(powerCut bool) {
	synctest.Wait() // nothing writes to the disks while they are copied
	m.c.load.timeOutAfterCrash(m)
	old, data, term := m.node, m.conf.Node.Data, m.term()
	m.wipeData()
	if powerCut && m.synced != nil {
		m.c.must(m.synced.Cut(m.conf.Node.Data))
	} else {
		m.c.must(powerloss.Copy(data, m.conf.Node.Data))
	}
	m.unwatchSyncs()
	store, err := m.store.afterCrash(filepath.Dir(m.conf.Node.Disks[0]), powerCut)
	m.c.must(err)
	m.crashed.Store(true)
	m.noteDurable(term)
	if powerCut {
		m.host.PowerOff()
	} else {
		m.host.Kill()
	}
	m.freezer.release()
	m.releaseDisks()
	m.store = store
	m.node = nil
	m.c.background.Go(func() {
		_ = old.Close() // it cannot reach its peers
		_ = os.RemoveAll(data)
	})
}

// A device turns the packets that a node sends for its floating addresses into their
// effects on the LAN.
type device struct{ *memnet.Host }

func (d device) Send(etherType uint16, p []byte) {
	ip := func(at int) netip.Addr { return netip.AddrFrom4([4]byte(p[at:])) }
	switch etherType {
	case 0x0806: // ARP
		d.Announce(ip(14))
	case 0x0800: // a TCP segment in IPv4
		d.Tickle(netip.AddrPortFrom(ip(12), binary.BigEndian.Uint16(p[20:])), netip.AddrPortFrom(ip(16), binary.BigEndian.Uint16(p[22:])))
	}
}
