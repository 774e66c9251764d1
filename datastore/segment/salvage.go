package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
)

// A Salvage reads blobs from a store's segments for disaster recovery. It needs no index and
// writes nothing. It also finds deleted blobs that have not been overwritten yet.
type Salvage struct {
	uuid    [16]byte
	files   *fileCache                     // by position in the sorted directory
	records map[cluster.BlobKey][]salvaged // newest first
}

type salvaged struct {
	file uint32
	rec  record
}

// OpenSalvage reads the headers of all records in a store's directory. It calls progress, if not
// nil, before each segment.
func OpenSalvage(fs vfs.FS, dir string, progress func(segment, of int)) (_ *Salvage, err error) {
	fs = cmp.Or(fs, vfs.Default)
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("segment: %w", err)
	}
	names = segmentFiles(names)
	if len(names) == 0 {
		return nil, fmt.Errorf("segment: %s has no segments: is it a directory of node.disks, and is its disk mounted?", dir)
	}
	s := &Salvage{
		files:   newFileCache(fs, func(i uint32) string { return fs.PathJoin(dir, names[i]) }),
		records: map[cluster.BlobKey][]salvaged{},
	}
	defer func() {
		if err != nil {
			s.files.clear()
		}
	}()
	known := false
	sb, ok, err := readSuper(fs, dir)
	if errors.Is(err, errNewerFormat) {
		return nil, fmt.Errorf("segment: %w", err)
	}
	if ok && err == nil {
		s.uuid, known = sb.uuid, true
	}
	// If the superblock is lost, take the UUID from a segment's header.
	for i := 0; !known && i < len(names); i++ {
		f, err := s.files.get(uint32(i))
		if err != nil {
			return nil, fmt.Errorf("segment: %w", err)
		}
		known = s.readUUID(f)
		f.drop()
	}
	if !known {
		return nil, fmt.Errorf("segment: %s has neither a superblock nor a segment with an intact header", dir)
	}
	for i, n := range names {
		if progress != nil {
			progress(i, len(names))
		}
		if err := s.scan(uint32(i), n); err != nil {
			return nil, fmt.Errorf("segment: %s: %w", n, err)
		}
	}
	for _, list := range s.records {
		slices.SortFunc(list, func(a, b salvaged) int { return cmp.Compare(b.rec.seq, a.rec.seq) })
	}
	return s, nil
}

// readUUID takes the store's UUID from a segment's header.
func (s *Salvage) readUUID(f vfs.File) bool {
	var h [Align]byte
	if readFullAt(f, h[:], 0) != nil {
		return false
	}
	uuid := [16]byte(h[12:28])
	if magic, _ := decodeSegmentHeader(h[:], &uuid); magic == 0 {
		return false
	}
	s.uuid = uuid
	return true
}

// scan collects the blob records of a segment.
func (s *Salvage) scan(i uint32, name string) error {
	no, ok := parseName(name, segPrefix)
	if !ok {
		no, _ = parseName(name, freePrefix)
	}
	f, err := s.files.get(i)
	if err != nil {
		return err
	}
	defer f.drop()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	size := st.Size()
	var head [Align]byte
	if err := readFullAt(f, head[:], 0); err == nil {
		if err := checkSegmentVersion(head[:], &s.uuid); err != nil {
			return err
		}
	}
	var long []byte
	for off := int64(Align); off+Align <= size; off += Align {
		if to := f.nextData(off, size); to > off {
			off = to &^ (Align - 1)
			if off+Align > size {
				break
			}
		}
		if err := readFullAt(f, head[:], off); err != nil {
			continue // skip a bad sector
		}
		n, ok := sumsLen(head[:])
		if !ok {
			continue
		}
		b := head[:]
		if headerSize+n > len(b) {
			long = append(long[:0], make([]byte, headerSize+n)...)
			if err := readFullAt(f, long, off); err != nil {
				continue
			}
			b = long
		}
		var r record
		if _, ok := r.decode(b, &s.uuid, no, off); !ok || r.end() > size {
			continue
		}
		if r.kind == kindBlob {
			s.records[r.info.Key] = append(s.records[r.info.Key], salvaged{i, r})
			off = r.end() - Align
		}
	}
	return nil
}

func readFullAt(f vfs.File, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if errors.Is(err, io.EOF) {
		clear(p[n:])
		return nil
	}
	return err
}

// Blobs returns how many blobs were found.
func (s *Salvage) Blobs() int { return len(s.records) }

// Has reports whether a record of the blob was found, even a corrupt one.
func (s *Salvage) Has(key cluster.BlobKey) bool { return len(s.records[key]) > 0 }

// ReadAt fills dst from an offset of a blob, and verifies the blocks that it reads. It uses only
// the records that matches accepts. It returns ENOBLOB if there is none, and ECORRUPT or EIO
// if that range is readable in none.
func (s *Salvage) ReadAt(key cluster.BlobKey, matches func(Info) bool, dst []byte, off uint32) error {
	err := error(cluster.ENOBLOB)
	for _, c := range s.records[key] {
		if !matches(c.rec.info) || uint64(off)+uint64(len(dst)) > uint64(c.rec.info.Len) {
			continue
		}
		if err = s.readAt(c, dst, int(off)); err == nil {
			break
		}
	}
	return err
}

func (s *Salvage) readAt(c salvaged, dst []byte, off int) error {
	info := &c.rec.info
	f, err := s.files.get(c.file)
	if err != nil {
		return fmt.Errorf("segment: blob %v: %w: %w", info.Key.Blob, err, cluster.EIO)
	}
	defer f.drop()
	first, end := off/checksum.Block, checksum.Count(off+len(dst))
	from, to := first*checksum.Block, min(end*checksum.Block, int(info.Len))
	head, blocks := bufpool.Get(int(c.rec.head)), dst
	defer head.Release()
	if to-from != len(dst) {
		buf := bufpool.Get(to - from)
		defer buf.Release()
		blocks = buf.B
	}
	if err := cmp.Or(readFullAt(f, head.B, c.rec.off), readFullAt(f, blocks, c.rec.off+c.rec.head+int64(from))); err != nil {
		return fmt.Errorf("segment: blob %v: %w: %w", info.Key.Blob, err, cluster.EIO)
	}
	var r record
	sums, ok := r.decode(head.B, &s.uuid, c.rec.seg, c.rec.off)
	intact := ok && r.info == *info && sums.Whole(int(info.Len)) == info.CRC
	if !intact || sums[checksum.Size(from):checksum.Size(to)].Verify(blocks) >= 0 {
		return fmt.Errorf("segment: blob %v is corrupt: %w", info.Key.Blob, cluster.ECORRUPT)
	}
	copy(dst, blocks[off-from:])
	return nil
}

// Close closes the segments.
func (s *Salvage) Close() error {
	s.files.clear()
	return nil
}

func isStoreFile(name string) bool { return name == "super" || strings.HasPrefix(name, segPrefix) }
