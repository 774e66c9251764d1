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

// maxPieces bounds one plan for a file, because the plan holds inline data in memory.
const maxPieces = 8 * MaxMoves

// A planner selects the pieces of a file to move.
type planner struct {
	volume Volume
	ino    cluster.Ino
	window uint64 // size of a defragmentation window, in bytes
	pieces []piece
	full   bool // planning stopped at maxPieces

	win   []piece // short and inline extents of the current window
	at    uint64  // number of the current window
	count int     // all extents in the window
	runs  int     // contiguous runs in win
	end   uint64  // end offset of the last run
}

func unique(inos []cluster.Ino) []cluster.Ino {
	slices.Sort(inos)
	return slices.Compact(inos)
}

func (pl *planner) piece(e *Extent) piece {
	m := Move{Ino: pl.ino, Off: e.Off, Len: e.Len, Blob: e.Blob, BlobOff: e.BlobOff}
	if e.Blob != 0 {
		return piece{Move: m}
	}
	m.Sum = crc32.Checksum(e.Bytes, castagnoli)
	return piece{Move: m, bytes: append([]byte(nil), e.Bytes...)}
}

// plan selects the file's inline data, and the short extents of fragmented windows.
func (pl *planner) plan() {
	pl.volume.Extents(pl.ino, 0, func(e *Extent) bool {
		if w := e.Off / pl.window; w != pl.at {
			pl.close()
			pl.at = w
		}
		if len(pl.pieces) >= maxPieces {
			pl.full = true
			return false
		}
		pl.count++
		if e.Blob == 0 || e.Len < shortExtent {
			if e.Off != pl.end || len(pl.win) == 0 {
				pl.runs++
			}
			pl.end = e.Off + uint64(e.Len)
			pl.win = append(pl.win, pl.piece(e))
		}
		return true
	})
	pl.close()
}

// close finishes a window. Extents in blobs move only if merging at least halves their number,
// and only if no other file refers to the blob, because moving would undo the sharing.
func (pl *planner) close() {
	join := pl.count > manyExtents && pl.runs*2 <= len(pl.win)
	for i := range pl.win {
		w := &pl.win[i]
		if w.Blob != 0 {
			if !join {
				continue
			}
			if b, ok := pl.volume.Blob(w.Blob); !ok || b.Fixed || b.Only != pl.ino {
				continue
			}
		}
		w.joined = join
		pl.pieces = append(pl.pieces, *w)
	}
	clear(pl.win)
	pl.win, pl.count, pl.runs, pl.end = pl.win[:0], 0, 0, 0
}

// pick selects the extents that refer to the given blobs.
func (pl *planner) pick(blobs map[cluster.BlobID]bool) {
	pl.volume.Extents(pl.ino, 0, func(e *Extent) bool {
		if e.Blob != 0 && blobs[e.Blob] {
			pl.pieces = append(pl.pieces, pl.piece(e))
		}
		return len(pl.pieces) < maxPieces
	})
}
