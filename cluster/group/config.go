package group

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/leaseclock"
	"github.com/hawserfs/hawser/internal/runner"
)

// LogStore names a kind of Raft log store.
type LogStore string

// The log stores.
const (
	LogWAL    LogStore = "wal"    // segment files, with one sync per append
	LogBoltDB LogStore = "boltdb" // raft-boltdb, with two syncs per append
)

// Config configures this node's member of a group.
type Config struct {
	ID      cluster.GroupID
	Self    cluster.NodeID
	Dir     string   // holds the log and snapshots in transit; must be on the state machine's file system
	Log     LogStore // default LogWAL
	Peer    *peer.Endpoint
	Resolve func(cluster.NodeID) (addr string, ok bool) // returns the address of a node's peer endpoint
	Machine cluster.StateMachine                        // owned by the caller; Close does not close it
	Logger  *slog.Logger
	Runner  *runner.Runner         // reports failed compactions; nil only logs them
	Admit   func(cmd []byte) error // an error makes Propose fail at once; nil admits every command
	Leases  *LeaseConfig           // nil disables read leases

	// Channel is the id under which the members call each other; default ID. A group that replaces
	// another one needs a channel of its own, so that the members of the two never meet.
	Channel cluster.GroupID

	Heartbeats *Heartbeats // shared by the groups on Peer; if nil, an idle group sends its own heartbeats
	Budget     *LogBudget  // shared by the groups on one disk; if nil, only the number of entries is limited

	// QuiesceOnlyNonVoters makes an idle leader use Heartbeats only for its non-voters.
	QuiesceOnlyNonVoters bool

	HeartbeatTimeout  time.Duration // time without a heartbeat after which a follower campaigns; default 1 s
	ElectionTimeout   time.Duration // default HeartbeatTimeout
	CommitTimeout     time.Duration // delay before a leader sends followers a new commit index; default 2 ms
	SnapshotInterval  time.Duration // how often the log's length is checked; default 30 s
	SnapshotThreshold uint64        // number of new log entries that triggers a compaction; default 20,000
	TrailingLogs      uint64        // log entries kept for lagging members; default 50,000
	SegmentSize       int           // bytes in a WAL segment; default 64 MiB, or less under a small Budget
	MaxProposalBytes  int64         // limit for the commands in flight on a leader; default 64 MiB

	// WriteFault, if not nil, is called before each write of the log, term or vote. An error
	// fails that write. It lets tests of whole nodes inject disk faults.
	WriteFault func() error
	// TimeOfDay is the clock of Group.Now. Nil means the machine's. No timeout or lease uses it.
	TimeOfDay func() cluster.Time
	// OnApply, if not nil, is called with each command that the member has applied and its result,
	// before the proposer gets that. It must neither block nor keep the bytes. It is meant for tests.
	OnApply func(cluster.GroupID, cluster.Entry, []byte)

	openDisk  func() (diskLog, error)                          // replaces the log in Dir, for tests
	clock     func() time.Duration                             // the clock of read leases; default leaseclock.Now
	idlePause time.Duration                                    // interval of Raft's requests to a follower that is up to date
	turnTimer func(begun time.Time, turn int) <-chan time.Time // fires at a turn of a fast election
}

// maxAppendEntries limits the entries in one append, both to the disk and to a follower.
const maxAppendEntries = 512

// withDefaults validates the configuration and fills in its defaults.
func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Self == "":
		return c, errors.New("group: set Config.Self to the node's name")
	case c.Dir == "":
		return c, errors.New("group: set Config.Dir to a directory for the log")
	case c.Peer == nil || c.Machine == nil || c.Resolve == nil:
		return c, errors.New("group: set Config.Peer, Config.Machine and Config.Resolve")
	}
	switch c.Log {
	case "":
		c.Log = LogWAL
	case LogWAL, LogBoltDB:
	default:
		return c, fmt.Errorf("group: unknown log format %q: use %q or %q", c.Log, LogWAL, LogBoltDB)
	}
	c.Channel = cmp.Or(c.Channel, c.ID)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Runner = cmp.Or(c.Runner, runner.New(c.Logger))
	c.Logger = c.Logger.With("group", uint32(c.ID))
	if c.HeartbeatTimeout <= 0 {
		c.HeartbeatTimeout = time.Second
	}
	c.ElectionTimeout = max(c.ElectionTimeout, c.HeartbeatTimeout)
	if c.CommitTimeout <= 0 {
		c.CommitTimeout = 2 * time.Millisecond
	}
	if c.idlePause == 0 {
		c.idlePause = max(c.CommitTimeout, c.HeartbeatTimeout/idleRounds)
	}
	if c.clock == nil {
		c.clock = leaseclock.Now
	}
	if c.turnTimer == nil {
		c.turnTimer = turnTimer
	}
	if c.SnapshotInterval <= 0 {
		c.SnapshotInterval = 30 * time.Second
	}
	c.SnapshotThreshold = cmp.Or(c.SnapshotThreshold, 20_000)
	c.TrailingLogs = cmp.Or(c.TrailingLogs, 50_000)
	if c.SegmentSize <= 0 {
		c.SegmentSize = c.Budget.segmentSize()
	}
	if c.MaxProposalBytes <= 0 {
		c.MaxProposalBytes = 64 << 20
	}
	c.MaxProposalBytes = max(c.MaxProposalBytes, 2*cluster.MaxCommand)
	return c, nil
}

// Now returns the time of day with which this member's proposers stamp their commands.
func (g *Group) Now() cluster.Time {
	if g.cfg.TimeOfDay == nil {
		return cluster.Time(time.Now().UnixNano())
	}
	return g.cfg.TimeOfDay()
}
