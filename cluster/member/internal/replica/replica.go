// Package replica protects this node's replicas of the Raft groups against
// divergence and corruption.
//
// A Ledger decides whether an empty replica may bootstrap its group. A comparison
// commits a mark, at which every replica takes a snapshot and hashes it in the
// background. A replica that is outvoted or corrupt records that in its directory and
// restarts the process, which also drops everything that was derived from its state.
// Open then sets the directory aside, provided that the other members have a quorum,
// and the leader fills the empty replica. The old directory is deleted once a
// comparison has verified the new one. A replica that the disk cannot read takes the
// same path; see unreadable.go.
//
// # Rare cases
//
// If the disk fails to read a replica that is being deleted anyway, the node only restarts.
package replica

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/peer"
)

// Config describes one replica.
type Config struct {
	ID       cluster.GroupID
	Self     cluster.NodeID
	Dir      string // the log and the state machine
	AsideDir string // where Dir is kept during a rebuild; on the same file system
	Existed  bool   // Dir was created earlier, so that its absence is a loss
	Log      group.LogStore

	Peer    *peer.Endpoint
	Channel cluster.GroupID // as in group.Config, but without a default
	Resolve func(cluster.NodeID) (addr string, ok bool)
	Others  []string // peer addresses of the other nodes
	// OthersCanElect reports whether a quorum of the other voters has complete replicas.
	OthersCanElect func(context.Context) bool
	// OthersAreIntact reports whether the other voters among some members have a quorum of complete
	// replicas without known damage.
	OthersAreIntact func(context.Context, []group.Member) bool

	// OpenMachine completes options that have only the replica's callbacks, and opens the machine.
	OpenMachine func(fsm.Options) (*fsm.Machine, error)
	// OpenGroup starts the Raft member. rebuilt says that it replaces a lost one.
	OpenGroup func(m *fsm.Machine, rebuilt bool) (*group.Group, error)

	QuorumWait   time.Duration // how long Open waits for the others to elect a leader
	CompareEvery time.Duration
	Fault        func(error) // makes the node stop serving and give up its leaderships
	Sick         func(error) // makes the node sick, until it is called with nil
	Restart      func()      // restarts the process; may be nil
	Logger       *slog.Logger
}

// A Replica is this node's member of a group. Its owner closes Group and Machine.
type Replica struct {
	Group   *group.Group
	Machine *fsm.Machine

	cfg       Config
	digests   digests
	comparing chan struct{} // admits one comparison at a time
	reads     failingReads
	discarded atomic.Bool
	lastPanic atomic.Pointer[time.Time]

	mu         sync.Mutex
	damage     *damage // nil if none is known
	stopped    bool    // out of service until the next start
	unverified bool    // rebuilt, and not yet compared
	report     Report  // the latest
	compared   time.Time
}

// Start makes the replica take part in comparisons, in a goroutine of wg, until ctx
// ends. ctx must end before Machine is closed.
func (r *Replica) Start(ctx context.Context, wg *sync.WaitGroup) {
	stopDigests := r.digests.start(ctx, r.Machine, r.cfg.Logger)
	r.cfg.Peer.HandleGroup(peer.ServiceReplica, r.cfg.Channel, r.serve)
	wg.Go(func() {
		defer stopDigests()
		defer r.cfg.Peer.HandleGroup(peer.ServiceReplica, r.cfg.Channel, nil)
		r.comparePeriodically(ctx)
	})
}

// Damaged reports whether the replica is known to be damaged, or cannot be read at present.
func (r *Replica) Damaged() bool {
	if r.reads.failure(0) != nil {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.damage != nil
}

// LastPanic returns when a command last failed with an internal error, or the zero time.
func (r *Replica) LastPanic() time.Time {
	if at := r.lastPanic.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// Problems describes what is known to be wrong with the group's replicas.
func (r *Replica) Problems() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	problems := r.report.Problems()
	if r.damage != nil && len(problems) == 0 {
		problems = append(problems, fmt.Sprintf("the replica on node %s is damaged (%s); rebuilding it needs a quorum of other voters",
			r.cfg.Self, r.damage.Reason))
	}
	return problems
}
