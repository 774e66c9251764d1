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
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/home"
)

// A Group is a volume's Raft group. *group.Group implements it.
type Group interface {
	// Propose commits a command and returns its index and result. After an error, the outcome is
	// unknown.
	Propose(ctx context.Context, cmd []byte) (index uint64, result []byte, err error)
	// ReadIndex returns an index at which a read is linearizable.
	ReadIndex(ctx context.Context) (uint64, error)
	// WaitApplied waits until this node has applied index.
	WaitApplied(ctx context.Context, index uint64) error
	// Applied returns the last index that this node has applied, and whose events Mount.Listen has delivered.
	Applied() uint64
	// IsLeader reports whether this node leads the group.
	IsLeader() bool
}

// A Mount is a volume that System is to serve.
type Mount struct {
	Volume
	Group Group
	Lease ReadLease   // nil: every linearizable read takes a read index from Group
	View  volume.View // the local replica's applied state
	// Snapshot is fsm.Machine.Snapshot. It returns the current state, which the caller closes,
	// or nil if the machine is closed. Without it, reads of a continuously written file may fail
	// with EAGAIN, and each change that is refused costs a commit.
	Snapshot func() *fsm.Snapshot
	// Changes counts how often the volume was deleted or restored. It contributes to the change
	// attribute of Root, which must be the same on all nodes.
	Changes uint64
	// Generation changes whenever a recovery gives the volume another group. It is 0 for the first one.
	Generation uint64
	// MoveStep changes whenever the volume may have got new migrants. It is 0 if it has never moved.
	MoveStep uint32
	// Releasing is called before ReleaseClient releases the state of a client in the volume. It may be nil.
	Releasing func(client uint64)
	// Reclaiming reports whether clients may have yet to reclaim their opens after a recovery. It may be nil.
	Reclaiming func() bool
	// Listen is fsm.Machine.Listen. It registers fn to receive the events of each applied batch.
	Listen func(fn fsm.Listener) (cancel func())
	// Subscribe is used if Listen is nil.
	//
	// Deprecated: Set Listen.
	Subscribe func(fn func(index uint64, events []any)) (cancel func())
}

// listen registers fn with Listen, or with Subscribe if only that is set.
func (v *Mount) listen(fn fsm.Listener) (cancel func()) {
	if v.Listen != nil {
		return v.Listen(fn)
	}
	return v.Subscribe(func(index uint64, values []any) {
		for _, value := range values {
			if e, ok := value.(fsm.Event); ok {
				fn(index, []fsm.Event{e})
			}
		}
	})
}

// A Placer puts blobs on replica sets; *placement.Placement is one.
type Placer interface {
	Put(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error)
	PutOwned(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placement.Placed, []cluster.BlobID, error)
	PutCoded(ctx context.Context, g cluster.GroupID, code cluster.Code, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placement.Placed, []cluster.BlobID, error)
}

// A BlobReader reads blobs from any of their members; *placement.Placement is one.
type BlobReader = placement.Reader

