package member

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
	"github.com/hawserfs/hawser/cluster/member/internal/timekeeper"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/slow"
	"github.com/hawserfs/hawser/internal/stall"
)

// Config configures a node. Start requires every function whose comment does not allow nil.
type Config struct {
	Self     cluster.NodeID
	Dir      string // the node's state; the Raft groups are below it
	Peer     *peer.Endpoint
	PeerAddr string // where other nodes reach Peer
	NFSAddr  string // where clients mount; for status only
	Roles    registry.Roles
	Rack     string
	// Pool is the pool that the node should be in. Empty means registry.DefaultPool. The cluster
	// delays a change for as long as the node's previous pool needs it.
	Pool string
	// Stores reports the node's stores, and is called with every heartbeat.
	Stores func() []StoreReport
	// Busy reports whether clients are using files on this node. It is called with
	// every heartbeat.
	Busy func() bool
	// HookFaults is called with every heartbeat and must not block.
	HookFaults func() HookFaults
	// Crashes returns the number of recent crashes while the node keeps crashing, and otherwise 0.
	// It is called with every heartbeat and must not block.
	Crashes func() int
	// RDMA is called with every heartbeat and must not block.
	RDMA func() RDMAState
	// ClientNetwork, if not nil, lets the node check that clients can reach it.
	ClientNetwork *clientnet.Machine

	LogStore          group.LogStore
	HeartbeatTimeout  time.Duration // of the Raft groups
	ReadLeases        bool          // request read leases on volumes
	SnapshotThreshold uint64
	TrailingLogs      uint64
	CacheBytes        int64 // shared by the state machines of all groups
	// CompareEvery is how often the replicas of each group are compared; default 1 h.
	CompareEvery time.Duration
	// Restart restarts the process, without returning, so that Start rebuilds a damaged
	// replica. If it is nil, the node stops serving until its owner restarts it.
	Restart func()
	// TakeoverAfter is the time without heartbeats after which a node's floating addresses fail
	// over. The default is 1.5 s, and it must be less than DownAfter.
	TakeoverAfter time.Duration
	DownAfter     time.Duration
	FenceAfter    time.Duration
	// LostAfter returns how long a node may be down before its votes move to other nodes.
	LostAfter func() time.Duration
	// DiskTimeout is how long writes under Dir may make no progress before the node
	// counts as sick; default 5 s.
	DiskTimeout time.Duration
	// ProbeDisk durably writes size bytes to the disk of Dir, to test it. Nil writes a
	// temporary file.
	ProbeDisk func(size int) error
	// DirDisk and DirDevice describe the disk of Dir, as far as it is known, so that its speed is judged fairly.
	DirDisk   cluster.DiskClass
	DirDevice StoreDevice
	// Machine replaces the system's scheduler and counters, by which the node judges its speed. It may be nil.
	Machine slow.Machine
	// WriteFault, if not nil, is group.Config.WriteFault for every group. It also fails the default ProbeDisk.
	WriteFault func() error
	// StateFS is fsm.Options.FS for every group. It must pass its calls on to the disk of Dir.
	StateFS vfs.FS
	// TimeOfDay, if not nil, replaces the machine's clock, from which Node.Now derives.
	TimeOfDay func() cluster.Time
	// OnApply, if not nil, is group.Config.OnApply for every group.
	OnApply func(cluster.GroupID, cluster.Entry, []byte)
	// LogLimit bounds the total size of the Raft logs, in bytes; default 8 GiB. A small or
	// nearly full disk lowers it.
	LogLimit int64
	// ReserveBytes is the space that a file in Dir holds for starting and deleting when the
	// disk is full. If it is 0, the node also never reports a lack of space.
	ReserveBytes uint64
	// DiskUsage returns the size and the free bytes of the disk of dir. Nil asks the kernel.
	DiskUsage func(dir string) (size, free uint64, err error)
	// Failback returns floating addresses to their home node once that is healthy, and evens out
	// the addresses that have no home.
	Failback bool
	// FailbackIfNew turns Failback on in a cluster that was created at feature level 10 or later.
	FailbackIfNew bool
	// PeerAtRisk returns the address of the client that a record describes if the move of a volume out of its pool
	// could make its file handles stale, and otherwise "".
	PeerAtRisk func(cluster.ClientRecord) string
	// NameHolder names a client with state in a volume, for an administrator.
	NameHolder func(r registry.View, v *Volume, client uint64) string
	// Releasing is called before this node releases all state of a client in a volume.
	Releasing func(r registry.View, v *Volume, client uint64)
	// InitialLevel is the feature level of a cluster that Init creates; 0: the newest. It is for tests of
	// upgrades. A level below cluster.OldestLevel also lets the node serve there, in place of an old release.
	InitialLevel cluster.Level
	Logger       *slog.Logger
	// Runner reports the failures of the node's background work. If it is nil, they are only logged.
	Runner *runner.Runner
}

// Timing of the node's own loops.
const (
	reconcileEvery = 500 * time.Millisecond
	suspectAfter   = time.Second
	snapshotEvery  = 10 * time.Second // between checks of a log's length
	proposeTimeout = 10 * time.Second
)

