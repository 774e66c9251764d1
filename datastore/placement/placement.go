package placement

import (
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
	Copies  uint8 // what the class asks for; there may be fewer members
	// Code, if it is one, says that member i gets shard i+1 of a blob.
	Code cluster.Code
	// Disk is the class of the disks that its blobs are for.
	Disk cluster.DiskClass
	// Place is the set's among the Places that there are for stripe units: of its kind,
	// counting those that can't be written to now, so that the others' stay. Places 0:
	// it has none.
	Place, Places uint32
}

// A Map says which sets there are and where stores are. Its methods are called
// for each blob: they must be quick, and safe for concurrent use.
type Map interface {
	// Sets returns the writable sets of a group for a number of copies, on disks of
	// whichever class, with those of fewer members, too. The result is not changed afterwards.
	Sets(g cluster.GroupID, copies uint8) []SetInfo
	// CodedSets returns the writable sets of a group for a code, likewise. The
	// result is not changed afterwards.
	CodedSets(g cluster.GroupID, code cluster.Code) []SetInfo
	// Addr returns where a store is, and whether it is thought to be up.
	Addr(id cluster.StoreID) (addr string, up bool)
}

// A Client moves one copy; *blob.Client is one.
type Client interface {
	Local(id cluster.StoreID) bool
	Put(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, data [][]byte) (segment.Usage, error)
	Get(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off, n uint32) (*blob.Buf, error)
	// GetInto is Get into dst, which it does not write to after it has returned. For
	// a store of another node it returns soon after ctx has ended.
	GetInto(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey, off uint32, dst []byte) error
	Delete(ctx context.Context, addr string, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error
}

// Config is what a Placer and a Reader work with.
type Config struct {
	Map    Map
	Client Client
	// Relay lets the members of a set forward large blobs to each other. nil: this
	// node sends every replica.
	Relay Relay
	// Hedge is how long a put or a get may take at least before a second one
	// is started: it is longer where most take long, so that slow disks do
	// not get more to do. 0: 200 ms.
	Hedge time.Duration
	// Suspect is how long a store that failed is only used where there is no
	// other. 0: 3 s.
	Suspect time.Duration
	// Timeout bounds the time that one copy may take. A store that completes no put
	// at all for half of it has failed. 0: 20 s.
	Timeout time.Duration
	// Ping returns nil if the node at addr responds before ctx ends. It must not
	// queue behind puts. Without it, a store that completes no put for 500 ms (more
	// under load) has failed.
	Ping func(ctx context.Context, addr string) error
	// Down reports whether the cluster has confirmed that a store is down. A store
	// that only the Map says is down may just have sent a heartbeat late: puts avoid
	// it, but try it before they write fewer copies. nil: the Map is always right.
	Down func(cluster.StoreID) bool
	// Stores returns how many stores of a disk class are neither lost nor draining.
	// Without it, Options.MinCopies defaults to one.
	Stores func(cluster.DiskClass) int
	// Attempts is how many sets one put tries at most. 0: 4.
	Attempts int
	// Full, if not nil, says whether a store is to take no more of what clients
	// write, as far as is known. It is called for each blob.
	Full func(id cluster.StoreID) bool
	// Has, if not nil, says whether there is a store on a disk of a class, as far as
	// is known: if there is one, sets of its class come in a moment.
	Has func(cluster.DiskClass) bool
	// Report is called, if not nil, with each copy that was asked for and was
	// not there or was damaged. It must not block.
	Report func(Problem)
	// Rand returns a number in [0, n). nil: the runtime's generator.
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
	if c.Hedge == 0 {
		c.Hedge = 200 * time.Millisecond
	}
	if c.Suspect == 0 {
		c.Suspect = 3 * time.Second
	}
	if c.Timeout == 0 {
		c.Timeout = 20 * time.Second
	}
	if c.Attempts == 0 {
		c.Attempts = 4
	}
	if c.Full == nil {
		c.Full = func(cluster.StoreID) bool { return false }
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
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// A Placement puts and gets blobs. Its methods may be called concurrently.
// It is both the Placer and the Reader: they learn from each other which stores
// fail and which are near.
type Placement struct {
	cfg    Config
	stores stores
	cycles cycleCache
	puts   pace
	gets   pace
	budget hedgeBudget
	bulk   bulkLoad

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
	CRC   uint32 // crc32c of the whole
	// Abandoned is an earlier attempt that failed or was too slow, or 0. Only the function
	// Place sets it, also with an error.
	Abandoned cluster.BlobID
}
