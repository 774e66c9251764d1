package volume

import (
	"hash/crc32"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/mutation"
)

// The bounds of one Relocate, which delays other commands while it runs.
const (
	MaxMoves      = 2048
	maxMoveBlobs  = 64
	maxMoveInline = 8 << 20 // bytes of extents that are compared by their checksum
)

// castagnoli is the table of crc32c.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// InlineSum is the checksum of an extent's bytes in a Move.
func InlineSum(p []byte) uint32 { return crc32.Checksum(p, castagnoli) }

// applyRelocate runs Relocate. A new blob that gets no reference becomes garbage.
func applyRelocate(tx *fsm.Tx, env *fsm.Envelope, c *Relocate, dst []byte) ([]byte, cluster.Errno) {
	w, ok := tx.Writer(env.Writer)
	if !ok || len(c.Moves) > MaxMoves || len(c.Done)+len(c.Windows) > MaxMoves || len(c.Blobs) > maxMoveBlobs {
		return dst, cluster.EINVAL
	}
	for i := range c.Blobs {
		if errno := checkNewBlob(tx, &w, &c.Blobs[i]); errno != cluster.OK {
			return dst, errno
		}
	}
	r := relocation{mapper: beginMap(tx, &inode{}), moved: make([]byte, (len(c.Moves)+7)/8)}
	if !r.led.enter(c.Blobs) {
		r.abandon()
		return dst, cluster.EINVAL
	}
	inline := 0
	for i := range c.Moves {
		mv := &c.Moves[i]
		if mv.Blob == 0 {
			inline += int(mv.Len)
		}
		if !r.wellFormed(mv) || inline > maxMoveInline {
			r.abandon()
			return dst, cluster.EINVAL
		}
	}
	for i := range c.Moves {
		if r.move(&c.Moves[i]) {
			r.moved[i/8] |= 1 << (i % 8)
		} else {
			r.left = append(r.left, c.Moves[i].Ino)
		}
	}
	errno, delta := r.led.settle(), r.delta
	r.abandon()
	if errno != cluster.OK {
		return dst, errno
	}
	if delta != 0 {
		return dst, cluster.EINTERNAL // a move must not change the number of mapped bytes
	}
	for _, d := range c.Done {
		if !slices.Contains(r.left, d.Ino) {
			unmark(tx, d.Ino, d.Index)
		}
	}
	finishWindows(tx, c.Windows, r.left)
	return RelocateResult{Moved: r.moved}.AppendTo(dst), cluster.OK
}

// A relocation is the state of a running Relocate.
type relocation struct {
	*mapper               // for the file of the current move
	there   bool          // that file exists
	last    Extent        // the extent that the previous move created; Len 0: none
	lastIno cluster.Ino   // the file of last
	moved   []byte        // RelocateResult.Moved
	left    []cluster.Ino // files with skipped moves
}

// wellFormed validates a move without reading any state.
func (r *relocation) wellFormed(mv *Move) bool {
	if mv.Len == 0 || mv.Off > cluster.MaxFileSize || uint64(mv.Len) > cluster.MaxFileSize-mv.Off {
		return false
	}
	if mv.Blob == 0 && mv.Len > cluster.MaxInline {
		return false
	}
	i := r.led.find(mv.NewBlob)
	if i < 0 || r.led.entries[i].fresh == nil {
		return false
	}
	b := r.led.entries[i].fresh
	return mutation.BlobBounds.Broken() || mv.NewOff <= b.Len && mv.Len <= b.Len-mv.NewOff
}

// move applies one move, and returns false if it had to skip it.
func (r *relocation) move(mv *Move) bool {
	if r.ino != mv.Ino {
		n, errno := loadFile(r.tx, mv.Ino)
		r.fileMap, r.there = fileMap{mv.Ino, n.epoch}, errno == cluster.OK
		if r.there {
			r.led.class = n.Class // the files of one blob have one class
			n.queueWritten(r.tx)
		}
	}
	if !r.there {
		return false
	}
	e, same := r.find(mv)
	if !same {
		return false
	}
	x := Extent{Off: mv.Off, Len: mv.Len, Blob: mv.NewBlob, BlobOff: mv.NewOff}
	if e.Len == x.Len && r.repoint(&e, &x) {
		if !r.continues(&x) {
			r.last, r.lastIno = x, r.ino
			return true
		}
		e = x // joining them leaves both in the history, but with their data in the new blob
	}
	end := mv.Off + uint64(mv.Len)
	left, right := r.drop(&e, mv.Off, end)
	if left.Len > 0 {
		r.putExtent(&left)
	}
	if right.Len > 0 {
		r.putExtent(&right)
	}
	r.delta += int64(mv.Len)
	refs := int64(1)
	if r.continues(&x) {
		// Merge it with the extent of the previous move.
		r.deleteExtent(x.Off)
		x.Off, x.BlobOff, x.Len = r.last.Off, r.last.BlobOff, r.last.Len+x.Len
		refs = 0
	}
	r.led.entry(mv.NewBlob, refs, int64(mv.Len)).owned(mv.Ino)
	r.putExtent(&x)
	r.last = x
	r.lastIno = r.ino
	return true
}

// repoint moves a whole extent for the snapshots that contain it as well, so that they keep
// no second copy of its data. It returns false and does nothing if there are none.
func (r *relocation) repoint(from, to *Extent) bool {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	h, key := newestHorizon(r.tx), appendExtentKey(s.key[:0], r.fileMap, from.End())
	if !h.coversInode(key) {
		return false
	}
	if s.val, _ = r.tx.Get(s.val[:0], key); !h.covers(key, s.val) {
		return false
	}
	birth, _ := unstamp(s.val)
	r.tx.Set(key, appendExtent(appendStamp(s.val[:0], birth), to))
	if from.inline() {
		r.tx.Waste(key, int(from.Len))
		r.dropInline(from.Off, from.End())
	} else {
		r.led.add(from.Blob, -1, -int64(from.Len))
	}
	r.led.share(to.Blob, int64(to.Len), r.ino)
	return true
}

// continues reports whether x directly follows the previous move's extent, both in the file and
// in the blob.
func (r *relocation) continues(x *Extent) bool {
	l := &r.last
	return l.Len > 0 && r.lastIno == r.ino && l.Blob == x.Blob && l.End() == x.Off && l.BlobOff+l.Len == x.BlobOff
}

// find returns the source extent of a move, without its bytes, and whether it still matches the
// move.
func (r *relocation) find(mv *Move) (found Extent, same bool) {
	end := mv.Off + uint64(mv.Len)
	ascendExtents(r.tx, r.fileMap, mv.Off, mv.Off, func(e *Extent) bool {
		if e.Off > mv.Off || e.End() < end {
			return false
		}
		found = *e
		found.Bytes = nil
		switch {
		case e.inline():
			same = mv.Blob == 0 && e.Off == mv.Off && e.End() == end && (mutation.SameBytes.Broken() || InlineSum(e.Bytes) == mv.CRC)
		case mutation.SameExtent.Holds():
			same = e.Blob == mv.Blob && uint64(e.BlobOff)+(mv.Off-e.Off) == uint64(mv.BlobOff)
		default:
			same = mv.Blob != 0
		}
		return false
	})
	return found, same
}