// Config configures a System. Key, Node, Placer, Blobs, Now and Nonce are required.
type Config struct {
	Key    HandleKey
	Node   cluster.NodeID
	Placer Placer
	Blobs  BlobReader
	Now    func() cluster.Time
	Nonce  func() uint64 // returns a new random number
	// Objects reads remote blobs, and must bound the time that it takes. nil: such reads fail.
	Objects ObjectReader
	// ThrottleWarm, if not nil, delays Warm after it has fetched n bytes from a remote.
	ThrottleWarm func(ctx context.Context, remote cluster.RemoteID, n int) error
	// Space returns the total, free and client-writable capacity for files of a class, in bytes
	// of file data. If it is nil, the capacity is unknown.
	Space func(VolumeID, cluster.Class) (total, free, avail uint64)
	// NoSpace, if not nil, reports whether the disks are too full for client writes to files of
	// a class. It is called for each WRITE.
	NoSpace func(VolumeID, cluster.Class) bool
	// SpaceReturns, if not nil, reports whether a change of a file that lacks space should get EAGAIN
	// instead of ENOSPC, because garbage is about to make room. need is how many bytes Space must
	// then report as available, or 0 if only NoSpace matters. It must not report true indefinitely.
	SpaceReturns func(ctx context.Context, id VolumeID, file Attr, need uint64) bool
	// MetadataFull reports whether a volume has no space for more metadata, so that writes
	// get ENOSPC. It must not block. nil: there always is space.
	MetadataFull func(VolumeID) bool
	// MaxInlineBytes bounds a volume's inline data that waits to be packed. Beyond it, small writes
	// go to blobs. 0: no bound.
	MaxInlineBytes uint64
	// MetadataLoads lets Admit delay requests while the metadata disk is saturated. nil: it delays none.
	MetadataLoads MetadataLoads
	// Locator lets Striping find the nodes of a file. nil: every Striping is empty.
	Locator Locator
	// Homes shares the caches of the pool for remote data and for data on hard disks. nil: nothing is shared.
	Homes *home.Pool
	// OnHardDisks, if not nil, reports whether Homes also applies to the data on a replica set for a disk class.
	// Reads bypass DiskCache if it reports false for each single member.
	OnHardDisks func(members []cluster.StoreID, class cluster.DiskClass) bool
	// AllHardDisks, if not nil, reports whether all of some stores are hard disks, from which streams load whole blobs.
	AllHardDisks func([]cluster.StoreID) bool
	// Fenced, if not nil, is called when this front-end's writer in a volume is fenced, which
	// means that its clients' locks there are gone. It must not block.
	Fenced func(VolumeID)
	// AwaitLease waits until it is certain that no other node has taken over any of this
	// front-end's clients, and returns false if it cannot be. It is called before a new
	// writer makes its first change for a client. nil: there are no takeovers.
	AwaitLease func(context.Context) bool
	// Level returns the cluster's feature level, which limits the commands that this
	// front-end may propose. It must not block. nil: cluster.NewestLevel.
	Level func() cluster.Level
	// Control serves the entries of a ControlDir. nil: there is no such directory.
	Control Controller
	// Parents, if not nil, learns the directory of each file that is looked up, listed or created.
	Parents *activity.Parents

	Logger *slog.Logger
	// Runner runs the volumes' background jobs and reports their failures. nil: they are only logged.
	Runner *runner.Runner

	CacheBytes int64          // blob cache; 0: 256 MiB
	DiskCache  blobcache.Tier // below the blob cache; nil: none
	HeldFile   int64          // has no effect
	HeldTotal  int64          // has no effect; see System.DirtyLimit
	ReadAhead  int64          // bytes read ahead of a sequential reader; 0: 8 MiB, below 0: none

	MaxTouched int // files whose access times one round commits; 0: 1<<20
	// Purges reports whether a volume has a purge rule; see Revalidator. It may be nil.
	Purges func(volume.View) bool

	GapWait      time.Duration // longest wait of a read for the WRITEs that a later one has overtaken, see gaps.go; 0: none
	HoldFor      time.Duration // has no effect
	TouchEvery   time.Duration // how often access times are committed; 0: 10 s
	ReleaseEvery time.Duration // how often unlinked files are released and freed; 0: 1 s
	Stale        time.Duration // maximum staleness of a relaxed read; 0: 2 s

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
	def(&c.HeldTotal, 1<<30)
	def(&c.ReadAhead, 8<<20)
	if c.MaxTouched == 0 {
		c.MaxTouched = 1 << 20
	}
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
	if c.Runner == nil {
		c.Runner = runner.New(c.Logger)
	}
	return c
}

// A ReadLease orders a volume's reads without a quorum round; *group.LeasedReads is one.
type ReadLease interface {
	// Current reports whether the local replica can serve linearizable reads as it is.
	// forInode covers the commands that have ino in their volume.Effect, or have no scope;
	// forAll covers the whole volume. It waits for no other node.
	Current(ino uint64) (forInode, forAll bool)
	// ReadIndex is like Group.ReadIndex, but may rely on the lease.
	ReadIndex(ctx context.Context) (uint64, error)
}
