package segment

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/descriptors"
)

// The index's keys, big-endian. Offsets and lengths are in units of Align.
//
//	b group blob shard  a blob's location and Info
//	h segment offset    the length of a dead blob record that is to be punched
//	t segment offset    the length of a tombstone whose holes are not punched yet
//	s segment           the end of the records in a full segment, or unlistedEnd
//	p                   the log position that the index covers
//	z page              a part of the summary that Close has left; see summary.go
const (
	keyBlob     = 'b'
	keyHole     = 'h'
	keyTomb     = 't'
	keySealed   = 's'
	keyPosition = 'p'
	keySummary  = 'z'
)

// A position is a point in the log. The index covers everything before it.
type position struct {
	seg uint32
	off int64
	seq uint64 // lower bound for the next record's sequence number
}

// A location is where a blob's record is.
type location struct {
	seg uint32
	off int64
	seq uint64
}

const (
	// neverStall disables Pebble's write stalls. On a full disk, or behind a corrupt
	// table, a stall would never end and would block Close. maxUnflushed bounds
	// the memory instead.
	neverStall = 1 << 20
	// maxUnflushed is how many updates, of about 100 bytes each, the index accepts
	// while it cannot be flushed.
	maxUnflushed = 1 << 19
)

type index struct {
	db      indexDB
	corrupt func(error) // reports corruption to the store

	unreadable func(error) bool // see Store.indexUnreadable

	flushErr  atomic.Pointer[error] // set while flushes fail for lack of space or descriptors
	unflushed atomic.Int64          // updates since the last successful flush
}

