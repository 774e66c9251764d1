package volume

import (
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A pNFS client that gives up on a data server repeats its WRITE at the metadata server and
// goes on to newer data, while the original may still be in flight. This file refuses the
// original. Fences cover ranges, because clients also use both paths at once without a fault.

// A WriteLayout identifies a pNFS layout that permits writing. The zero value is none.
type WriteLayout struct {
	Client     uint64
	Generation uint64 // the log index of its GrantLayout
}

// GrantLayout returns a new WriteLayout of a file. It lasts while the client has a state of
// that file; without one, the command fails with ENOENT.
type GrantLayout struct {
	Ino    cluster.Ino
	Client uint64
}

// FenceLayouts removes the bytes [Start, End) from all write layouts of a file that the
// client has been granted so far.
type FenceLayouts struct {
	Ino        cluster.Ino
	Client     uint64
	Start, End uint64
}

// maxLayoutFences bounds a layoutRecord. It is part of the behavior of FenceLayouts.
const maxLayoutFences = 128

// A layoutRecord describes one client's write layouts of one file.
type layoutRecord struct {
	oldest, newest uint64        // the generations that are valid
	fences         []layoutFence // by index
}

// A layoutFence closes [start, end) to the generations below index.
type layoutFence struct{ index, start, end uint64 }

// add appends f. A full record fences more than was asked, which only makes the client
// repeat a write at the metadata server and request another layout.
func (r *layoutRecord) add(f layoutFence) {
	if len(r.fences) >= maxLayoutFences {
		first, next := r.fences[0], &r.fences[1]
		if first.index < r.newest {
			r.oldest = first.index
		} else {
			next.start, next.end = min(first.start, next.start), max(first.end, next.end)
		}
		r.fences = r.fences[1:]
	}
	r.fences = append(r.fences, f)
}

func applyGrantLayout(tx *fsm.Tx, _ *fsm.Envelope, c *GrantLayout, dst []byte) ([]byte, cluster.Errno) {
	if !hasClientState(tx, c.Ino, c.Client) {
		return dst, cluster.ENOENT
	}
	r, ok := loadLayouts(tx, c.Ino, c.Client)
	if !ok {
		r.oldest = tx.Index()
	}
	r.newest = tx.Index()
	tx.Set(layoutKey(c.Ino, c.Client), r.encode())
	return WriteLayout{Client: c.Client, Generation: r.newest}.AppendTo(dst), cluster.OK
}

func applyFenceLayouts(tx *fsm.Tx, _ *fsm.Envelope, c *FenceLayouts, dst []byte) ([]byte, cluster.Errno) {
	switch r, ok := loadLayouts(tx, c.Ino, c.Client); {
	case !ok, c.Start >= c.End:
	case c.Start == 0 && c.End == math.MaxUint64:
		tx.Delete(layoutKey(c.Ino, c.Client))
	default:
		r.add(layoutFence{tx.Index(), c.Start, c.End})
		tx.Set(layoutKey(c.Ino, c.Client), r.encode())
	}
	return dst, cluster.OK
}

// layoutPermits reports whether c's layout, if it has one, still covers all its extents.
func layoutPermits(tx *fsm.Tx, c *CommitExtents) bool {
	if c.Layout == (WriteLayout{}) {
		return true
	}
	r, ok := loadLayouts(tx, c.Ino, c.Layout.Client)
	if !ok || c.Layout.Generation < r.oldest || c.Layout.Generation > r.newest {
		return false
	}
	for _, f := range r.fences {
		overlaps := func(x NewExtent) bool { return x.Off < f.end && f.start < x.Off+uint64(x.Len) }
		if f.index > c.Layout.Generation && slices.ContainsFunc(c.Extents, overlaps) {
			return false
		}
	}
	return true
}

// releaseLayouts ends a client's layouts of a file once its last state there is gone.
func releaseLayouts(tx *fsm.Tx, ino cluster.Ino, client uint64) {
	if (View{Reader: tx}).HasWriteLayout(ino, client) && !hasClientState(tx, ino, client) {
		tx.Delete(layoutKey(ino, client))
	}
}
