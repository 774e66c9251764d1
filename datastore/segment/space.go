package segment

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/fsync"
)

const (
	segPrefix  = "seg-"
	freePrefix = "free-"
	maxFree    = 4 // free segments that are kept
	// A full segment is sparse if its blobs take at most one part in sparseRatio.
	sparseRatio = 32
	// A new store has room for minSegments, unless they would be smaller than minFittedSegment bytes.
	minSegments      = 8
	minFittedSegment = 16 << 20
)

func fileName(prefix string, no uint32) string { return fmt.Sprintf("%s%08x", prefix, no) }

func parseName(name, prefix string) (uint32, bool) {
	h, ok := strings.CutPrefix(name, prefix)
	if !ok || len(h) != 8 {
		return 0, false
	}
	n, err := strconv.ParseUint(h, 16, 32)
	return uint32(n), err == nil
}

// segmentFiles reduces a directory's names to the sorted names of its segments, including the free ones.
func segmentFiles(names []string) []string {
	names = slices.DeleteFunc(names, func(n string) bool {
		_, seg := parseName(n, segPrefix)
		_, free := parseName(n, freePrefix)
		return !seg && !free
	})
	slices.Sort(names)
	return names
}

// prepare creates the next segment, reusing a free one if possible. force allows it to exceed
// the store's capacity.
func (s *Store) prepare(force bool) error {
	s.makeMu.Lock()
	defer s.makeMu.Unlock()
	s.mu.Lock()
	if s.next != nil {
		s.mu.Unlock()
		return nil
	}
	if err := s.Failed(); err != nil {
		s.mu.Unlock()
		return err
	}
	from := ""
	forced := false
	if n := len(s.free); n > 0 {
		from, s.free = s.free[n-1], s.free[:n-1]
	} else if forced = s.freeSpace() < uint64(s.segSize); forced && !force {
		s.mu.Unlock()
		return s.fullError()
	}
	s.lastNo++
	no := s.lastNo
	s.mu.Unlock()

	f, err := s.newSegment(no, from)
	if err != nil {
		return err
	}
	g := &seg{no: no, f: f, end: Align, forced: forced}
	s.mu.Lock()
	s.segs[no], s.next = g, g
	s.tally(g)
	s.mu.Unlock()
	return nil
}

// newSegment durably creates a segment's file. It reuses the free file from, unless that is
// empty.
func (s *Store) newSegment(no uint32, from string) (*file, error) {
	name := s.segmentPath(no)
	if from != "" {
		if err := s.fs.Rename(s.fs.PathJoin(s.dir, from), name); err != nil {
			return nil, s.ioError("making a segment", err)
		}
	}
	f, err := openFile(s.fs, name, s.opts.Buffered)
	if s.lacksInodes(err) {
		s.setNoInodes(true)
		return nil, s.unresponsiveError(errNoInodes)
	}
	if err != nil {
		return nil, s.ioError("making a segment", err)
	}
	// The rename must be durable before the free marker is overwritten. Under its old name, the
	// file's old records would be part of the log again.
	if err = fsync.DirOn(s.fs, s.dir); err != nil {
		f.drop()
		return nil, s.fail("syncing the folder", err)
	}
	// A reused segment has holes, so it needs allocating too.
	if err = f.allocate(s.segSize); err == nil {
		err = s.writeHeader(f, no)
	}
	if err != nil {
		// The file has no records, so it can be removed.
		f.drop()
		_ = s.fs.Remove(name)
		return nil, s.ioError("making a segment", err)
	}
	if err = f.Sync(); err != nil {
		f.drop()
		return nil, s.fail("syncing a new segment", err)
	}
	return f, nil
}

// writeHeader marks a file as a segment of the log.
func (s *Store) writeHeader(f *file, no uint32) error {
	var h [Align]byte
	encodeSegmentHeader(h[:], segmentMagic, no, &s.super.uuid)
	return f.write(0, h[:])
}

func (s *Store) fullError() error {
	return fmt.Errorf("segment: disk %s is full: %w", s.dir, cluster.ENOSPC)
}

// ioError classifies a file system error. Lack of space becomes ENOSPC and lack of descriptors
// EAGAIN. Any other error takes the store out of service.
func (s *Store) ioError(what string, err error) error {
	if outOfSpace(err) {
		return fmt.Errorf("segment: disk %s: %s: %w: %w", s.dir, what, err, cluster.ENOSPC)
	}
	if descriptors.Exhausted(err) {
		return fmt.Errorf("segment: disk %s: %s: %w: %w", s.dir, what, err, cluster.EAGAIN)
	}
	return s.fail(what, err)
}