// openIndex opens the index, or creates a new one if it is unreadable.
func (s *Store) openIndex() (*index, error) {
	x := &index{corrupt: s.indexCorrupt, unreadable: s.indexUnreadable}
	s.indexing.detached.Store(nil)
	if s.mode == readOnly {
		s.indexing.detached.Store(&errDetached)
	}
	db, err := s.openIndexDB(x.flushEnded)
	if err != nil && s.indexIsToBlame(err) {
		s.log.Warn("index is unreadable and will be rebuilt from the segments", "dir", s.indexDir(), "err", err)
		if err = s.removeIndex(); err == nil {
			db, err = s.openIndexDB(x.flushEnded)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("opening the index: %w", cmp.Or(s.indexWriteError(), err))
	}
	x.db = db
	return x, nil
}

func (x *index) flushEnded(err error) {
	if outOfSpace(err) || descriptors.Exhausted(err) {
		x.flushErr.Store(&err)
		return
	}
	x.flushErr.Store(nil)
	x.unflushed.Store(0)
}

// flushError returns the error of the flush that Pebble is retrying, if any.
func (x *index) flushError() error {
	if p := x.flushErr.Load(); p != nil {
		return *p
	}
	return nil
}

// admit returns ENOSPC if the index cannot be flushed and holds too much in memory.
func (x *index) admit() error {
	if err := x.flushError(); err != nil && x.unflushed.Load() >= maxUnflushed {
		return fmt.Errorf("segment: flushing the index: %w: %w", err, cluster.ENOSPC)
	}
	return nil
}

var errBadEntry = errors.New("malformed entry")

// readError classifies a failed read. A corrupt index says nothing about the
// blob, so callers see an unavailable store, not a missing or corrupt replica.
func (x *index) readError(err error) error {
	switch {
	case err == nil:
		return nil
	case pebble.IsCorruptionError(err) || errors.Is(err, errBadEntry):
		x.corrupt(err)
		return errRebuilding
	case errors.Is(err, errUnresponsive):
		return err
	case errors.Is(err, syscall.EIO) && x.unreadable(err):
		return fmt.Errorf("segment: index: %w: %w", err, cluster.EDISK)
	}
	return fmt.Errorf("segment: index: %w: %w", err, cluster.EIO)
}

func (x *index) close() error { return x.db.Close() }

func blobKey(k cluster.BlobKey) (b [14]byte) {
	b[0] = keyBlob
	binary.BigEndian.PutUint32(b[1:], uint32(k.Group))
	binary.BigEndian.PutUint64(b[5:], uint64(k.Blob))
	b[13] = k.Shard
	return b
}

func parseBlobKey(b []byte) cluster.BlobKey {
	return cluster.BlobKey{
		Group: cluster.GroupID(binary.BigEndian.Uint32(b[1:])),
		Blob:  cluster.BlobID(binary.BigEndian.Uint64(b[5:])),
		Shard: b[13],
	}
}

const blobValueLen = 32

func blobValue(r *record) (b [blobValueLen]byte) {
	be := binary.BigEndian
	be.PutUint32(b[0:], r.seg)
	be.PutUint32(b[4:], uint32(r.off/Align))
	be.PutUint64(b[8:], r.seq)
	be.PutUint32(b[16:], r.info.Len)
	be.PutUint32(b[20:], r.info.CRC)
	be.PutUint32(b[24:], uint32(r.info.Meta.Set))
	be.PutUint32(b[28:], r.info.Meta.Epoch)
	return b
}

func parseBlobValue(k cluster.BlobKey, b []byte) (Info, location, bool) {
	if len(b) != blobValueLen {
		return Info{}, location{}, false
	}
	be := binary.BigEndian
	return Info{
		Key:  k,
		Len:  be.Uint32(b[16:]),
		CRC:  be.Uint32(b[20:]),
		Meta: Meta{Set: cluster.ReplicaSetID(be.Uint32(b[24:])), Epoch: be.Uint32(b[28:])},
	}, location{seg: be.Uint32(b), off: int64(be.Uint32(b[4:])) * Align, seq: be.Uint64(b[8:])}, true
}

// lookup finds a blob.
func (x *index) lookup(k cluster.BlobKey) (Info, location, error) {
	key := blobKey(k)
	v, closer, err := x.db.Get(key[:])
	if err == pebble.ErrNotFound {
		return Info{}, location{}, cluster.ENOBLOB
	}
	if err != nil {
		return Info{}, location{}, x.readError(err)
	}
	defer closer.Close()
	i, l, ok := parseBlobValue(k, v)
	if !ok {
		return i, l, x.readError(errBadEntry)
	}
	return i, l, nil
}

// isHole reports whether the record at loc is dead and waits to be punched.
func (x *index) isHole(loc location) (bool, error) {
	key := placeKey(keyHole, loc.seg, loc.off)
	_, closer, err := x.db.Get(key[:])
	if err == pebble.ErrNotFound {
		return false, nil
	}
	if err != nil {
		return false, x.readError(err)
	}
	return true, closer.Close()
}

func placeKey(kind byte, seg uint32, off int64) (b [9]byte) {
	b[0] = kind
	binary.BigEndian.PutUint32(b[1:], seg)
	binary.BigEndian.PutUint32(b[5:], uint32(off/Align))
	return b
}

func sealedKey(seg uint32) (b [5]byte) {
	b[0] = keySealed
	binary.BigEndian.PutUint32(b[1:], seg)
	return b
}

func summaryKey(page uint32) []byte { return binary.BigEndian.AppendUint32([]byte{keySummary}, page) }

func lenValue(n int64) (b [4]byte) {
	binary.BigEndian.PutUint32(b[:], uint32(n/Align))
	return b
}

func parseLen(b []byte) int64 { return int64(binary.BigEndian.Uint32(b)) * Align }

func (p position) value() (b [16]byte) {
	binary.BigEndian.PutUint32(b[:], p.seg)
	binary.BigEndian.PutUint32(b[4:], uint32(p.off/Align))
	binary.BigEndian.PutUint64(b[8:], p.seq)
	return b
}

func (x *index) position() (position, error) {
	v, closer, err := x.db.Get([]byte{keyPosition})
	if err == pebble.ErrNotFound {
		return position{}, nil
	}
	if err != nil {
		return position{}, err
	}
	defer closer.Close()
	return position{binary.BigEndian.Uint32(v), int64(binary.BigEndian.Uint32(v[4:])) * Align, binary.BigEndian.Uint64(v[8:])}, nil
}

// A span is a byte range of a segment.
type span struct {
	seg    uint32
	off, n int64
}

// each calls fn for each entry of r whose key begins with prefix.
func each(r indexView, prefix byte, fn func(key, value []byte) error) error {
	it, err := r.newIter([]byte{prefix}, []byte{prefix + 1})
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		if err := fn(it.Key(), it.Value()); err != nil {
			it.Close()
			return err
		}
	}
	return it.Close()
}

func parseSpan(key, value []byte) span {
	return span{binary.BigEndian.Uint32(key[1:]), int64(binary.BigEndian.Uint32(key[5:])) * Align, parseLen(value)}
}
