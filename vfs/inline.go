package vfs

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// An inlineRoom is how many more bytes of small writes a volume's metadata may take. It follows the
// local replica, so the writes in flight can exceed Config.MaxInlineBytes.
type inlineRoom uint64

func (e *env) inlineRoom() inlineRoom {
	total, counted := e.View.InlineBytes()
	limit := e.cfg.MaxInlineBytes
	if !counted || limit == 0 {
		return math.MaxUint64
	}
	return inlineRoom(limit - min(limit, total))
}

// take reports whether n bytes at offset off are to be stored inline, and deducts them if so.
// The data of a file that packing would leave inline needs no room.
func (r *inlineRoom) take(off uint64, n int) bool {
	if off+uint64(n) <= volume.InlineLimit {
		return true
	}
	if n > cluster.MaxInline || inlineRoom(n) > *r {
		return false
	}
	*r -= inlineRoom(n)
	return true
}

// beginsWindowMarks reports whether the next commit should set volume.CommitExtents.MarkWindows.
func (e *env) beginsWindowMarks() bool {
	_, begun := e.View.InlineBytes()
	return !begun
}
