package segment

import (
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/optrace"
)

// Sizes of the format.
const (
	// Align is the alignment of records and segment headers.
	Align = 4 << 10
	// DefaultSegmentSize is the size of a segment, in bytes.
	DefaultSegmentSize = 256 << 20
	// DefaultIndexCache is the default of Options.IndexCache.
	DefaultIndexCache = 32 << 20
	// MaxPayload is the most bytes that a record holds.
	MaxPayload = cluster.MaxBlob
	// MaxDelete is the most blobs that one Delete takes.
	MaxDelete = 4096
)

// Options configures a store. The zero value suits a real disk.
type Options struct {
	// FS is the file system, by default the operating system's. If its files have no
	// descriptors, holes are written as zeros.
	FS vfs.FS
	// ClusterID must match the store's, and is recorded if the store has none. An empty one
	// matches any.
	ClusterID string
	// UUID is given to a new store. It must be random and unique. If it is zero, one is
	// generated.
	UUID [16]byte
	// SegmentSize is the segment size of a new store, in bytes. It must be a multiple of Align. A small disk
	// gets smaller segments.
	SegmentSize int64
	// Capacity limits the store's size in bytes, for stores that share a disk. If it is 0, only
	// the file system limits it.
	Capacity uint64
	// Reserve is how many bytes of the file system are left for the index and other files. The
	// default is 1 %, but between 64 MiB and 4 GiB.
	Reserve uint64
	// IndexCache is the size of the index's block cache in bytes, by default DefaultIndexCache. Half
	// as much again holds the checksums of blobs that are read in parts.
	IndexCache int64
	// Buffered writes through the page cache even if the file system supports direct I/O.
	Buffered bool
	// MustExist makes Open fail with ErrNoStore, and write nothing, if the
	// directory holds no store.
	MustExist bool
	// Manual disables the background goroutine. The caller must then call Prepare, Compact and Reclaim.
	Manual bool
	// Timeout is how long the disk may take to complete any write, or any read, before it is
	// unresponsive; see Store.Unresponsive. If it is 0, the disk is neither watched nor probed.
	Timeout time.Duration
	// HoldDown is how long the disk of a failed store must pass its probes before the store is
	// reopened. Each relapse doubles it. With MustExist, it also lets Open return a failed but readable
	// store if the disk refuses writes. If it is 0, a failure lasts until the next Open.
	HoldDown time.Duration
	// Reopened is called, if not nil, just before a failed store returns to service.
	Reopened func()
	// Progress, if not nil, is updated while the store is opened, or rebuilds its index.
	Progress *Progress
	// Damaged is called, if not nil, by each Read that finds its copy damaged
	// (ECORRUPT) or unreadable (EIO). It must be quick.
	Damaged func(key cluster.BlobKey, err error)
	Logger  *slog.Logger
}

// Meta records where a blob was placed.
type Meta struct {
	Set   cluster.ReplicaSetID // the replica set that it was written to
	Epoch uint32               // the set's epoch at that time
}

// Info describes a blob in the store.
type Info struct {
	Key  cluster.BlobKey
	Meta Meta
	Len  uint32 // bytes
	CRC  uint32 // crc32c of the whole blob
}

// Blocks is a range of a blob that consists of whole checksum blocks. Only the blob's last block
// may be short. The caller must call Release.
type Blocks struct {
	Off  uint32 // offset of Data in the blob; a multiple of checksum.Block
	Len  uint32 // length of the blob
	Data []byte
	Sums checksum.Sums // one for each block of Data
	buf  *bufpool.Buffer
}

// NewBlocks returns Blocks whose Release releases buf.
func NewBlocks(off, length uint32, data []byte, sums checksum.Sums, buf *bufpool.Buffer) Blocks {
	return Blocks{Off: off, Len: length, Data: data, Sums: sums, buf: buf}
}

// Release frees the memory of Data and Sums.
func (b *Blocks) Release() {
	b.buf.Release()
	*b = Blocks{}
}

// Counters holds the totals since the store was opened.
type Counters struct {
	Syncs   meter.Snapshot // number and duration of log syncs
	Written uint64         // bytes of blobs
	Read    uint64         // bytes of blobs
	Damaged uint64         // reads that found their copy damaged or unreadable
}

// Counters returns the current totals.
func (s *Store) Counters() Counters {
	return Counters{Syncs: s.syncs.Snapshot(), Written: s.written.Load(), Read: s.read.Load(), Damaged: s.badGet.Load()}
}

// IOLog returns the store's running and recent reads and puts.
func (s *Store) IOLog() *optrace.IOLog { return &s.ioLog }

// Usage is how full a store is, in bytes.
type Usage struct {
	Capacity uint64 // the most that the store may occupy
	Used     uint64 // occupied by live blobs
	Free     uint64 // available for new blobs
	Blobs    uint64
}
