package segment

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/errors/oserror"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// smallRead is the length, in bytes, below which a read is copied instead of awaited in the page cache.
const smallRead = 64 << 10

// maxGap is the most bytes between a record's head and the wanted data that are read only to save
// a second request. An SSD transfers them in about the time that a request takes.
const maxGap = 256 << 10

// Read reads and verifies the checksum blocks that contain n bytes of a blob at offset off. The
// caller releases the result.
//
// Errors: ENOBLOB, ECORRUPT (the copy is corrupt), EIO, EINVAL (the range is empty or outside
// the blob), EDISK (the store is closed or rebuilding its index, or all its reads hang or fail),
// EAGAIN (the process is out of file descriptors, or the read has waited too long for its turn).
func (s *Store) Read(ctx context.Context, key cluster.BlobKey, off, n uint32) (Blocks, error) {
	return s.readBlocks(ctx, key, off, n, nil)
}

// ReadInto is Read into dst. It makes no copy if the range consists of whole checksum
// blocks. After an error, dst may contain any bytes.
func (s *Store) ReadInto(ctx context.Context, key cluster.BlobKey, off uint32, dst []byte) error {
	b, err := s.readBlocks(ctx, key, off, uint32(len(dst)), dst)
	if err != nil {
		return err
	}
	if len(b.Data) != len(dst) {
		copy(dst, b.Data[off-b.Off:])
	}
	b.Release()
	return nil
}

// readBlocks implements Read. The result's Data is dst if their lengths are equal.
func (s *Store) readBlocks(ctx context.Context, key cluster.BlobKey, off, n uint32, dst []byte) (Blocks, error) {
	defer s.ioLog.End(s.ioLog.Begin(key))
	cost, err := s.admitRead(ctx, n)
	if err != nil {
		return Blocks{}, err
	}
	defer s.readQueue.Leave(cost)
	if err := s.enter(); err != nil {
		return Blocks{}, err
	}
	defer s.leave()
	if err := ctx.Err(); err != nil {
		return Blocks{}, err
	}
	info, loc, err := s.idx.lookup(key)
	if err != nil {
		return Blocks{}, err
	}
	user := ioqueue.UserOf(ctx)
	for {
		if n == 0 || uint64(off)+uint64(n) > uint64(info.Len) {
			return Blocks{}, fmt.Errorf("segment: range %d+%d is outside blob %v of %d bytes: %w", off, n, key.Blob, info.Len, cluster.EINVAL)
		}
		b, err := s.readAt(user, info, loc, off, n, dst)
		if errors.Is(err, cluster.EIO) && s.recovers() {
			b, err = s.readAgain(user, info, loc, off, n, dst)
		}
		if err == nil {
			s.read.Add(uint64(len(b.Data)))
			return b, nil
		}
		// The record's space may have been reclaimed and reused during the read.
		info2, loc2, err2 := s.idx.lookup(key)
		if err2 != nil {
			return Blocks{}, err2
		}
		if loc2 == loc {
			if errors.Is(err, cluster.ECORRUPT) || errors.Is(err, cluster.EIO) {
				s.badGet.Add(1)
				if s.opts.Damaged != nil {
					s.opts.Damaged(key, err)
				}
			}
			return Blocks{}, err
		}
		info, loc = info2, loc2
	}
}

// readAgain follows a readAt that has failed with EIO. A copy counts as unreadable only if it fails again
// while the disk answers other reads. A brief fault of the whole disk would otherwise give clients
// errors instead of a delay, and get the store retired.
func (s *Store) readAgain(user ioqueue.User, info Info, loc location, off, n uint32, dst []byte) (Blocks, error) {
	err := s.readsFail()
	if err == nil {
		return s.readAt(user, info, loc, off, n, dst)
	}
	if isDiskError(err) {
		_ = s.fail("reading", err)
		err = s.outOfService("reading", err)
	}
	return Blocks{}, err
}

