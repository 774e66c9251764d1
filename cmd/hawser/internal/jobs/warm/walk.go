package warm

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/treewalk"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const (
	// page is how many extents are read at a time, so that no iterator stays open during a call.
	page = 256
	// maxSeen bounds the frames that a walk remembers. Repeating one is harmless.
	maxSeen = 1 << 18
)

// Counts describes the files that a walk has covered.
type Counts struct {
	Files uint64 `json:"files"`
	Bytes uint64 `json:"bytes"` // in blobs
	// InlineBytes are stored in the metadata, which every node has. The data caches do not hold them.
	InlineBytes uint64 `json:"inline_bytes"`
}

// ErrLimit means that a walk has left frames out, because its limit had become 0.
var ErrLimit = errors.New("the warm-up has reached its share of the caches")

// Walk passes the frames of the files at or below root to send, in batches, with the counts so far. It
// asks limit for the size of each batch. The last batch may be empty. Unless user is nil, it omits
// what that user cannot list or read. For an epoch, it also omits what the files' classes do not read ahead.
func Walk(
	ctx context.Context, view func() volume.View, root cluster.Attr, user *User, limit func() int, send func([]Frame, Counts) error,
) error {
	w := walker{view: view, user: user, send: send, limit: limit, size: limit(), seen: map[Frame]bool{}}
	if err := treewalk.Walk(ctx, view().ReadDir, treewalk.Entry{Ino: root.Ino, Type: root.Type}, treewalk.Rules{}, w.visit); err != nil {
		return err
	}
	return w.flush()
}

type walker struct {
	view   func() volume.View
	user   *User // may be nil
	send   func([]Frame, Counts) error
	seen   map[Frame]bool // packed files share frames
	batch  []Frame
	limit  func() int
	size   int // of the current batch
	counts Counts
}

func (w *walker) readable(n *treewalk.Node) bool {
	want := volume.MayRead
	if n.IsDir() {
		want |= volume.MayExec
	}
	a, ok := w.view().Inode(n.Ino)
	return ok && volume.Allowed(&a, &w.user.Cred, want)
}

func (w *walker) visit(n *treewalk.Node) error {
	if w.user != nil && !w.readable(n) {
		return treewalk.ErrSkip
	}
	if n.Type != cluster.TypeRegular {
		return nil
	}
	for off := uint64(0); ; {
		var extents []volume.Extent
		w.view().Extents(n.Ino, off, ^uint64(0), func(e *volume.Extent) bool {
			extents, off = append(extents, *e), e.Off+uint64(e.Len)
			return len(extents) < page
		})
		for i := range extents {
			if w.user != nil && w.user.EpochBytes > 0 && !w.readsAhead(n.Ino, extents[i].Blob) {
				continue
			}
			if err := w.extent(&extents[i]); err != nil {
				return err
			}
		}
		if len(extents) < page {
			w.counts.Files++
			return nil
		}
	}
}

// readsAhead reports whether a file's class lets an epoch load one of its blobs. A bucket's requests cost
// money, so its blobs need a fixed read-ahead.
func (w *walker) readsAhead(file cluster.Ino, blob cluster.BlobID) bool {
	a, _ := w.view().Inode(file)
	b, _ := w.view().Blob(blob)
	return a.Class.ReadAhead != cluster.NoReadAhead && (b.Remote == 0 || a.Class.ReadAhead != cluster.AdaptiveReadAhead)
}

func (w *walker) extent(e *volume.Extent) error {
	if e.Blob == 0 {
		w.counts.InlineBytes += uint64(e.Len)
		return nil
	}
	for f := (Frame{e.Blob, e.BlobOff / blobcache.Frame * blobcache.Frame}); f.Off < e.BlobOff+e.Len; f.Off += blobcache.Frame {
		if w.seen[f] {
			continue
		}
		if len(w.batch) == w.size {
			if err := w.flush(); err != nil {
				return err
			}
			w.size = w.limit()
		}
		if w.size == 0 {
			return ErrLimit
		}
		if len(w.seen) == maxSeen {
			clear(w.seen)
		}
		w.seen[f], w.batch = true, append(w.batch, f)
	}
	w.counts.Bytes += uint64(e.Len)
	return nil
}

func (w *walker) flush() error {
	batch := w.batch
	w.batch = nil
	// Blobs get their ids in about the order in which the disks store them.
	slices.SortStableFunc(batch, func(a, b Frame) int { return cmp.Compare(a.Blob, b.Blob) })
	return w.send(batch, w.counts)
}
