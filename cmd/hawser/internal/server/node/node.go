package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/exporter"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/support"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/web"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/clientname"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/lostlocks"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/crashloop"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/diskcache"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/maintenance"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/selfservice"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/watchdog"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs/home"
)

// A Node is a running hawser server.
type Node struct {
	conf    conf.Config // as of the start; see settings
	version string
	restart func() // may be nil
	log     *slog.Logger
	output  *logging.Log // behind log; may be nil

	portmapper bool // nfs.portmapper applies
	host       Host

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	lock    *os.File           // locks the data directory
	beside  *watchdog.Sentinel // may be nil
	faults  problem.Faults
	runner  *runner.Runner
	events  *eventlog.Log
	monitor *monitor.Monitor
	space   *history.Space
	peer    *peer.Endpoint
	disks   *disk.Service
	member  *member.Node
	data    *datapath.Path
	ssd     *diskcache.Cache // may be nil
	homes   *home.Pool
	jobs    *jobs.Jobs
	remotes *remotes.Pool
	exports *exports.Service
	lookups *lastgood.Store
	backend *backend.Backend
	users   *selfservice.Service
	admin   *api.Server // on the socket; may be nil
	relayed *api.Server // to peers
	gateway *api.Server // the remote admin API; may be nil
	audit   *audit.Log
	metrics *metrics.Server // may be nil
	web     *web.Server     // may be nil
	nfs     nfs4.Meter      // shared by all front-ends of this process
	nfs3    nfsd.V3Meter
	clashes nfs4.NameClashes
	hook    *hook.Runner
	process *maintenance.Process

	checkRestart func(context.Context) error // may be nil
	serving      servingRun
	accessLog    *accesslog.Log
	lostLocks    *lostlocks.Reporter
	probeName    string // see clientnet.Machine.Name

	settings    atomic.Pointer[conf.Config] // conf with the changes of the reloads
	setLogLevel func(string)                // may be nil
	reloading   sync.Mutex                  // serializes Reload
	resizing    sync.Mutex                  // serializes resizeCaches
	comparing   singleflight.Group          // for changedSettings

	support   atomic.Pointer[support.Node]   // nil until all components have started
	announcer atomic.Pointer[hook.Announcer] // nil until then too

	rdmaFailing atomic.Bool // set by watchRDMA

	mu      sync.Mutex
	front   *failover.FrontEnd // nil while this node does not serve
	closing bool
	load    func() (conf.Config, error) // reads the configuration; may be nil
}

// An Option changes how Start starts a node.
type Option func(*Node)

// WithRestart sets member.Config.Restart, for a node that has a process of its own.
func WithRestart(restart func()) Option { return func(n *Node) { n.restart = restart } }

// WithLogOutput makes health and the metrics report on the Log behind the node's logger.
func WithLogOutput(output *logging.Log) Option { return func(n *Node) { n.output = output } }

// WithPortmapper lets nfs.portmapper use the host's port 111 or rpcbind, for a node that has
// a process of its own.
func WithPortmapper() Option { return func(n *Node) { n.portmapper = true } }

