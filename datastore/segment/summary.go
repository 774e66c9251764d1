package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"io/fs"
	"maps"
	"slices"
	"syscall"
)

// A full load reads the header of every segment and the entry of every blob, which takes minutes on a
// large hard disk. Close therefore leaves a summary in the index, from which Open takes two things:
//
//   - A segment's stamp identifies its inode as it was when the header was last read. If the inode is
//     unchanged, Open does not read the header. Removing, replacing, shortening, emptying or writing a
//     file all change the stamp, whether the store is open or closed at the time.
//   - The counters replace the scan of the index, but only if exactly the summary's segments are found
//     intact. Otherwise the scan looks for lost and returned blobs (lost.go).
//
// A wrong counter could free a segment that has blobs. A summary therefore names the index's position,
// and is ignored at any other. The entries of blobs change without the position in only two ways:
// a rebuild deletes the summary with the index, and a load deletes it before it scans. Release 0.5
// ignores the summary, and its scan changes no entry, so this holds across a rollback too.

const (
	// summaryPage is how many segments one entry of the index describes.
	summaryPage = 8192
	// maxRestamps bounds the headers that one call of restamp reads.
	maxRestamps = 64
)

// A summaryHead begins each page of a summary, and groupSums and segmentSummaries follow it. All are stored big-endian.
type summaryHead struct {
	Position [16]byte
	Blobs    uint64
	Groups   uint32 // the number of groupSums
}

// A segmentSummary describes a segment that the index has reached.
type segmentSummary struct {
	No               uint32
	End, Live        uint32 // in units of Align
	Stamp            stamp
	Sealed, Unlisted bool
}

// A summary is what Close has recorded. It has no segments if there is no valid record.
type summary struct {
	blobs  uint64
	groups []groupSum
	segs   map[uint32]segmentSummary
}

// A stamp is a hash of a file's attributes. The zero stamp matches no file.
type stamp uint64

// stampOf includes the number of blocks, because a check of the file system drops extents without changing a time.
func stampOf(info fs.FileInfo) stamp {
	attributes := []int64{info.Size(), info.ModTime().UnixNano()}
	if inode, ok := info.Sys().(*syscall.Stat_t); ok {
		attributes = append(attributes, int64(inode.Ino), inode.Blocks, inode.Ctim.Nano())
	}
	h := fnv.New64a()
	_ = binary.Write(h, binary.BigEndian, attributes) // a hash accepts every write
	return stamp(h.Sum64() | 1)
}

// restamp renews the stamps of some full segments that the store has written to. An outdated stamp
// only costs the next Open a read.
func (s *Store) restamp() {
	for _, no := range s.takeUnstamped() {
		if found, err := s.inspect(fileName(segPrefix, no), no); err == nil {
			s.account(no, func(g *seg) { g.found.stamp = found.stamp })
		}
	}
}

func (s *Store) takeUnstamped() (nos []uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for no := range s.unstamped {
		if len(nos) == maxRestamps {
			break
		}
		if no < s.applied.Load() {
			nos = append(nos, no)
			delete(s.unstamped, no)
		}
	}
	return nos
}

// needsSummary reports whether a closing store has reliable counters, and has ever filled a segment.
func (s *Store) needsSummary() bool {
	return s.state() == stateServing && s.Unresponsive() == nil && !s.indexing.corrupt.Load() && s.pos.seg > 1
}

// saveSummary durably replaces the summary. No operation may be in flight.
func (s *Store) saveSummary() error {
	if err := s.checkPath(); err != nil {
		return err
	}
	var all []segmentSummary
	for _, no := range slices.Sorted(maps.Keys(s.segs)) {
		if g := s.segs[no]; no <= s.pos.seg {
			all = append(all, segmentSummary{
				No: no, End: uint32(g.end / Align), Live: uint32(g.live / Align),
				Stamp: g.found.stamp, Sealed: g.sealed, Unlisted: g.unlisted,
			})
		}
	}
	groups := s.keySums.list()
	head := summaryHead{Position: s.pos.value(), Blobs: s.blobs.Load(), Groups: uint32(len(groups))}
	var pages [][]byte
	for segs := range slices.Chunk(all, summaryPage) {
		var page bytes.Buffer
		err := errors.Join(
			binary.Write(&page, binary.BigEndian, head),
			binary.Write(&page, binary.BigEndian, groups),
			binary.Write(&page, binary.BigEndian, segs),
		)
		if err != nil {
			return err
		}
		pages = append(pages, page.Bytes())
	}
	if err := s.replaceSummary(pages); err != nil {
		return err
	}
	return s.flushIndex()
}

// replaceSummary replaces all pages of the summary atomically.
func (s *Store) replaceSummary(pages [][]byte) error {
	return s.updateIndex(func(b indexBatch) error {
		err := each(s.idx.db, keySummary, func(k, _ []byte) error {
			return b.deleteSummary(binary.BigEndian.Uint32(k[1:]))
		})
		for i, page := range pages {
			err = errors.Join(err, b.setSummary(uint32(i), page))
		}
		return err
	})
}

// readSummary returns the summary for the index's position. A store that has failed trusts no summary.
func (s *Store) readSummary() (summary, error) {
	sum := summary{segs: map[uint32]segmentSummary{}}
	if s.state() != stateOpening {
		return sum, nil
	}
	err := each(s.idx.db, keySummary, func(_, page []byte) error {
		var head summaryHead
		n, err := binary.Decode(page, binary.BigEndian, &head)
		if err != nil || head.Position != s.pos.value() {
			return err
		}
		page = page[n:]
		if int(head.Groups) > len(page) {
			return errBadEntry
		}
		sum.groups = make([]groupSum, head.Groups)
		if n, err = binary.Decode(page, binary.BigEndian, sum.groups); err != nil {
			return err
		}
		segs := make([]segmentSummary, len(page[n:])/binary.Size(segmentSummary{}))
		if _, err := binary.Decode(page[n:], binary.BigEndian, segs); err != nil {
			return err
		}
		sum.blobs = head.Blobs
		for _, saved := range segs {
			sum.segs[saved.No] = saved
		}
		return nil
	})
	return sum, err
}

// inspectIfChanged is inspect without a read for a full segment that still has the summary's stamp.
func (s *Store) inspectIfChanged(name string, no uint32, sum summary) (fileState, error) {
	if saved := sum.segs[no].Stamp; saved != 0 && no < s.pos.seg {
		info, err := s.fs.Stat(s.segmentPath(no))
		if err == nil && stampOf(info) == saved {
			return fileState{size: info.Size(), header: no, stamp: saved}, nil
		}
	}
	return s.inspect(name, no)
}

// matchesSummary reports whether the segments up to the index's position are the summary's, and are intact.
func (s *Store) matchesSummary(sum summary) bool {
	matched := 0
	for no, g := range s.segs {
		if no > s.pos.seg {
			continue
		}
		saved, ok := sum.segs[no]
		if !ok || saved.Unlisted || g.damaged() || g.found.size < int64(saved.End)*Align {
			return false
		}
		matched++
	}
	return matched > 0 && matched == len(sum.segs)
}

// countFromSummary does the work of countFromIndex with a summary that matches.
func (s *Store) countFromSummary(sum summary) {
	for no, g := range s.segs {
		if saved, ok := sum.segs[no]; ok {
			g.sealed = saved.Sealed
			g.end = int64(saved.End) * Align
			g.live = int64(saved.Live) * Align
			s.used.Add(uint64(g.live))
		}
		g.unlisted = g.damaged()
	}
	s.blobs.Store(sum.blobs)
	s.keySums.reset(sum.groups)
}