// ErrNotMember means that the node belongs to no cluster yet.
var ErrNotMember = errors.New("this node is not a member of a cluster: `hawser status` says how to create or join one")

// A Node is this node's membership in the cluster. It connects the components below and
// delegates to them. Each component depends only on those listed before it.
type Node struct {
	*env
	stopping sync.Mutex // orders the start of peer requests against Close
	cancel   context.CancelFunc

	faults     *Faults
	replicas   *replicas
	lease      *servingLease
	local      *nodeFile
	groups     *groupSet
	locator    *locator
	keys       *keyring
	trust      *trustSync
	recovery   *recoveryGuard
	opener     *groupOpener
	front      *frontEnd
	monitor    *monitor
	links      *linkMonitor
	leader     *leadership
	steering   *steering
	exports    *Exports
	health     *health
	metadata   *Metadata
	sharer     *connSharer
	gate       *fenceGate
	failover   *failover
	lifecycle  *volumeLifecycle
	membership *membership
	balancer   *balancer
	mover      *mover
	upgrade    Upgrade
	secrets    *Secrets
	rotation   *rotation
}

// Start starts a node from its state on disk. A node that is not a member is idle until Init or
// Join. A member below cluster.OldestLevel needs RaiseOldLevel first.
func Start(cfg Config) (*Node, error) {
	if err := cfg.CheckServes(); err != nil {
		return nil, err
	}
	n, err := loadNode(cfg)
	if err != nil {
		return nil, err
	}
	if err := os.RemoveAll(trashDir(cfg.Dir)); err != nil {
		n.cancel()
		return nil, err
	}
	cfg.Peer.Handle(peer.ServiceMember, n.serve)
	cfg.Peer.HandleEnrollment(n.serveEnrollment)
	if err := n.locator.detectClone(); err != nil {
		n.cancel()
		return nil, err
	}
	if n.local.Member() && !n.locator.isClone.Load() {
		if err := n.opener.openZero(); err != nil {
			n.cancel()
			return nil, err
		}
	}
	n.wg.Go(n.health.run)
	n.wg.Go(n.health.watchClients)
	n.wg.Go(n.monitor.run)
	n.wg.Go(func() { n.links.run(n.steering.steer) })
	n.wg.Go(n.links.speedLoop)
	n.wg.Go(n.reconcileLoop)
	n.wg.Go(n.notifyLoop)
	n.wg.Go(n.failover.run)
	n.wg.Go(n.sharer.run)
	n.wg.Go(n.locator.run)
	n.wg.Go(n.secrets.run)
	n.wg.Go(n.compareClocks)
	n.startJob("saving the time", timekeeper.Interval, n.saveTime)
	n.startJob("feature level", time.Second, n.upgrade.follow)
	n.startJob("trusted keys", time.Second, n.trust.follow)
	n.startJob("key revocation", 2*time.Second, n.membership.resumeRevocation)
	n.startJob("key rotation", resumeRotationEvery, n.rotation.resume)
	return n, nil
}

// loadNode reads the node's files and prepares its endpoint. It opens no group.
func loadNode(cfg Config) (*Node, error) {
	if err := recovering(cfg.Dir); err != nil {
		return nil, err
	}
	var err error
	if cfg.Pool, err = registry.ParsePool(cfg.Pool); err != nil {
		return nil, err
	}
	id, err := loadIdentity(cfg.Dir, cfg.Self)
	if err != nil {
		return nil, err
	}
	ledger, err := replica.LoadLedger(cfg.Dir, id.Incarnation)
	if err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Runner == nil {
		cfg.Runner = runner.New(cfg.Logger.With("node", cfg.Self))
	}
	if cfg.TakeoverAfter <= 0 {
		cfg.TakeoverAfter = 1500 * time.Millisecond
	}
	n := newNode(cfg, id, ledger)
	if err := n.clock.Load(cfg.Dir); err != nil {
		n.log.Warn("failed to read the last confirmed time; taking it from the other nodes or the clocks", "err", err)
	}
	if err := n.keys.adopt(id.Trust); err != nil {
		n.cancel()
		return nil, err
	}
	cfg.Peer.RequireLevel(cfg.peerLevel(id))
	cfg.Peer.SetClusterID(id.peerID())
	cfg.Peer.OnRecovered(n.recovery.onRecovered)
	return n, nil
}

