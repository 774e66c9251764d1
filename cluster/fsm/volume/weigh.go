package volume

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
)

// A Scale adds up the space that each store would regain if some files were freed. It omits the data that is in
// a remote or in the metadata, and the data that a snapshot, a clone or another name would keep.
type Scale struct {
	Bytes map[cluster.StoreID]uint64

	view   View
	newest horizon
	names  Tally[cluster.Ino]
	refs   Tally[cluster.BlobID] // of cloned blobs
}

// NewScale returns an empty Scale.
func (v View) NewScale() *Scale {
	return &Scale{
		Bytes: map[cluster.StoreID]uint64{}, view: v, newest: loadSnapshotHead(v.Reader).newest,
		names: Tally[cluster.Ino]{}, refs: Tally[cluster.BlobID]{},
	}
}

// AddName adds one name of a file, or a file that has no name. The result is too low if ctx ends.
func (s *Scale) AddName(ctx context.Context, a *cluster.Attr) {
	if a.Used == 0 || !s.names.IsLast(a.Ino, a.Nlink) {
		return
	}
	birth := s.newest.id
	scanExtents(s.view.Reader, loadFileMap(s.view.Reader, a.Ino), 0, maxOffset, &birth, func(e *Extent) bool {
		inSnapshot := birth < s.newest.id && a.Ino < s.newest.nextIno
		if !e.inline() && !inSnapshot {
			s.addExtent(e)
		}
		birth = s.newest.id // the scan only lowers it
		return ctx.Err() == nil
	})
}

func (s *Scale) addExtent(e *Extent) {
	b, _ := s.view.Blob(e.Blob)
	switch cloned := b.Bytes > uint64(b.Len); {
	case b.HistoryRefs > 0:
	case !cloned:
		s.AddBlob(&b, e.Len)
	case s.refs.IsLast(b.ID, b.Refs):
		s.AddBlob(&b, b.Len)
	}
}

// AddBlob adds n bytes of a blob.
func (s *Scale) AddBlob(b *Blob, n uint32) {
	set, _ := s.view.ReplicaSet(b.Set)
	for _, id := range set.Members {
		s.Bytes[id] += uint64(n) / max(1, uint64(set.Code.K))
	}
}

// A Tally has the number of references that a walk has met, for each key that has further ones.
type Tally[K comparable] map[K]uint32

// IsLast counts one of the total references to key, and reports whether all of them have been met.
func (met Tally[K]) IsLast(key K, total uint32) bool {
	if met[key]+1 < total {
		met[key]++
		return false
	}
	delete(met, key)
	return true
}
