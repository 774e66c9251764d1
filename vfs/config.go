package vfs

import (
	"context"
	"log/slog"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// A Group is a volume's Raft group as System uses it; *group.Group is one.
type Group interface {
	// Propose commits a command and returns its index and result. An error
	// says that its outcome is unknown.
	Propose(ctx context.Context, cmd []byte) (index uint64, result []byte, err error)
	// ReadIndex returns an index at which a read is linearizable.
	ReadIndex(ctx context.Context) (uint64, error)
	// WaitApplied waits until this node has applied index.
	WaitApplied(ctx context.Context, index uint64) error
	// Applied returns the last index that this node has applied.
	Applied() uint64
	// IsLeader reports whether this node leads the group.
	IsLeader() bool
}

// A Mount is a volume that System is to serve.
type Mount struct {
	Volume
	Group Group
	Lease ReadLease   // nil: every linearizable read takes a read index from Group
	View  volume.View // of what this node has applied
	// Snapshot returns the present state, which the caller closes, or nil if
	// the state is closed; *fsm.Machine has it. Without it, reads of a file
	// that is written all the time may fail with EAGAIN.
	Snapshot func() *fsm.Snapshot
	// Changes counts how often clients were shown the volume, or not any more, but for the
	// first time: the list's change attribute, which is the same on all nodes, grows by it.
	Changes uint64
	// Subscribe makes fn be called with the events of each batch that is
	// applied; *fsm.Machine has it.
	Subscribe func(fn func(index uint64, events []any)) (cancel func())
}

// A Placer puts blobs on replica sets; *placement.Placement is one.
type Placer interface {
	Put(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error)
	PutOwned(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placement.Placed, []cluster.BlobID, error)
	PutCoded(ctx context.Context, g cluster.GroupID, code cluster.Code, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placement.Placed, []cluster.BlobID, error)
}

// A BlobReader reads blobs from any of their members; *placement.Placement is one.
type BlobReader = placement.Reader

// Config says what a System is made of. Key, Node, Placer, Blobs, Now and
// Nonce must be set.
type Config struct {
	Key    HandleKey
	Node   cluster.NodeID
	Placer Placer
	Blobs  BlobReader
	Now    func() cluster.Time
	Nonce  func() uint64 // a random number, another one each time
	// Objects reads remote blobs, and must bound the time that it takes. nil: such reads fail.
	Objects ObjectReader
	// ThrottleWarm, if not nil, delays Warm after it has fetched n bytes from a remote.
	ThrottleWarm func(ctx context.Context, remote cluster.RemoteID, n int) error
	// Space returns how many bytes of files of a class fit on the disks in all, how
	// many more on what is free, and how many more clients may write. nil: not known.
	Space func(VolumeID, cluster.Class) (total, free, avail uint64)
	// NoSpace reports whether there is no room for what clients write to files of a
	// class. It is called for each WRITE. nil: there always is.
	NoSpace func(VolumeID, cluster.Class) bool
	// MetadataFull reports whether a volume has no space for more metadata, so that writes
	// and new names get ENOSPC. It must not block. nil: there always is space.
	MetadataFull func(VolumeID) bool
	// Locator lets Striping find the nodes of a file. nil: every Striping is empty.
	Locator Locator
	// Fenced is called when this front-end's writer of a volume was fenced:
	// the locks of its clients there are gone. It must not block. nil: not told.
	Fenced func(VolumeID)
	// AwaitLease waits until it is certain that no other node has taken over any of this
	// front-end's clients, and returns false if it cannot be. It is called before a new
	// writer makes its first change for a client. nil: there are no takeovers.
	AwaitLease func(context.Context) bool
	// Level returns the cluster's feature level, which limits the commands that this
	// front-end may propose. It must not block. nil: cluster.NewestLevel.
	Level func() cluster.Level
	// Parents, if not nil, learns the directory of each file that is looked up, listed or created.
	Parents *activity.Parents

	Logger *slog.Logger

	CacheBytes int64          // blob cache; 0: 256 MiB
	DiskCache  blobcache.Tier // below the blob cache; nil: none
	HeldFile   int64          // unstable bytes held of one file; 0: 64 MiB
	HeldTotal  int64          // unstable bytes held in all; 0: 1 GiB
	ReadAhead  int64          // bytes read ahead of a sequential reader; 0: 8 MiB, below 0: none

	HoldFor      time.Duration // how long unstable data is held at most; 0: 5 s
	TouchEvery   time.Duration // how often access times are committed; 0: 10 s
	ReleaseEvery time.Duration // how often unlinked files are let go, and the janitor looks; 0: 1 s
	Stale        time.Duration // how old a relaxed read may be at most; 0: 2 s

	// SealLease is how long sealed trees are read without contact to a quorum. It must
	// be the same on all nodes. 0: 3 s.
	SealLease time.Duration
	// NoSealLeaseReads makes reads of sealed trees take a read index like other reads.
	NoSealLeaseReads bool
	// ClientLease is how long a client may use a delegation without contact to its
	// server. 0: 1 min.
	ClientLease time.Duration
}

func (c Config) withDefaults() Config {
	def := func(v *int64, d int64) {
		if *v == 0 {
			*v = d
		}
	}
	dur := func(v *time.Duration, d time.Duration) {
		if *v == 0 {
			*v = d
		}
	}
	def(&c.CacheBytes, 256<<20)
	def(&c.HeldFile, 64<<20)
	def(&c.HeldTotal, 1<<30)
	def(&c.ReadAhead, 8<<20)
	dur(&c.HoldFor, 5*time.Second)
	dur(&c.TouchEvery, 10*time.Second)
	dur(&c.ReleaseEvery, time.Second)
	dur(&c.Stale, 2*time.Second)
	dur(&c.SealLease, 3*time.Second)
	dur(&c.ClientLease, time.Minute)
	if c.Level == nil {
		c.Level = func() cluster.Level { return cluster.NewestLevel }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}