func (s *Store) readAt(user ioqueue.User, info Info, loc location, off, n uint32, dst []byte) (Blocks, error) {
	key := info.Key
	f, err := s.segmentToRead(loc.seg)
	switch {
	case errors.Is(err, errUnresponsive):
		return Blocks{}, err
	case oserror.IsNotExist(err):
		return Blocks{}, fmt.Errorf("segment: blob %v: segment %d is missing: %w", key.Blob, loc.seg, cluster.ECORRUPT)
	case descriptors.Exhausted(err):
		return Blocks{}, s.ioError("opening a segment", err)
	case err != nil:
		return Blocks{}, fmt.Errorf("segment: blob %v: %w: %w", key.Blob, err, cluster.EIO)
	}
	defer f.drop()
	r := s.beginRead(user, f, info, loc, off, n)
	before := int(max(r.headLen, r.at-r.from))
	var buf *bufpool.Buffer
	data := dst
	if len(dst) == r.n {
		buf = bufpool.Get(before)
	} else {
		buf = bufpool.Get(before + r.n)
		data, dst = buf.B[before:], nil
	}
	header := buf.B[:r.headLen]
	wanted := buf.B[before-int(r.at-r.from):] // from r.from on, without dst
	if dst == nil {
		err = s.readOwn(f, wanted, r.from)
	} else {
		err = s.readSegment(f, wanted, dst, r.from)
	}
	if err == nil && r.from != loc.off {
		header, err = s.readHead(f, loc, header)
	}
	if errors.Is(err, errUnresponsive) {
		return Blocks{}, err // the disk may still write to buf
	}
	if err != nil {
		buf.Release()
		return Blocks{}, fmt.Errorf("segment: blob %v in segment %d at %d: %w: %w", key.Blob, loc.seg, loc.off, err, cluster.EIO)
	}
	sums, ok := s.sumsOf(header, info, loc, len(data))
	if !ok {
		buf.Release()
		return Blocks{}, fmt.Errorf("segment: blob %v: no such record in segment %d at %d: %w", key.Blob, loc.seg, loc.off, cluster.ECORRUPT)
	}
	sums = sums[4*r.first : 4*(r.last+1)]
	if i := sums.Verify(data); i >= 0 {
		buf.Release()
		return Blocks{}, fmt.Errorf("segment: blob %v: block %d in segment %d at %d is corrupt: %w", key.Blob, r.first+i, loc.seg, loc.off, cluster.ECORRUPT)
	}
	return NewBlocks(uint32(r.first*checksum.Block), info.Len, data, sums, buf), nil
}

// A recordRead locates the checksum blocks that a read needs.
type recordRead struct {
	first, last int   // the blocks' numbers
	at          int64 // their offset in the segment
	n           int   // their bytes
	from        int64 // where the request for them begins: at the record if it includes the head, or else at them
	headLen     int64
}

// beginRead prepares a read of n bytes of a blob at off, so that the head and the data cost one wait for the
// disk. A head near the data is part of the same request. beginRead asks the disk for a distant head without
// waiting, so the caller must read the data first.
func (s *Store) beginRead(user ioqueue.User, f *file, info Info, loc location, off, n uint32) recordRead {
	r := recordRead{headLen: headLen(int(info.Len))}
	r.first, r.last = blocksOf(off, n)
	gap := r.first * checksum.Block
	r.n = min((r.last+1)*checksum.Block, int(info.Len)) - gap
	r.at = loc.off + r.headLen + int64(gap)
	r.from = r.at
	f.adviseRandom(readsExactly(user, n, info.Len))
	switch {
	case gap > 0 && s.heads.get(loc) != nil: // the scrubber reads from the start, and must verify the head on the disk
	case gap <= maxGap:
		r.from = loc.off
	default:
		s.requestHead(f, loc.off, int(r.headLen))
	}
	return r
}

// readsExactly reports whether a read of n bytes of a blob bypasses the kernel's read-ahead, which would
// continue into the blobs of other files. Front-ends read ahead by file instead. Only background work gains
// from the kernel's, because it reads whole small blobs in about the order in which they were written.
func readsExactly(user ioqueue.User, n, blobLen uint32) bool {
	return user.Client || n < blobLen || n > pipeSize
}