// Start starts a node. A node that is not a member of a cluster waits for `hawser cluster init`
// or `hawser cluster join`. beside is the watchdog process. It may be nil, and the caller closes
// it.
func Start(c conf.Config, version string, beside *watchdog.Sentinel, log *slog.Logger, options ...Option) (_ *Node, err error) {
	events := eventlog.New(cluster.NodeID(c.Node.Name))
	log = events.Tee(log)
	n := &Node{conf: c, version: version, beside: beside, log: log, events: events, runner: runner.New(log)}
	n.settings.Store(&c)
	for _, option := range options {
		option(n)
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	if n.lock, err = disk.LockDir(c.Node.Data); err != nil {
		return nil, err
	}
	if err := member.CheckLevel(c.Node.Data); err != nil { // before the stores are touched
		return nil, err
	}
	if err := (&member.Config{Self: cluster.NodeID(c.Node.Name), Dir: c.Node.Data, InitialLevel: n.host.InitialLevel}).CheckServes(); err != nil {
		return nil, err
	}
	eventFile := events.Load(c.Node.Data, func() bool { return n.member.Member() }, log)
	if n.disks, err = disk.OpenService(c, n.host.Stores, log); err != nil {
		return nil, err
	}
	if n.peer, err = listenPeer(c, n.host.Network, log); err != nil {
		return nil, err
	}
	n.peer.Handle(peer.ServiceBlob, n.disks.Server.Handle)
	n.hook, n.probeName = n.newHook(), rand.Text()
	n.lostLocks = lostlocks.NewReporter(log)
	if n.member, err = member.Start(n.memberConfig()); err != nil {
		return nil, err
	}
	n.keepLookups()
	n.startStorage()
	n.exports = exports.NewService(exports.Config{Table: n.member.Exports().Table, Attachments: n.member.Exports().Attachments(), Kept: n.lookups})
	n.startAccessLog()
	n.member.ShareProblems(n.sharedProblems)
	n.audit = audit.New(n.conf.Node.Data, n.log).WithEvents(n.log)
	n.users = n.newSelfService()
	n.startMonitor(eventFile)
	n.keepHistory()
	n.process = n.newProcess()
	n.backend, err = backend.New(backend.Config{
		Conf: c, Version: version, Member: n.member, Peer: n.peer, Monitor: n.monitor, Disks: n.disks, Data: n.data, Jobs: n.jobs, Remotes: n.remotes,
		Caches: n.startCaches(), Exports: n.exports, Faults: &n.faults, Hook: n.hook, Process: n.process, FrontEnd: n.frontEnd, Logger: log,
		Reread: n.reread, Reload: n.Reload, LostAfter: n.lostAfter, Diagnose: n.diagnose(), LogOutput: n.output,
		AccessLog: n.accessLog, Lookups: n.lookups,
	})
	if err != nil {
		return nil, err
	}
	audited := api.WithAudit(n.audit)
	n.startVolumeJobs()
	n.startServing()
	n.startMaintenance()
	n.startClusterBackups()
	n.startSupport()
	n.startAnnouncer()
	n.wg.Go(n.keepDescriptors)
	if err := n.listenAdmin(audited); err != nil {
		return nil, err
	}
	if err := n.listenGateway(); err != nil {
		return nil, err
	}
	if err := n.listenMetrics(); err != nil {
		return nil, err
	}
	if err := n.listenWeb(); err != nil {
		return nil, err
	}
	log.Info(crashloop.Started, event.Node.Attr(), "version", version, "node", c.Node.Name, "peer", c.Listen.Peer, "member", n.member.Member())
	return n, nil
}

// listenPeer opens the peer port, which is protected from its first connection. A nil network means TCP.
func listenPeer(c conf.Config, network peer.Network, log *slog.Logger) (*peer.Endpoint, error) {
	self := cluster.NodeID(c.Node.Name)
	security, err := member.PeerSecurity(c.Node.Data, self)
	if err != nil {
		return nil, err
	}
	e, err := peer.Listen(peer.Config{Self: self, Listen: c.Listen.Peer, Security: security, Network: network, Logger: log, Unjoined: true})
	if err != nil {
		return nil, fmt.Errorf("listen.peer %s: %w: it must be an address of this machine that no other program listens on", c.Listen.Peer, err)
	}
	return e, nil
}

// groupConfig returns the part of a member.Config that a node needs to run its Raft groups, except for Peer.
func groupConfig(c conf.Config, log *slog.Logger) member.Config {
	return member.Config{
		Self: cluster.NodeID(c.Node.Name), Dir: c.Node.Data, PeerAddr: c.Listen.Advertise, Roles: roles(c.Node.Roles), Rack: c.Node.Rack, Pool: c.Node.Pool,
		LogStore: group.LogStore(c.Raft.Log), HeartbeatTimeout: c.Raft.HeartbeatTimeout, ReadLeases: c.Raft.ReadLeases,
		SnapshotThreshold: c.Raft.SnapshotThreshold, TrailingLogs: c.Raft.TrailingLogs, CompareEvery: c.Raft.CompareEvery,
		LogLimit: int64(c.Raft.LogLimit), ReserveBytes: uint64(c.Raft.Reserve), CacheBytes: int64(c.Cache.Metadata),
		TakeoverAfter: c.Health.TakeoverAfter, DownAfter: c.Health.DownAfter, FenceAfter: c.Health.FenceAfter, DiskTimeout: c.Health.DiskTimeout,
		Logger: log,
	}
}

// memberConfig connects the node's membership to its other components.
func (n *Node) memberConfig() member.Config {
	c, m := n.conf, groupConfig(n.conf, n.log)
	if n.role("nfs") {
		m.NFSAddr = strings.Join(c.Listen.NFS, ",")
	}
	m.Peer, m.Runner, m.Restart = n.peer, n.runner, n.restart
	m.Failback, m.FailbackIfNew = c.Addresses.Failback == "auto", c.Addresses.Failback == "default"
	m.LostAfter = n.lostAfter

	m.Stores, m.HookFaults, m.RDMA = n.disks.Reports, n.hookFaults, n.rdmaState
	m.Busy = (&jobs.Activity{FileOps: n.fileOps}).Busy
	m.Crashes = crashloop.Read(n.events, m.Self).Crashes
	m.ClientNetwork = n.clientNetwork()
	m.DirDisk, m.DirDevice = disk.ClassOf(c, c.Node.Data), disk.DeviceOf(c.Node.Data)

	m.PeerAtRisk = state.PeerAtRisk
	m.NameHolder = clientname.OfHolder
	m.Releasing = func(r registry.View, v *member.Volume, client uint64) { n.lostLocks.Releasing(r, v, client) }

	m.Machine, m.StateFS, m.WriteFault = n.host.Machine, n.host.States, n.host.WriteFault
	m.TimeOfDay, m.OnApply, m.InitialLevel = n.host.TimeOfDay, n.host.OnApply, n.host.InitialLevel
	return m
}

// listenAdmin serves the admin API on its socket and to peers.
func (n *Node) listenAdmin(audited api.Option) (err error) {
	n.relayed = n.backend.ServePeers(n.log, audited)
	if n.host.Network == nil {
		n.admin, err = api.Listen(n.conf.Listen.Admin, &n.backend.Endpoints, n.log, audited)
	}
	return err
}

// listenMetrics serves the node's metrics, if they are enabled.
func (n *Node) listenMetrics() (err error) {
	addr := n.conf.Listen.Metrics
	if addr == "" {
		return nil
	}
	if n.metrics, err = metrics.Listen(addr, n.exporter().Fill, n.severity, n.log); err != nil {
		return fmt.Errorf("listen.metrics %s: %w: it must be an address of this machine that no other program listens on", addr, err)
	}
	n.log.Info("serving metrics", "addr", n.metrics.Addr())
	return nil
}

func (n *Node) exporter() *exporter.Exporter {
	return &exporter.Exporter{
		Version: n.version, Status: n.backend.LocalStatus, Member: n.member, Disks: n.disks, Data: n.data, Jobs: n.jobs, Remotes: n.remotes,
		Homes: n.homes, NFS: &n.nfs, NFS3: &n.nfs3, Hook: n.hook, Monitor: n.monitor, Events: n.events, FrontEnd: n.frontEnd, LogOutput: n.output,
		Exports:   n.exports,
		AccessLog: n.accessLog,
	}
}

// LeftOut returns a channel that is closed when this node must stop, because the cluster was
// recovered without it.
func (n *Node) LeftOut() <-chan struct{} { return n.member.LeftOut() }

// LeftOutBy describes the recovery that excluded this node, or returns nil.
func (n *Node) LeftOutBy() error { return n.member.LeftOutBy() }

// Sickness returns the reason why this node cannot append, apply or serve, or else names a disk
// that hangs. It returns "" if nothing is known to block a shutdown.
func (n *Node) Sickness() string { return cmp.Or(n.member.Faults().Cause(), n.disks.Unresponsive()) }

// handoverTimeout bounds how long a stopping node tries to hand off its floating addresses.
const handoverTimeout = 5 * time.Second

// Close stops the node gracefully. It hands off the floating addresses, stops serving clients,
// transfers its leaderships, and closes its groups and stores.
func (n *Node) Close() error {
	if n.monitor != nil && n.ctx.Err() == nil {
		n.log.Info(crashloop.Stopping, event.Node.Attr())
	}
	if n.process != nil {
		n.process.Close()
	}
	n.mu.Lock()
	n.closing = true
	front := n.front
	n.mu.Unlock()
	if front != nil {
		ctx, cancel := context.WithTimeout(n.ctx, handoverTimeout)
		// If this fails, the addresses fail over about a second later.
		if err := front.HandOff(ctx); err != nil {
			n.log.Warn("failed to hand off some floating addresses", "err", err)
		}
		cancel()
	}
	n.cancel()
	var faults []error
	if n.web != nil {
		faults = append(faults, n.web.Close())
	}
	if n.metrics != nil {
		faults = append(faults, n.metrics.Close())
	}
	if n.gateway != nil {
		faults = append(faults, n.gateway.Close())
	}
	if n.admin != nil {
		faults = append(faults, n.admin.Close())
	}
	if n.relayed != nil {
		faults = append(faults, n.relayed.Close())
	}
	n.wg.Wait()
	if n.users != nil {
		n.users.Close()
	}
	if n.accessLog != nil {
		n.accessLog.Close()
	}
	if n.exports != nil {
		n.exports.Close()
	}
	if n.remotes != nil {
		n.remotes.Close()
	}
	if n.homes != nil {
		n.homes.Close()
	}
	if n.ssd != nil {
		n.ssd.Close()
	}
	if n.member != nil {
		faults = append(faults, n.member.Close())
	}
	if n.peer != nil {
		faults = append(faults, n.peer.Close())
	}
	if n.disks != nil {
		faults = append(faults, n.disks.Close())
	}
	if n.lock != nil {
		faults = append(faults, n.lock.Close())
	}
	return errors.Join(faults...)
}

func (n *Node) role(name string) bool { return slices.Contains(n.conf.Node.Roles, name) }

func roles(names []string) (r registry.Roles) {
	for _, name := range names {
		switch name {
		case "meta":
			r |= registry.RoleMeta
		case "data":
			r |= registry.RoleData
		case "nfs":
			r |= registry.RoleNFS
		}
	}
	return r
}

// run serves the stores, and runs a front-end whenever this node is ready, until ctx ends. A front-end that
// was fenced is replaced by a new one, which takes over its clients' state. It returns the error of the last flush.
func (n *Node) run(ctx context.Context) (flushed error) {
	n.wg.Go(func() { n.disks.Run(n.ctx, cluster.NodeID(n.conf.Node.Name), n.member, &n.faults, n.startScrub) })
	n.wg.Go(func() { n.backend.AddConfiguredAddresses(n.ctx) })
	if !n.role("nfs") {
		return nil
	}
	if usesRDMA(n.conf) {
		n.wg.Go(n.watchRDMA)
	}
	for ctx.Err() == nil {
		if err := n.member.Ready(ctx); err != nil {
			if !errors.Is(err, member.ErrNotMember) && ctx.Err() == nil {
				n.log.Warn("this node is not ready to serve", "err", err)
			}
			wait.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		f, err := n.startFrontEnd(ctx)
		if err != nil {
			if ctx.Err() == nil && n.faults.Set(partNFS, err.Error()) {
				n.log.Error("failed to start the NFS front-end; will retry", event.Node.Attr(), "err", err)
			}
			wait.Sleep(ctx, time.Second)
			continue
		}
		n.faults.Set(partNFS, "")
		n.mu.Lock()
		n.front = f
		n.mu.Unlock()
		n.resizeCaches() // a reload may have missed it
		if reason, replace := f.Wait(ctx); replace {
			n.log.Warn("restarting the NFS front-end", event.Node.Attr(), "reason", reason)
		}
		n.mu.Lock()
		n.front = nil
		n.mu.Unlock()
		if err := f.Close(); err != nil {
			n.log.Error("failed to stop the NFS front-end gracefully", "err", err)
			if ctx.Err() != nil {
				return err
			}
		}
	}
	return nil
}

// frontEnd returns the running front-end, or nil.
func (n *Node) frontEnd() *failover.FrontEnd {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.front
}

// sharedProblems returns the problems of this node's components that the other nodes report too.
func (n *Node) sharedProblems() problem.List {
	list := append(n.accessLog.Problems(), n.nodeDataFilling()...)
	if f := n.frontEnd(); f != nil {
		list = append(list, f.ConnectionProblems()...)
	}
	return list
}

// partNFS names the front-end among a node's faults.
const partNFS = "this node does not serve NFS"
