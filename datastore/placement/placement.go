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
	// Local reports whether a store is on this node and its disk responds.
	Local(id cluster.StoreID) bool
	// Hosts reports whether a store is on this node, even if its disk hangs.
	Hosts(id cluster.StoreID) bool
	Put(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, o blob.PutOptions, sums checksum.Sums, data [][]byte) (segment.Usage, error)
	Get(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off, n uint32) (*blob.Buf, error)
	// GetInto is like Get, but reads into dst, which it never writes after returning. For a
	// remote store it returns promptly when ctx ends.
	GetInto(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off uint32, dst []byte) error
	Delete(ctx context.Context, addr string, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error
}

// A Status is what the cluster knows about a store. An unknown store has the zero value.
type Status struct {
	// Down says that the cluster has confirmed that the store is down. A store that only the Map
	// says is down may just have sent a heartbeat late: puts avoid it, but try it before they write fewer copies.
	Down bool
	// Lost says that the store has failed, was removed or has been down for long. Puts do not wait
	// for its free space.
	Lost bool
	// Readable says that the store is lost, but may still answer reads.
	Readable bool
	// GivenUp says that the store was removed permanently. Reads do not wait for it.
	GivenUp bool
	// Full says that the store has reached the watermark for client writes.
	Full bool
	// Ahead says that the store is fuller than most. Puts prefer other stores, except for a stripe unit.
	Ahead bool
	// Slow says that the store is far slower than its peers. It is then read only if no other store can
	// answer, and written only if no set of the same size is without such a store; see also Options.Urgent.
	Slow bool
	// Measured says that Fill is known.
	Measured bool
	// Fill is the thousandths of the store's capacity that are in use. Puts even the stores out,
	// except for a stripe unit.
	Fill int
}

// A Monitor reports the state of the cluster's stores. It must be safe for concurrent use. Status and
// Usable are called for each blob, so they must be fast.
type Monitor interface {
	Status(id cluster.StoreID) Status
	// Usable returns how many stores of a disk class are neither draining nor lost.
	Usable(disk cluster.DiskClass) int
	// Misses reports whether a store of a disk class is lost, and neither removed nor draining.
	Misses(disk cluster.DiskClass) bool
	// Has reports whether a store of a disk class is known to exist, in which case sets of that
	// class will be created shortly, or when the store returns.
	Has(disk cluster.DiskClass) bool
	// Ping returns nil if the node at addr responds before ctx ends. It must not queue behind puts.
	Ping(ctx context.Context, addr string) error
}

// Config configures a Placement. The fields up to Review are required.
type Config struct {
	Map     Map
	Monitor Monitor
	Client  Client
	Relay   Relay
	// Report is called for each copy that a read finds missing or corrupt. It must not block.
	Report func(Problem)
	// Review is called with the outcome of each urgent put, and returns the error to report. It must
	// return nil if and only if err is nil.
	Review func(ctx context.Context, g cluster.GroupID, o Options, err error) error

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
	// Attempts is the most sets that one put tries. The default is 4.
	Attempts int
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

// A Placer stores blobs. *Placement implements it.
type Placer interface {
	Place(ctx context.Context, g cluster.GroupID, o Options, alloc func() (cluster.BlobID, error), data [][]byte) (placed Placed, abandoned []cluster.BlobID, err error)
}

// Placed says where a blob was put.
type Placed struct {
	Blob  cluster.BlobID
	Set   cluster.ReplicaSetID
	Epoch uint32
	Len   uint32
	CRC   uint32 // crc32c of the whole blob
	// Abandoned is an earlier attempt that failed or was too slow, or 0. Place sets it
	// also with an error.
	Abandoned cluster.BlobID
}
