package segment

import (
	"context"
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A Section locates whole checksum blocks of a blob in a file. The data has not been verified.
// The caller must call Release.
type Section struct {
	Off  uint32 // offset of the section in the blob; a multiple of checksum.Block
	Len  uint32 // length of the blob
	Sums checksum.Sums
	FD   int
	At   int64 // offset in the file
	N    int   // bytes
	file *file
	buf  *bufpool.Buffer
}

// Release releases Sums and FD.
func (s *Section) Release() {
	s.file.drop()
	s.buf.Release()
	*s = Section{}
}

// Section is an alternative to Read for sendfile. The space may be reused before the data is
// sent, so the receiver must verify it and fall back to Read on a mismatch. Section waits
// until the data is in the page cache, so that sending it does not wait for the disk. It returns
// false if that is not possible or anything fails, and the caller must then use Read.
// It waits for its turn until ctx ends.
func (s *Store) Section(ctx context.Context, key cluster.BlobKey, off, n uint32) (Section, bool) {
	defer s.ioLog.End(s.ioLog.Begin(key))
	cost, err := s.admitRead(ctx, n)
	if err != nil {
		return Section{}, false
	}
	defer s.readQueue.Leave(cost)
	if s.enter() != nil {
		return Section{}, false
	}
	defer s.leave()
	info, loc, err := s.idx.lookup(key)
	if err != nil || n == 0 || uint64(off)+uint64(n) > uint64(info.Len) {
		return Section{}, false
	}
	f, err := s.segmentToRead(loc.seg)
	if err != nil {
		return Section{}, false
	}
	read := s.beginRead(ioqueue.UserOf(ctx), f, info, loc, off, n)
	r := Section{Off: uint32(read.first * checksum.Block), Len: info.Len, FD: f.fd, At: read.at, N: read.n, file: f, buf: bufpool.Get(int(read.headLen))}
	if s.makeCached(f, read) {
		if header, err := s.readHead(f, loc, r.buf.B); err == nil {
			if sums, ok := s.sumsOf(header, info, loc, r.N); ok {
				r.Sums = sums[4*read.first : 4*(read.last+1)]
				s.read.Add(uint64(r.N))
				return r, true
			}
		}
	}
	r.Release()
	return Section{}, false
}

// makeCached reports whether the blocks of a read are in the page cache, or could be brought there.
func (s *Store) makeCached(f *file, r recordRead) bool {
	if f.hasPages(r.at, r.n) {
		return true
	}
	const beyondEnd = math.MaxInt64 / 2 // a probe there starts no read
	_, possible := f.cached(beyondEnd)
	return possible && s.awaitPages(f, r.from, r.at, r.n)
}

// hasPages reports whether n bytes at off seem to be in the page cache. The first and the last byte show whether
// the disk is still filling the pages. They are probed last, because a miss costs a request for that page alone.
func (f *file) hasPages(off int64, n int) bool {
	if f.lacksPages(off, n) {
		return false
	}
	if first, _ := f.cached(off); !first {
		return false
	}
	last, _ := f.cached(off + int64(n) - 1)
	return last
}

// cached reports whether the byte at off can be read without waiting for a disk; see readCached.
func (f *file) cached(off int64) (cached, possible bool) {
	var b [1]byte
	n, possible := readCached(f.fd, [][]byte{b[:]}, off)
	return n == 1, possible
}
