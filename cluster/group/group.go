package group

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/wait"
	"golang.org/x/sync/semaphore"
)

// ErrClosed is returned by operations on a closed group.
var ErrClosed = errors.New("raft group is closed")

// A Group is this node's member of a Raft group. It is safe for concurrent use.
type Group struct {
	cfg       Config
	lock      *os.File
	log       *logStore
	compactor *compactor
	votes     *voteStore
	layer     *streamLayer
	trans     *transport
	raft      *raft.Raft
	applied   applied
	commits   meter.Histogram // latency of Propose

	commitWatch commitWatch

	lead     atomic.Pointer[leadership]
	serving  atomic.Pointer[service]
	unserved wait.Signal           // wakes serveTerms
	notify   chan bool             // Raft reports that this member gained or lost leadership
	observe  chan raft.Observation // Raft reports a change of leader
	local    coalescer             // read index rounds that this member runs as the leader
	remote   coalescer             // read index requests to the leader
	voters   voterCalls
	reads    LeasedReads
	gate     *leaseGate // nil without Config.Leases

	probingLeader atomic.Bool // a check for the leader's exit is running
	endedAgain    atomic.Bool // another of the leader's connections closed during that check

	turns         *turns              // admits proposals as the leader
	proposalBytes *semaphore.Weighted // limits the bytes of commands in flight
	appends       batcher             // proposals as the leader
	forwards      forwarders          // proposals sent to the leader
	proposals     sync.WaitGroup      // counts the Raft futures that are outstanding
	halted        chan struct{}       // closed once Raft has shut down
	haltOnce      sync.Once

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu     sync.Mutex
	closed bool
}

// idleRounds limits the empty requests that Raft sends to a follower in one heartbeat timeout.
// These requests detect a broken pipeline.
const idleRounds = 10

// Open starts the member from its state on disk. It does not bootstrap: a member without state
// waits until the leader of an existing group adds it.
func Open(cfg Config) (*Group, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("group %d: %w", cfg.ID, err)
	}
	lock, err := lockDir(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", cfg.ID, err)
	}
	if cfg.openDisk == nil {
		cfg.openDisk = func() (diskLog, error) {
			return openDiskLog(cfg.Log, logDir(cfg.Dir), cfg.SegmentSize)
		}
	}
	disk, err := cfg.openDisk()
	if err != nil {
		_ = lock.Close()
		return nil, fmt.Errorf("group %d: cannot open the Raft log: %w", cfg.ID, err)
	}
	log, err := newLogStore(disk)
	if err != nil {
		_, _ = disk.Close(), lock.Close()
		return nil, fmt.Errorf("group %d: cannot open the Raft log: %w", cfg.ID, err)
	}
	log.monitor.fault = cfg.WriteFault
	g := &Group{
		cfg: cfg, lock: lock, log: log,
		unserved: wait.NewSignal(), notify: make(chan bool, 16), observe: make(chan raft.Observation, 16),
		turns: newTurns(log.monitor.fastestAppend), proposalBytes: semaphore.NewWeighted(cfg.MaxProposalBytes), halted: make(chan struct{}),
	}
	if err := g.start(); err != nil {
		_ = log.Close()
		cfg.Budget.remove(g.compactor)
		_ = lock.Close()
		return nil, fmt.Errorf("group %d: %w", cfg.ID, err)
	}
	return g, nil
}

