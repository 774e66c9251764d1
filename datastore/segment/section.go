package segment

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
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
// sent, so the receiver must verify it and fall back to Read on a mismatch. Section returns
// false if the data is not in the page cache or anything fails, and the caller must then use
// Read.
func (s *Store) Section(key cluster.BlobKey, off, n uint32) (Section, bool) {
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
	head := headLen(int(info.Len))
	first, last := blocksOf(off, n)
	start, end := first*checksum.Block, min((last+1)*checksum.Block, int(info.Len))
	r := Section{Off: uint32(start), Len: info.Len, FD: f.fd, At: loc.off + head + int64(start), N: end - start, file: f, buf: bufpool.Get(int(head))}
	if f.cached(r.At) && f.cached(r.At+int64(r.N)-1) && s.readSegment(f, r.buf.B, nil, loc.off) == nil {
		if sums, ok := s.decodeAt(r.buf.B, info, loc); ok {
			r.Sums = sums[4*first : 4*(last+1)]
			s.read.Add(uint64(r.N))
			return r, true
		}
	}
	r.Release()
	return Section{}, false
}

// cached reports whether the byte at off can be read without waiting for a disk.
func (f *file) cached(off int64) bool {
	var b [1]byte
	return readCached(f.fd, [][]byte{b[:]}, off) == 1
}
