package pack

import (
	"hash/crc32"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A piece is a range of a file that is to be moved.
type piece struct {
	Move
	bytes  []byte // inline data, or nil if the data is in Blob
	joined bool   // it is moved for defragmentation
}

func newPiece(ino cluster.Ino, e *Extent) piece {
	m := Move{Ino: ino, Off: e.Off, Len: e.Len, Blob: e.Blob, BlobOff: e.BlobOff}
	if e.Blob != 0 {
		return piece{Move: m}
	}
	m.Sum = crc32.Checksum(e.Bytes, castagnoli)
	return piece{Move: m, bytes: slices.Clone(e.Bytes)}
}

func (w *piece) end() uint64 { return w.Off + uint64(w.Len) }

const (
	// maxPieces bounds one plan for a file, because the plan holds inline data in memory.
	maxPieces = 8 * MaxMoves
	// Only extents below shortExtent are joined. A section is in good shape with one extent for
	// each shortExtent of its data, and always with fewExtents. While it is being written, it may
	// have manyExtents.
	shortExtent = 256 << 10
	fewExtents  = 4
	manyExtents = window / shortExtent
	// A cheap join rewrites at most cheapFactor bytes for each byte of the writes that made it necessary.
	cheapFactor = 7
)

// A joinPolicy says which joins a planner may select.
type joinPolicy struct {
	cheap, expensive bool
	few              bool // also in sections with no more than manyExtents
}

// findings sums up what a planner has seen and selected.
type findings struct {
	extents    uint64
	joined     uint64 // bytes to read from blobs
	fragmented bool   // a join would improve a section, now or later
	expensive  bool   // a selected join is not cheap
}

// A planner selects the pieces to move in a range of a file. It judges each section on its own. A
// section is a window, or a stripe if that is smaller, and has the extents that begin in it.
type planner struct {
	volume    Volume
	ino       cluster.Ino
	off, end  uint64 // the range that is left
	section   uint64 // bytes
	short     uint32 // bytes; two short extents fit into a blob
	wholeFile bool   // leave out the windows that have their own marks
	joins     joinPolicy

	pieces []piece
	findings
}

// A section collects extents.
type section struct {
	number uint64
	short  []piece // the short and the inline extents
	long   int     // the number of the others
	bytes  uint64
}

func (p *Packer) newPlanner(ino cluster.Ino, f *File) planner {
	pl := planner{volume: p.cfg.Volume, ino: ino, section: window, short: uint32(min(shortExtent, p.cfg.Max/2))}
	if f.Unit != cluster.NoUnit {
		pl.section = min(window, f.Unit.Bytes())
	}
	return pl
}

// plan replaces pl.pieces with the next inline data, and the short extents of fragmented sections.
// It reports whether a part of the range is left.
func (pl *planner) plan() (more bool) {
	pl.pieces = nil
	var s section
	// An inline extent moves only as a whole, so the scan must not clip one that reaches into the range.
	pl.volume.Extents(pl.ino, pl.off-min(pl.off, cluster.MaxInline), func(e *Extent) bool {
		if e.Off >= pl.end {
			return false
		}
		reachesIn := e.Blob == 0 && e.Off+uint64(e.Len) > pl.off
		if e.Off < pl.off && !reachesIn {
			return true
		}
		if number := e.Off / pl.section; number != s.number || len(s.short) == maxPieces {
			pl.judge(&s)
			s = section{number: number}
		}
		if len(pl.pieces) >= maxPieces {
			pl.off, more = e.Off, true
			return false
		}
		pl.extents++
		s.bytes += uint64(e.Len)
		if e.Blob == 0 || e.Len < pl.short {
			s.short = append(s.short, newPiece(pl.ino, e))
		} else {
			s.long++
		}
		return true
	})
	pl.judge(&s)
	return more
}

// judge selects the pieces of a section.
func (pl *planner) judge(s *section) {
	if len(s.short) == 0 {
		return
	}
	if number := s.number * pl.section / window; pl.wholeFile && pl.volume.IsWritten(pl.ino, number) {
		// The window's mark does not cover an extent that reaches into the next window.
		s.short = slices.DeleteFunc(s.short, func(w piece) bool { return w.end() <= (number+1)*window })
	}
	pl.join(s)
	for _, w := range s.short {
		if w.Blob == 0 || w.joined {
			pl.pieces = append(pl.pieces, w)
		}
	}
}

// join sets piece.joined in a fragmented section, if that at least halves the number of its short
// extents and the policy allows the cost.
func (pl *planner) join(s *section) {
	if s.long+len(s.short) <= fewExtents {
		return
	}
	packed := runs(s.short, func(w *piece) bool { return w.Blob == 0 }) // what packing alone would leave
	count := s.long + len(packed)
	if count <= min(max(fewExtents, int(s.bytes/shortExtent)), manyExtents) {
		return
	}
	blobs := pl.blobsOf(s.short)
	if local := runs(s.short, func(w *piece) bool { return !blobs[w.Blob].Remote }); 2*len(local) > len(packed) {
		return
	}
	pl.fragmented = true
	joined := runs(s.short, func(w *piece) bool { return blobs[w.Blob].joinable() })
	if 2*len(joined) > len(packed) || count <= manyExtents && !pl.joins.few {
		return
	}
	joined = slices.DeleteFunc(joined, func(run []piece) bool { return len(run) == 1 })
	var cost uint64
	for _, run := range joined {
		_, stored := lengths(run)
		cost += stored
	}
	cheap := cost <= cheapFactor*writtenBytes(packed)
	if allowed := pl.joins.expensive || cheap && pl.joins.cheap; !allowed {
		return
	}
	pl.joined += cost
	pl.expensive = pl.expensive || !cheap
	for _, run := range joined {
		for i := range run {
			run[i].joined = true
		}
	}
}

// blobsOf returns the records of the pieces' blobs. A blob that has been freed counts as Fixed.
func (pl *planner) blobsOf(pieces []piece) map[cluster.BlobID]Blob {
	blobs := map[cluster.BlobID]Blob{0: {}}
	for _, w := range pieces {
		if _, known := blobs[w.Blob]; !known {
			b, exists := pl.volume.Blob(w.Blob)
			b.Fixed = b.Fixed || !exists
			blobs[w.Blob] = b
		}
	}
	return blobs
}

// joinable reports whether a join may copy data out of the blob, which undoes the sharing of
// clones. The number of owners cannot tell clones from packed files. But if the references
// exceed the blob's length by at most a quarter, so does the space for separate copies.
func (b Blob) joinable() bool { return !b.Fixed && 4*b.Bytes <= 5*uint64(b.Len) }

// runs groups pieces into the extents that remain after adjacent pieces that move have been merged.
func runs(pieces []piece, moves func(*piece) bool) (out [][]piece) {
	for len(pieces) > 0 {
		n := 1
		for n < len(pieces) && pieces[n-1].end() == pieces[n].Off && moves(&pieces[n-1]) && moves(&pieces[n]) {
			n++
		}
		out = append(out, pieces[:n])
		pieces = pieces[n:]
	}
	return out
}

// lengths returns the bytes of all pieces, and of those in blobs.
func lengths(pieces []piece) (all, stored uint64) {
	for _, w := range pieces {
		all += uint64(w.Len)
		if w.Blob != 0 {
			stored += uint64(w.Len)
		}
	}
	return all, stored
}

// writtenBytes returns the least that clients must have written to cut one extent into the given
// ones. At least every second extent stems from a write, so it adds up the shorter half.
func writtenBytes(extents [][]piece) (sum uint64) {
	sizes := make([]uint64, len(extents))
	for i, run := range extents {
		sizes[i], _ = lengths(run)
	}
	slices.Sort(sizes)
	for _, n := range sizes[:len(sizes)/2] {
		sum += n
	}
	return sum
}