// readHead returns the head of a record from the cache, or else reads it into buf.
func (s *Store) readHead(f *file, loc location, buf []byte) ([]byte, error) {
	if head := s.heads.get(loc); head != nil {
		return head, nil
	}
	return buf, s.readSegment(f, buf, nil, loc.off)
}

// sumsOf is decodeAt for a read of n bytes. It caches the head if the blob has more than those.
func (s *Store) sumsOf(head []byte, info Info, loc location, n int) (checksum.Sums, bool) {
	sums, ok := s.decodeAt(head, info, loc)
	if !ok {
		s.heads.remove(loc)
	} else if n < int(info.Len) {
		s.heads.add(loc, head[:headerSize+len(sums)])
	}
	return sums, ok
}

// blocksOf returns the first and last checksum block of n bytes at off.
func blocksOf(off, n uint32) (first, last int) {
	return int(off) / checksum.Block, (int(off) + int(n) - 1) / checksum.Block
}

// decodeAt decodes a record's head and returns its checksums, and whether it is the record that
// the index describes.
func (s *Store) decodeAt(head []byte, info Info, loc location) (checksum.Sums, bool) {
	var r record
	sums, ok := r.decode(head, &s.super.uuid, loc.seg, loc.off)
	return sums, ok && r.kind == kindBlob && r.info == info && r.seq == loc.seq
}

// Get appends n bytes of a blob at offset off to dst; see Read.
func (s *Store) Get(ctx context.Context, key cluster.BlobKey, off, n uint32, dst []byte) ([]byte, error) {
	b, err := s.Read(ctx, key, off, n)
	if err != nil {
		return dst, err
	}
	defer b.Release()
	return append(dst, b.Data[off-b.Off:][:n]...), nil
}

// Stat describes a blob, or fails with ENOBLOB.
func (s *Store) Stat(key cluster.BlobKey) (Info, error) {
	if err := s.enter(); err != nil {
		return Info{}, err
	}
	defer s.leave()
	info, _, err := s.idx.lookup(key)
	return info, err
}

// List returns up to n blobs of a group with keys after the key after, in order.
func (s *Store) List(group cluster.GroupID, after cluster.BlobKey, n int) ([]Info, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	after.Group = group
	infos := make([]Info, 0, min(n, 1024))
	k := blobKey(after)
	err := s.ascend(append(k[:], 0), &group, func(i Info, _ location) bool {
		if len(infos) < n {
			infos = append(infos, i)
		}
		return len(infos) < n
	})
	return infos, err
}

// ascend calls fn for each blob with a key of at least from, until fn returns false. If group is
// not nil, it stops at the end of that group.
func (s *Store) ascend(from []byte, group *cluster.GroupID, fn func(Info, location) bool) error {
	upper := []byte{keyBlob + 1}
	if group != nil && *group != ^cluster.GroupID(0) {
		end := blobKey(cluster.BlobKey{Group: *group + 1})
		upper = end[:5]
	}
	it, err := s.idx.db.newIter(from, upper)
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		info, loc, ok := parseBlobValue(parseBlobKey(it.Key()), it.Value())
		if !ok {
			it.Close()
			return s.idx.readError(errBadEntry)
		}
		if !fn(info, loc) {
			break
		}
	}
	return s.idx.readError(it.Close())
}

// Verify reads every blob and calls fn with each result, until fn returns false or ctx ends. It
// may skip blobs that are added or deleted concurrently.
func (s *Store) Verify(ctx context.Context, fn func(Info, error) bool) error {
	from := []byte{keyBlob}
	for {
		var infos []Info
		if err := s.enter(); err != nil {
			return err
		}
		err := s.ascend(from, nil, func(i Info, _ location) bool {
			infos = append(infos, i)
			return len(infos) < 1000
		})
		s.leave()
		if err != nil || len(infos) == 0 {
			return err
		}
		for _, i := range infos {
			b, err := s.Read(ctx, i.Key, 0, i.Len)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err == cluster.ENOBLOB {
				continue
			}
			b.Release()
			if !fn(i, err) {
				return nil
			}
		}
		k := blobKey(infos[len(infos)-1].Key)
		from = append(k[:], 0)
	}
}
