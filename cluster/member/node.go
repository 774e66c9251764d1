package member

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
	"github.com/hawserfs/hawser/cluster/peer"
)

// Config says who a node is and what it may use.
type Config struct {
	Self     cluster.NodeID
	Dir      string // the node's state; the Raft groups are below it
	Peer     *peer.Endpoint
	PeerAddr string // where other nodes reach Peer
	NFSAddr  string // where clients mount; for status only
	Roles    registry.Roles
	Rack     string
	// Stores reports the node's stores, and is called with every heartbeat.
	Stores func() []StoreReport
	// Busy says whether clients work with files on this node, and is called with
	// every heartbeat. Nil: they don't.
	Busy func() bool

	LogStore          group.LogStore
	HeartbeatTimeout  time.Duration // of the Raft groups
	SnapshotThreshold uint64
	TrailingLogs      uint64
	CacheBytes        int64 // shared by the state machines of all groups
	// CompareEvery is how often the replicas of each group are compared; default 1 h.
	CompareEvery time.Duration
	// Restart restarts the process, without returning, so that Start rebuilds a damaged
	// replica. If it is nil, the node stops serving until its owner restarts it.
	Restart func()
	// TakeoverAfter is the silence after which the floating addresses of a node
	// are given to others; default 1.5 s, and less than DownAfter.
	TakeoverAfter time.Duration
	DownAfter     time.Duration
	FenceAfter    time.Duration
	// DiskTimeout is how long writes under Dir may make no progress before the node
	// counts as sick; default 5 s.
	DiskTimeout time.Duration
	// ProbeDisk durably writes size bytes to the disk of Dir, to test it. Nil writes a
	// temporary file.
	ProbeDisk func(size int) error
	// Failback gives floating addresses back to their home once that is well.
	Failback bool
	// InitialLevel is the feature level of a cluster that Init creates; 0: the newest.
	InitialLevel cluster.Level
	Logger       *slog.Logger
}

// Timing of the node's own loops.
const (
	dutiesEvery    = 500 * time.Millisecond
	suspectAfter   = time.Second
	snapshotEvery  = 10 * time.Second // between looks at a log's length
	proposeTimeout = 10 * time.Second
)

// ErrNotMember says that the node belongs to no cluster yet.
var ErrNotMember = errors.New("this node is not a member of a cluster: run `hawser cluster init` on the first node, or `hawser cluster join ADDRESS`")

// A Node is this node's part in the cluster.
type Node struct {
	cfg    Config
	log    *slog.Logger
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	wake   chan struct{} // the duties have something to do

	admission sync.Mutex // one Init or Join at a time
	saving    sync.Mutex // one updateIdentity at a time

	process string // names this one

	level atomic.Uint32 // id.Level, for readers that take no lock

	mu       sync.RWMutex
	id       identity
	zero     *groupMember
	volumes  map[cluster.VolumeID]*Volume
	removed  map[cluster.VolumeID]bool // purged, and nothing of it is here or it is on its way out
	onVolume []*volumeHook
	opened   chan struct{} // closed and replaced when a group was opened
	table    table         // the leader of group 0's latest answer

	watchMu sync.Mutex
	watcher *watcher
	lead    lead

	confirmed confirmations
	confirmer *confirmer
	valid     validity
	faults    Faults
	monitor   *monitor
	beatNow   chan struct{} // a heartbeat is wanted before its time
	hooks     hooks
	conns     connTable
	releasing releasing
	locator   locator
	outdated  outdated
	records   volumeRecords
	replicas  replicas
}

// groupMember is a group that runs here.
type groupMember struct {
	group   *group.Group
	machine *fsm.Machine
	replica *Replica
}

// Start opens what is on disk. A node that is not a member is idle until Init
// or Join.
func Start(cfg Config) (*Node, error) {
	if err := recovering(cfg.Dir); err != nil {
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
	if cfg.TakeoverAfter <= 0 {
		cfg.TakeoverAfter = 1500 * time.Millisecond
	}
	n := &Node{
		cfg: cfg, log: cfg.Logger.With("node", cfg.Self), id: id, process: rand.Text(),
		wake: make(chan struct{}, 1), opened: make(chan struct{}),
		volumes: map[cluster.VolumeID]*Volume{}, removed: map[cluster.VolumeID]bool{},
		watcher: newWatcher(suspectAfter, cfg.DownAfter),
		beatNow: make(chan struct{}, 1), confirmer: newConfirmer(),
		replicas: replicas{ledger: ledger, cache: fsm.NewCache(cfg.CacheBytes), failed: map[cluster.VolumeID]string{}},
	}
	n.level.Store(uint32(id.Level))
	n.locator = locator{n: n, moved: map[cluster.NodeID]announced{}}
	n.conns.wake = make(chan struct{}, 1)
	n.monitor = newMonitor(n)
	n.hooks.tell = make(chanMutex, 1)
	n.valid.start = time.Now()
	n.confirmed.begin(n.valid.start)
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.outdated.left = make(chan struct{})
	cfg.Peer.RequireLevel(id.required())
	cfg.Peer.SetClusterID(id.peerID())
	cfg.Peer.OnRecovered(n.heardOfRecovery)
	cfg.Peer.Handle(peer.ServiceMember, n.serve)
	if id.Cluster != "" {
		if err := n.openZero(); err != nil {
			n.cancel()
			return nil, err
		}
	}
	n.wg.Go(n.heartbeats)
	n.wg.Go(n.monitor.run)
	n.wg.Go(n.duties)
	n.wg.Go(n.identities)
	n.wg.Go(n.keeper)
	n.wg.Go(n.tellConns)
	n.wg.Go(n.locator.run)
	n.wg.Go(n.Upgrade().follow)
	return n, nil
}

// Close hands over what this node leads and closes its groups.
func (n *Node) Close() error {
	n.mu.Lock() // no request of another node begins any more
	n.cancel()
	n.mu.Unlock()
	n.cfg.Peer.Handle(peer.ServiceMember, nil)
	n.wg.Wait()
	n.mu.Lock()
	volumes, zero := n.volumes, n.zero
	n.volumes, n.zero = map[cluster.VolumeID]*Volume{}, nil
	n.mu.Unlock()
	// Handing over takes a moment each, so the groups do it side by side.
	var wg sync.WaitGroup
	faults := make([]error, len(volumes)+1)
	next := 1
	for _, v := range volumes {
		i := next
		next++
		wg.Go(func() { faults[i] = (&groupMember{group: v.Group, machine: v.Machine}).close() })
	}
	wg.Wait()
	if zero != nil {
		faults[0] = zero.close()
	}
	return errors.Join(faults...)
}

func (g *groupMember) close() error { return errors.Join(g.group.Close(), g.machine.Close()) }

// Self returns the node's name.
func (n *Node) Self() cluster.NodeID { return n.cfg.Self }

// Member reports whether the node belongs to a cluster.
func (n *Node) Member() bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.id.Cluster != ""
}

