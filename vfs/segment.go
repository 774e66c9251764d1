package vfs

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// A segment is a range of a file that a read has found, in a blob or in memory.
type segment struct {
	off     uint64
	n       uint32
	bytes   []byte         // in memory, if not nil
	blob    cluster.BlobID // in a blob, if not 0
	blobOff uint32
	parts   []blobcache.Part // its bytes in the cache, once a read has acquired them
	// The next fields say how its missing bytes are loaded.
	wide   bool            // to the end of the frame
	store  cluster.StoreID // the member to ask first, or 0
	direct bool            // without asking a home
	home   cluster.NodeID  // the node to ask instead of the source, or ""
	queue  *ioqueue.Queue  // where the read has its turn; nil if nothing was missing
	// The remaining fields describe the blob, and are set by locate.
	blobLen uint32
	stored  cluster.BlobID // the id under which the stores hold it
	members []cluster.StoreID
	disk    cluster.DiskClass // that the members were chosen for
	code    cluster.Code      // set if the members hold shards
	object  *volume.Object    // if not nil, it is in a remote and has no members
}

func (s *segment) end() uint64 { return s.off + uint64(s.n) }

// unacquired reports whether s is in a blob, and the read does not hold its parts yet.
func (s *segment) unacquired() bool { return s.blob != 0 && s.parts == nil }

// location returns where the stores hold the blob of a located segment.
func (s *segment) location() placement.Coded {
	return placement.Coded{Blob: s.stored, Len: s.blobLen, Code: s.code, Members: s.members}
}

// stored appends the stored extents of [off, end) to dst. Holes get no segment. Inline data is
// copied, to scratch while it fits.
func stored(scratch []byte, view volume.View, dst []segment, ino Ino, off, end uint64) []segment {
	if off >= end {
		return dst
	}
	view.Extents(ino, off, end, func(e *volume.Extent) bool {
		s := segment{off: e.Off, n: e.Len, blob: e.Blob, blobOff: e.BlobOff}
		switch n := len(e.Bytes); {
		case e.Blob != 0:
		case n <= len(scratch):
			copy(scratch, e.Bytes)
			s.bytes, scratch = scratch[:n:n], scratch[n:]
		default:
			s.bytes = slices.Clone(e.Bytes)
		}
		dst = append(dst, s)
		return true
	})
	return dst
}

// locate fills in the locations of the segments' blobs. It returns false if one is missing,
// which means that the segments are stale.
func locate(view volume.View, segs []segment) bool {
	var b volume.Blob
	var set volume.ReplicaSet
	for i := range segs {
		s := &segs[i]
		if s.blob == 0 {
			continue
		}
		ok := true
		if b.ID != s.blob {
			if b, ok = view.Blob(s.blob); !ok {
				return false
			}
		}
		if b.Remote != 0 {
			o, ok := view.Object(&b)
			if !ok {
				return false
			}
			s.blobLen, s.object = b.Len, &o
			continue
		}
		if set.ID != b.Set {
			if set, ok = view.ReplicaSet(b.Set); !ok {
				return false
			}
		}
		s.blobLen, s.stored, s.members, s.disk, s.code = b.Len, b.Stored, view.BlobMembers(&b, &set), set.Disk, set.Code
	}
	return true
}