// newNode builds the components without starting them.
func newNode(cfg Config, id identity, ledger *replica.Ledger) *Node {
	ctx, cancel := context.WithCancel(context.Background())
	e := &env{cfg: cfg, log: cfg.Logger.With("node", cfg.Self), ctx: ctx, process: rand.Text(), logBudget: newLogBudget(&cfg)}
	e.clock = timekeeper.New(cfg.TimeOfDay)
	started := time.Now()
	n := &Node{env: e, cancel: cancel, faults: &Faults{}}
	n.replicas = &replicas{ledger: ledger, cache: fsm.NewCache(cfg.CacheBytes)}
	n.lease = &servingLease{}
	n.local = &nodeFile{env: e, id: id}
	n.local.level.Store(uint32(id.Level))
	n.groups = &groupSet{
		env:  e,
		wake: make(chan struct{}, 1), opened: make(chan struct{}), volumes: map[cluster.VolumeID]*Volume{},
	}
	n.locator = &locator{env: e, local: n.local, groups: n.groups, moved: map[cluster.NodeID]announced{}, clones: map[string]sighting{}}
	n.keys = &keyring{env: e, local: n.local}
	n.trust = &trustSync{env: e, keys: n.keys, groups: n.groups, locator: n.locator}
	n.recovery = &recoveryGuard{env: e, local: n.local, started: started, left: make(chan struct{})}
	space, speed := &spaceWatch{}, newSpeedWatch(e)
	n.opener = &groupOpener{
		env: e, faults: n.faults, replicas: n.replicas, lease: n.lease, local: n.local, groups: n.groups, locator: n.locator, recovery: n.recovery,
		space: space, speed: speed, heartbeats: group.NewHeartbeats(cfg.Peer),
	}
	n.front = &frontEnd{env: e, lease: n.lease, groups: n.groups, locator: n.locator, notifying: make(chanMutex, 1)}
	n.monitor = &monitor{
		env: e, faults: n.faults, groups: n.groups, lease: n.lease, space: space, speed: speed,
		detector: stall.Detector{Timeout: cmp.Or(cfg.DiskTimeout, defaultDiskTimeout)},
		peers:    peerHealth{log: e.log, reports: map[cluster.NodeID]healthReport{}},
	}
	n.links = newLinkMonitor(e, n.groups, n.locator, n.monitor)
	n.monitor.links = n.links
	n.leader = &leadership{
		env: e, groups: n.groups, locator: n.locator, links: n.links,
		watcher: newWatcher(suspectAfter, cfg.DownAfter), confirmer: newConfirmer(),
	}
	n.leader.confirmed.begin(started)
	n.steering = &steering{env: e, groups: n.groups, speed: speed, transfers: map[cluster.GroupID]*transfer{}}
	n.exports = newExports(e, n.local, n.groups, n.locator)
	n.health = &health{
		env: e, replicas: n.replicas, lease: n.lease, local: n.local, groups: n.groups, locator: n.locator, front: n.front, leader: n.leader, monitor: n.monitor,
		links: n.links, exports: n.exports, clients: newClientWatcher(e, n.locator), beatNow: make(chan struct{}, 1),
	}
	n.leader.view, speed.view = n.health.view, n.health.view
	n.monitor.takeView, n.monitor.changed = n.health.setView, n.health.beatSoon
	n.metadata = &Metadata{env: e, groups: n.groups, locator: n.locator, health: n.health}
	n.sharer = &connSharer{env: e, groups: n.groups, locator: n.locator, conns: connTable{wake: make(chan struct{}, 1)}}
	n.gate = &fenceGate{groups: n.groups}
	n.failover = &failover{
		env: e, gate: n.gate, sharer: n.sharer, groups: n.groups, locator: n.locator, front: n.front, leader: n.leader, monitor: n.monitor, health: n.health,
		metadata: n.metadata,
	}
	n.lifecycle = &volumeLifecycle{
		env: e, faults: n.faults, replicas: n.replicas, local: n.local, groups: n.groups, locator: n.locator, opener: n.opener, front: n.front, health: n.health,
		metadata: n.metadata, gate: n.gate, lease: n.lease, removed: map[cluster.VolumeID]bool{},
		keeper: &keeper{env: e, replicas: n.replicas, local: n.local, groups: n.groups, health: n.health},
	}
	n.secrets = &Secrets{env: e, SecretReader: NewSecretReader(n.groups.Registry, cfg.Dir), local: n.local, groups: n.groups, keys: n.keys, trust: n.trust}
	n.membership = &membership{
		env: e, replicas: n.replicas, local: n.local, groups: n.groups, locator: n.locator, opener: n.opener, leader: n.leader, health: n.health, lifecycle: n.lifecycle,
		keys: n.keys, trust: n.trust, secrets: n.secrets, metadata: n.metadata, removing: make(chan struct{}, 1),
	}
	n.balancer = &balancer{env: e, groups: n.groups, health: n.health, membership: n.membership}
	n.mover = &mover{
		env: e, groups: n.groups, locator: n.locator, front: n.front, health: n.health, metadata: n.metadata, failover: n.failover,
		peers: &n.monitor.peers,
	}
	n.upgrade = Upgrade{env: e, local: n.local, groups: n.groups, locator: n.locator}
	n.rotation = &rotation{env: e, groups: n.groups, keys: n.keys, trust: n.trust, membership: n.membership, secrets: n.secrets, idle: started}
	return n
}

// Close transfers this node's leaderships and closes its groups.
func (n *Node) Close() error {
	n.sharer.sendLast()
	n.stopping.Lock()
	n.cancel()
	n.stopping.Unlock()
	n.cfg.Peer.Handle(peer.ServiceMember, nil)
	n.wg.Wait()
	return n.groups.closeAll()
}

// Self returns the node's name.
func (n *Node) Self() cluster.NodeID { return n.cfg.Self }