// start checks the state on disk and starts Raft.
func (g *Group) start() error {
	cfg := &g.cfg
	at, _ := cfg.Machine.Applied()
	if err := g.log.checkStart(at); err != nil {
		return err
	}
	loss, err := g.log.repair(cfg, at)
	if err != nil {
		return err
	}
	if g.votes, err = newVoteStore(g.log, loss); err != nil {
		return err
	}
	g.applied.init(at)
	snaps, err := newSnapshotStore(filepath.Join(cfg.Dir, TransferDir), cfg.Machine, g.log, &g.applied)
	if err != nil {
		return err
	}
	g.layer = newStreamLayer(cfg)
	g.layer.mute.blocked = &g.log.retry
	g.trans = newTransport(cfg, g.layer, g.log, g.votes, &g.applied)
	g.initLeases()
	g.log.prefetcher, _ = cfg.Machine.(prefetcher)
	if cfg.Heartbeats != nil {
		g.trans.idle = &quiescer{g: g, links: map[raft.ServerID]*idleLink{}}
		g.log.appending = g.trans.idle.appending
	}
	fsm := &machine{
		sm: cfg.Machine, log: g.log, snaps: snaps, applied: &g.applied, committed: g.trans.announce, last: at,
		gate: g.gate, holder: &g.reads.holder, id: cfg.ID, onApply: cfg.OnApply,
	}
	g.compactor = newCompactor(cfg, g.log)
	g.raft, err = raft.NewRaft(&raft.Config{
		ProtocolVersion:          raft.ProtocolVersionMax,
		LocalID:                  raft.ServerID(cfg.Self),
		HeartbeatTimeout:         cfg.HeartbeatTimeout,
		ElectionTimeout:          cfg.ElectionTimeout,
		LeaderLeaseTimeout:       cfg.HeartbeatTimeout, // no read relies on it, and a shorter one only adds elections
		CommitTimeout:            cfg.idlePause,
		MaxAppendEntries:         maxAppendEntries,
		BatchApplyCh:             true, // appendBatch queues without waiting
		SnapshotInterval:         24 * time.Hour,
		SnapshotThreshold:        math.MaxUint64, // never; see compactor
		NotifyCh:                 g.notify,
		Logger:                   newHCLog(cfg.Logger),
		NoSnapshotRestoreOnStart: true, // the state machine keeps its own state
		NoLegacyTelemetry:        true,
	}, fsm, g.log, g.votes, snaps, g.trans)
	if err != nil {
		_ = g.trans.Close()
		return err
	}
	state := g.raft.State
	leads := func() bool { return state() == raft.Leader }
	g.log.tail.leads.Store(&leads)
	g.trans.state.Store(&state)
	commit := g.commitIndex
	g.trans.commit.Store(&commit)
	members := g.Members
	g.trans.first.members.Store(&members)
	g.raft.RegisterObserver(raft.NewObserver(g.observe, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	}))
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.local.run, g.remote.run = g.readAsLeader, func() (uint64, error) { return g.askLeader(nil) }
	g.appends.run = g.appendBatch
	g.forwards.init(g.forwardBatch)
	g.lead.Store(&leadership{changed: make(chan struct{})})
	g.updateLeadership()
	ended := g.ended
	g.layer.gone.Store(&ended)
	g.wg.Add(2)
	go g.watchLeadership()
	go g.watchLog()
	g.wg.Go(g.serveTerms)
	g.wg.Go(g.probeLog)
	g.wg.Go(func() { g.compactor.run(g.ctx) })
	g.wg.Go(g.catchUpAfterLosses)
	g.wg.Go(g.reads.renewLoop)
	if cfg.Heartbeats != nil {
		g.wg.Go(func() { cfg.Heartbeats.receiveFor(g) })
	}
	for s, h := range g.handlers() {
		cfg.Peer.HandleGroup(s, cfg.Channel, h)
	}
	return nil
}

// handlers returns the peer services that the other members call.
func (g *Group) handlers() map[peer.Service]peer.Handler {
	return map[peer.Service]peer.Handler{
		peer.ServicePropose:      g.servePropose,
		peer.ServiceProposeBatch: g.serveProposeBatch,
		peer.ServiceReadIndex:    g.serveReadIndex,
		peer.ServiceTerm:         g.serveTerm,
		peer.ServiceReadLease:    g.serveLease,
	}
}

// ID returns the group's number.
func (g *Group) ID() cluster.GroupID { return g.cfg.ID }

// Bootstrap starts a new group with the given voters, which must include this node. Every voter
// may call it with the same list. It does nothing if this member already has state.
func (g *Group) Bootstrap(voters []Member) error {
	var c raft.Configuration
	for _, m := range voters {
		s := raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.ID)}
		if !m.Voter {
			s.Suffrage = raft.Nonvoter
		}
		c.Servers = append(c.Servers, s)
	}
	err := g.raft.BootstrapCluster(c).Error()
	if errors.Is(err, raft.ErrCantBootstrap) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("group %d: cannot bootstrap: %w", g.cfg.ID, err)
	}
	return nil
}

// WaitApplied waits until this node's state machine has applied index, which
// Propose or ReadIndex returned.
func (g *Group) WaitApplied(ctx context.Context, index uint64) error {
	return g.applied.wait(ctx, index)
}

// Applied returns the index of the last entry that the state machine has applied.
func (g *Group) Applied() uint64 { return g.applied.index.Load() }

// closeTimeout bounds each step of Close that depends on other members.
const closeTimeout = 3 * time.Second

// Close transfers leadership if this node has it, and stops the member. Once it returns, the
// state machine is no longer in use and the caller must close it.
func (g *Group) Close() error {
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		return nil
	}
	g.closed = true
	g.mu.Unlock()
	if g.IsLeader() {
		ctx, cancel := context.WithTimeout(g.ctx, closeTimeout)
		if err := g.TransferLeadership(ctx); err != nil {
			g.cfg.Logger.Debug("failed to transfer leadership", "err", err)
		}
		cancel()
	}
	return g.stop()
}

// stop stops the member without transferring leadership.
func (g *Group) stop() error {
	g.reads.stopped.Store(true)
	for s := range g.handlers() {
		g.cfg.Peer.HandleGroup(s, g.cfg.Channel, nil)
	}
	g.cancel()
	g.applied.close()
	g.log.tail.end()
	// At shutdown, Raft abandons the futures of entries that are queued for the state machine,
	// so let them drain first.
	drained := make(chan struct{})
	go func() {
		g.proposals.Wait()
		close(drained)
	}()
	select {
	case <-drained:
	case <-time.After(closeTimeout):
		g.cfg.Logger.Warn("raft group closed with commands in flight")
	}
	stopped := g.raft.Shutdown()
	_ = g.trans.Close()
	g.log.retry.stopped.Store(true)
	err := stopped.Error()
	g.haltOnce.Do(func() { close(g.halted) })
	g.wg.Wait()
	g.local.wait()
	g.remote.wait()
	g.reads.remote.wait()
	g.voters.wg.Wait()
	defer g.cfg.Budget.remove(g.compactor)
	return errors.Join(err, g.log.Close(), g.lock.Close())
}