func outOfSpace(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
}

// disk returns the store's capacity and the file system's available bytes, both without the
// reserve. A disk whose size is unknown has failed, and has neither. The caller holds mu.
func (s *Store) disk() (capacity, avail uint64) {
	const unlimited = 1 << 60
	u, err := s.fs.GetDiskUsage(s.dir)
	switch {
	case errors.Is(err, vfs.ErrUnsupported): // a file system in memory
		capacity, avail = unlimited, unlimited
	case err == nil && u.TotalBytes > 0:
		reserve := cmp.Or(s.opts.Reserve, min(max(u.TotalBytes/100, 64<<20), 4<<30))
		capacity = u.TotalBytes - min(u.TotalBytes, reserve)
		avail = u.AvailBytes - min(u.AvailBytes, reserve)
	default:
		_ = s.ioError("measuring the disk", cmp.Or(err, errors.New("its file system reports no size"))) // Failed has the error
	}
	if c := s.opts.Capacity; c != 0 && c < capacity {
		capacity = c
	}
	return capacity, avail
}

// newSegmentSize returns the segment size of a new store. Freed space can be used again only in whole segments,
// so a disk with one or two of them would stay full after most deletions.
func (s *Store) newSegmentSize() int64 {
	capacity, _ := s.disk()
	fitted := int64(capacity/minSegments) / minFittedSegment * minFittedSegment
	return min(s.opts.SegmentSize, max(fitted, minFittedSegment))
}

// freeSpace returns how many bytes are available for new segments.
func (s *Store) freeSpace() uint64 {
	capacity, avail := s.disk()
	have := s.allocated()
	return min(avail, capacity-min(capacity, have))
}

// over reports whether the store would exceed its capacity with more additional bytes, or the
// disk is full.
func (s *Store) over(more int64) bool {
	capacity, avail := s.disk()
	return avail == 0 || s.allocated()+uint64(more) > capacity
}

// allocated returns how many bytes the segments take. Holes are not counted.
func (s *Store) allocated() uint64 {
	return uint64(s.segBytes + int64(len(s.free))*s.segSize)
}

// footprint returns how many bytes of the disk a segment takes, without its holes and the unused end of a full one.
func (s *Store) footprint(g *seg) int64 {
	if !g.sealed {
		return s.segSize - g.holes
	}
	return Align + g.live + g.dead + g.tombs
}

// changeSegment applies a change to a segment and to the store's totals. The caller holds mu.
func (s *Store) changeSegment(g *seg, change func(*seg)) {
	s.untally(g)
	change(g)
	s.tally(g)
}

// tally adds a segment to the store's totals, which spare writes and Reclaim a walk over all segments.
func (s *Store) tally(g *seg) {
	s.segBytes += s.footprint(g)
	if g.sealed && g.live <= s.segSize/sparseRatio {
		s.sparse[g.no] = g
	}
}

// untally undoes tally.
func (s *Store) untally(g *seg) {
	s.segBytes -= s.footprint(g)
	delete(s.sparse, g.no)
}

// tallyAll computes the totals at the end of a load.
func (s *Store) tallyAll() {
	s.segBytes = 0
	s.sparse = map[uint32]*seg{}
	for _, g := range s.segs {
		s.tally(g)
	}
}

// Usage returns how full the store is.
func (s *Store) Usage() Usage {
	if s.enter() != nil {
		return Usage{}
	}
	defer s.leave()
	s.mu.Lock()
	defer s.mu.Unlock()
	capacity, _ := s.disk()
	u := Usage{Capacity: capacity, Used: s.used.Load(), Blobs: s.blobs.Load()}
	if s.Failed() != nil || s.idx.admit() != nil {
		return u
	}
	size := uint64(s.segSize)
	unused := s.freeSpace()
	s.slack.Store(unused % size)
	u.Free = unused/size*size + uint64(len(s.free))*size
	if g := s.active; g != nil {
		u.Free += uint64(max(0, s.segSize-s.spare-g.end))
	}
	if s.next != nil {
		u.Free += uint64(s.segSize)
	}
	return u
}