// groupDir is where what this node has of a group is.
func (n *Node) groupDir(id cluster.GroupID) string {
	return filepath.Join(n.cfg.Dir, "groups", fmt.Sprint(uint32(id)))
}

// openZero opens group 0 here, unless it is open, and bootstraps it on the
// founder.
func (n *Node) openZero() error {
	if _, err := n.group0(); err == nil {
		return nil
	}
	var founders []group.Member
	first := !hasVolumeReplicas(n.cfg.Dir)
	n.mu.RLock()
	if n.id.Founder && first {
		founders = []group.Member{{ID: n.cfg.Self, Voter: true}}
	}
	n.mu.RUnlock()
	m, err := n.openGroup(cluster.ClusterGroup, registry.New(), founders)
	if err != nil {
		return err
	}
	m.replica.Start(n.ctx, &n.wg)
	n.mu.Lock()
	n.zero = m
	n.announceLocked()
	n.mu.Unlock()
	n.poke()
	return nil
}

// announceLocked wakes those who wait for a group to open.
func (n *Node) announceLocked() {
	close(n.opened)
	n.opened = make(chan struct{})
}

// poke makes the duties run soon.
func (n *Node) poke() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// resolve returns where a node's peer endpoint is.
func (n *Node) resolve(id cluster.NodeID) (string, bool) {
	if id == n.cfg.Self {
		return n.cfg.PeerAddr, true
	}
	if addr, ok := n.locator.lookup(id); ok {
		return addr, true
	}
	n.mu.RLock()
	zero, addr := n.zero, n.id.Peers[id]
	n.mu.RUnlock()
	if zero != nil {
		if node, ok := (registry.View{Reader: zero.machine.Reader()}).Node(id); ok {
			addr = node.PeerAddr
		}
	}
	return addr, addr != ""
}

// group0 returns group 0 here.
func (n *Node) group0() (*groupMember, error) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if n.zero == nil {
		return nil, ErrNotMember
	}
	return n.zero, nil
}

// Registry returns the cluster's records as this node has them.
func (n *Node) Registry() (registry.View, error) {
	zero, err := n.group0()
	if err != nil {
		return registry.View{}, err
	}
	return registry.View{Reader: zero.machine.Reader()}, nil
}

// RegistryAt returns the cluster's records as of now, agreed on with the others.
func (n *Node) RegistryAt(ctx context.Context) (registry.View, error) {
	zero, err := n.group0()
	if err != nil {
		return registry.View{}, err
	}
	index, err := zero.group.ReadIndex(ctx)
	if err != nil {
		return registry.View{}, err
	}
	if err := zero.group.WaitApplied(ctx, index); err != nil {
		return registry.View{}, err
	}
	return registry.View{Reader: zero.machine.Reader()}, nil
}

// propose commits a command that may be repeated, and returns its result's body.
func propose(ctx context.Context, g *group.Group, body fsm.Body) ([]byte, error) {
	return proposeAt(ctx, cluster.Time(time.Now().UnixNano()), g, body)
}

func proposeAt(ctx context.Context, now cluster.Time, g *group.Group, body fsm.Body) ([]byte, error) {
	cmd := fsm.AppendCommand(nil, fsm.Envelope{Kind: body.Kind(), Time: now}, body)
	index, result, err := g.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	if err := g.WaitApplied(ctx, index); err != nil {
		return nil, err
	}
	return fsm.SplitResult(result)
}

// propose0 commits a command that may be repeated in group 0.
func (n *Node) propose0(ctx context.Context, body fsm.Body) ([]byte, error) {
	zero, err := n.group0()
	if err != nil {
		return nil, err
	}
	return propose(ctx, zero.group, body)
}

// Addr returns where the store's node is reached, and whether the store is
// thought to be up.
func (n *Node) Addr(id cluster.StoreID) (addr string, up bool) {
	r, err := n.Registry()
	if err != nil {
		return "", false
	}
	s, ok := r.Store(id)
	if !ok {
		return "", false
	}
	addr, ok = n.resolve(s.Node)
	n.mu.RLock()
	soft, known := n.table.Stores[id]
	n.mu.RUnlock()
	return addr, ok && (!known || soft.Up)
}
