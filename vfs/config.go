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
	// Applied returns the last index that this node has applied, and whose events Machine.Listen has delivered.
	Applied() uint64
	// IsLeader reports whether this node leads the group.
	IsLeader() bool
}

// A Machine is the state machine of a volume's local replica. *fsm.Machine implements it.
type Machine interface {
	// Listen registers fn to receive the events of each applied batch.
	Listen(fn fsm.Listener) (cancel func())
	// Snapshot returns the current state, which the caller closes, or nil if the machine is closed.
	Snapshot() *fsm.Snapshot
}

// A Mount is a volume that System is to serve.
type Mount struct {
	Volume
	Group   Group
	Lease   ReadLease
	Machine Machine
	View    volume.View // the applied state of Machine
	// Changes counts how often the volume was deleted or restored. It contributes to the change
	// attribute of Root, which must be the same on all nodes.
	Changes uint64
	// Generation changes whenever a recovery gives the volume another group. It is 0 for the first one.
	Generation uint64
}

// A Placer puts blobs on replica sets.
type Placer = placement.Placer

// A BlobReader reads blobs from any of their members. *placement.Placement implements it, and documents the methods.
type BlobReader interface {
	Source(c placement.Coded, off uint32) cluster.StoreID
	FillFrom(ctx context.Context, source cluster.StoreID, g cluster.GroupID, c placement.Coded, off uint32, dst []byte) error
	HasSlowStore() bool
}

// A FrontEnd is the NFS server that uses a System. It knows whether its clients are still its own.
// *failover.FrontEnd implements it.
type FrontEnd interface {
	// AwaitLease waits until it is certain that no other node has taken over any of this
	// front-end's clients, and returns false if it cannot be. It is called before a new
	// writer makes its first change for a client.
	AwaitLease(ctx context.Context) bool
	// Fenced is called when this front-end's writer in a volume is fenced, which
	// means that its clients' locks there are gone. It must not block.
	Fenced(id VolumeID)
	// Reclaiming reports whether clients may have yet to reclaim their opens after a recovery.
	Reclaiming() bool
	// Releasing is called before ReleaseClient releases the state of a client in a volume.
	Releasing(id VolumeID, client uint64)
}

// Space decides whether the disks have room for a change. *datapath.Path implements it.
type Space interface {
	// MetadataFull reports whether a volume has no space for more metadata. It must not block.
	MetadataFull(id VolumeID) bool
	// NoSpace reports whether the disks are too full for client writes to files of a class.
	// It is called for each WRITE.
	NoSpace(id VolumeID, class Class) bool
	// Capacity returns the total, free and client-writable capacity for files of a class, in bytes
	// of file data. The total is 0 if it is unknown.
	Capacity(id VolumeID, class Class) (total, free, avail uint64)
	// SpaceReturns reports whether a change of a file that lacks space should get EAGAIN instead of
	// ENOSPC, because garbage is about to make room. need is how many bytes Capacity must then report
	// as available, or 0 if only NoSpace matters. It must not report true indefinitely.
	SpaceReturns(ctx context.Context, id VolumeID, file Attr, need uint64) bool
}

// Config configures a System. The fields up to Purges are required.
type Config struct {
	Key      HandleKey
	Node     cluster.NodeID
	FrontEnd FrontEnd

	// A WRITE asks Space for room, and gives its data to Placer.
	Space  Space
	Placer Placer

	// A READ gets its data from Blobs or Objects, or from another node's cache through Homes.
	Blobs   BlobReader
	Objects ObjectReader
	Homes   *home.Pool
	Locator Locator

	Remotes       RemoteLimits  // paces Warm
	MetadataLoads MetadataLoads // lets Admit delay requests while the metadata disk is saturated
	Control       Controller    // serves the entries of a ControlDir

	Logger *slog.Logger
	Runner *runner.Runner // runs the volumes' background jobs and reports their failures

	Now    func() cluster.Time
	Nonce  func() uint64          // returns a new random number
	Level  func() cluster.Level   // returns the cluster's feature level
	Purges func(volume.View) bool // reports whether a volume has a purge rule; see System.Revalidated

	// Parents, if not nil, learns the directory of each file that is looked up, listed or created.
	Parents *activity.Parents
	// MaxInlineBytes bounds a volume's inline data that waits to be packed. Beyond it, small writes
	// go to blobs. 0: no bound.
	MaxInlineBytes uint64
	// AllDisksSlow sends the reads of all stores through Homes and DiskCache, whatever their disks are.
	AllDisksSlow bool

	CacheBytes int64          // blob cache; 0: 256 MiB
	DiskCache  blobcache.Tier // below the blob cache; nil: none
	ReadAhead  int64          // bytes read ahead of a sequential reader; 0: 8 MiB, below 0: none
	// CacheWrites lets the blob cache keep what has just been written. Otherwise every first read asks a store.
	CacheWrites bool

	MaxTouched int // files whose access times one round commits; 0: 1<<20

	GapWait      time.Duration // longest wait of a read for the WRITEs that a later one has overtaken, see gaps.go; 0: none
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
	def(&c.ReadAhead, 8<<20)
	if c.MaxTouched == 0 {
		c.MaxTouched = 1 << 20
	}
	dur(&c.TouchEvery, 10*time.Second)
	dur(&c.ReleaseEvery, time.Second)
	dur(&c.Stale, 2*time.Second)
	dur(&c.SealLease, 3*time.Second)
	dur(&c.ClientLease, time.Minute)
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
	// LocalIndex returns the result of ReadIndex, if that needs no wait.
	LocalIndex() (uint64, bool)
}
