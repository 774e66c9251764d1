package placement

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A SetInfo is a replica set that may be written to.
type SetInfo struct {
	ID      cluster.ReplicaSetID
	Epoch   uint32
	Members []cluster.StoreID
	Copies  uint8 // replicas that the class requires; there may be fewer members
	// Code is set if the set is erasure-coded. Member i then gets shard i+1.
	Code cluster.Code
	// Disk is the set's disk class.
	Disk cluster.DiskClass
	// Place is the set's position among the Places sets of its kind that stripes rotate over.
	// Sets that are not writable now are counted too, so that positions are stable. Places is 0
	// if the set takes no stripes.
	Place, Places uint32
	// Breadth is how many stores the sets of its kind have together, or 0 if that is unknown.
	Breadth uint32
}

// A Map lists the replica sets and locates the stores. Its methods are called for each blob, so
// they must be fast and safe for concurrent use.
type Map interface {
	// Sets returns a group's writable sets for a number of copies, including reduced sets and
	// all disk classes. The result is immutable.
	Sets(g cluster.GroupID, copies uint8) []SetInfo
	// CodedSets is like Sets, for an erasure code.
	CodedSets(g cluster.GroupID, code cluster.Code) []SetInfo
	// Addr returns where a store is, and whether it is thought to be up.
	Addr(id cluster.StoreID) (addr string, up bool)
}

// A Client transfers single copies. *blob.Client implements it.
type Client interface {
	Local(id cluster.StoreID) bool
	Put(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, data [][]byte) (segment.Usage, error)
	Get(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off, n uint32) (*blob.Buf, error)
	// GetInto is like Get, but reads into dst, which it never writes after returning. For a
	// remote store it returns promptly when ctx ends.
	GetInto(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off uint32, dst []byte) error
	Delete(ctx context.Context, addr string, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error
}

// Config configures a Placement.
type Config struct {
	Map    Map
	Client Client
	// Relay lets the members of a set forward large blobs to each other. nil: this
	// node sends every replica.
	Relay Relay
	// SpreadChains starts each forwarding chain at a random member. This node's writes then use its
	// connections to all its neighbors, but load the links less evenly than one ring does.
	SpreadChains bool
	// Hedge is the minimum delay before a second put or get is started. The delay grows with the
	// average latency, so that slow disks get no extra load. The default is 200 ms.
	Hedge time.Duration
	// Suspect is how long a store is used only as a last resort after a failure. The default is
	// 3 s.
	Suspect time.Duration
	// Timeout bounds the transfer of one copy. A store that completes no put for half of it has
	// failed. The default is 20 s.
	Timeout time.Duration
	// Ping returns nil if the node at addr responds before ctx ends. It must not
	// queue behind puts. Without it, a store that completes no put for 500 ms (more
	// under load) has failed.
	Ping func(ctx context.Context, addr string) error
	// Down reports whether the cluster has confirmed that a store is down. A store
	// that only the Map says is down may just have sent a heartbeat late: puts avoid
	// it, but try it before they write fewer copies. nil: the Map is always right.
	Down func(cluster.StoreID) bool
	// GivenUp, if not nil, reports whether a store was removed permanently, and whether a node has it
	// open nevertheless. Reads do not wait for such a store. It is called for each read.
	GivenUp func(cluster.StoreID) (givenUp, open bool)
	// Lost, if not nil, reports whether a store has failed, was removed or has been down for long. Puts do
	// not wait for its free space.
	Lost func(cluster.StoreID) bool
	// Stores returns how many stores of a disk class are neither draining nor lost for long.
	// Without it, Options.MinCopies defaults to one.
	Stores func(cluster.DiskClass) int
	// Attempts is the most sets that one put tries. The default is 4.
	Attempts int
	// Full, if not nil, reports whether a store is known to have reached the watermark for
	// client writes. It is called for each blob.
	Full func(id cluster.StoreID) bool
	// Ahead, if not nil, reports whether a store is fuller than most. Puts prefer other stores,
	// except for a stripe unit. It is called for each blob.
	Ahead func(id cluster.StoreID) bool
	// Fill, if not nil, returns the thousandths of a store's capacity that are in use, and whether
	// that is known. Puts then even the stores out, except for a stripe unit. It is called for each blob.
	Fill func(id cluster.StoreID) (thousandths int, known bool)
	// Slow, if not nil, reports whether a store is far slower than its peers. It is then read only if
	// no other store can answer, and written only if no set of the same size is without such a store; see also Options.Urgent.
	// It is called for each blob.
	Slow func(id cluster.StoreID) bool
	// Has, if not nil, reports whether a store of a disk class is known to exist, in which case
	// sets of that class will be created shortly, or when the store returns.
	Has func(cluster.DiskClass) bool
	// Report, if not nil, is called for each copy that a read finds missing or corrupt. It must
	// not block.
	Report func(Problem)
	// Review, if not nil, is called with the outcome of each urgent put, and returns the error to
	// report. It must return nil if and only if err is nil.
	Review func(ctx context.Context, g cluster.GroupID, o Options, err error) error
	// Rand returns a number in [0, n). The default is rand.IntN.
	Rand   func(n int) int
	Logger *slog.Logger
}

// A Problem is a copy that a member should have and could not deliver.
type Problem struct {
	Group cluster.GroupID
	Blob  cluster.BlobID
	Store cluster.StoreID
	Err   error // wraps cluster.ENOBLOB, ECORRUPT or EIO
}

func (c Config) withDefaults() Config {
	c.Hedge = cmp.Or(c.Hedge, 200*time.Millisecond)
	c.Suspect = cmp.Or(c.Suspect, 3*time.Second)
	c.Timeout = cmp.Or(c.Timeout, 20*time.Second)
	c.Attempts = cmp.Or(c.Attempts, 4)
	if c.Full == nil {
		c.Full = func(cluster.StoreID) bool { return false }
	}
	if c.Ahead == nil {
		c.Ahead = func(cluster.StoreID) bool { return false }
	}
	if c.Slow == nil {
		c.Slow = func(cluster.StoreID) bool { return false }
	}
	if c.Has == nil {
		c.Has = func(cluster.DiskClass) bool { return false }
	}
	if c.Stores == nil {
		c.Stores = func(cluster.DiskClass) int { return 1 }
	}
	if c.Rand == nil {
		c.Rand = rand.IntN
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// A Placement writes and reads blobs. Reads and writes share their observations of each store's
// health and latency. It is safe for concurrent use.
type Placement struct {
	cfg    Config
	stores stores
	cycles cycleCache
	puts   latencyAverage
	gets   latencyAverage
	budget hedgeBudget

	hedges, reduced atomic.Uint64
}

// Counters count puts since New.
type Counters struct {
	Hedged  uint64 // were also sent to a second set because a store was slow
	Reduced uint64 // succeeded with fewer replicas than Options.Copies
}

// Counters returns the current counts.
func (p *Placement) Counters() Counters {
	return Counters{Hedged: p.hedges.Load(), Reduced: p.reduced.Load()}
}

// New returns a Placement.
func New(cfg Config) *Placement {
	return &Placement{cfg: cfg.withDefaults()}
}

// Placed says where a blob was put.
type Placed struct {
	Blob  cluster.BlobID
	Set   cluster.ReplicaSetID
	Epoch uint32
	Len   uint32
	CRC   uint32 // crc32c of the whole blob
	// Abandoned is an earlier attempt that failed or was too slow, or 0. Only the function
	// Place sets it, also with an error.
	Abandoned cluster.BlobID
}
