package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Extents calls fn for each extent of ino in [off, end), clipped to that range, in order, until
// it returns false. The gaps between extents are holes. Bytes is valid during the call.
func (v View) Extents(ino cluster.Ino, off, end uint64, fn func(e *Extent) bool) {
	ascendExtents(v.Reader, loadFileMap(v.Reader, ino), off, end, func(e *Extent) bool {
		if e.Off >= end {
			return false
		}
		*e = e.cut(off, end)
		return fn(e)
	})
}

// Blob returns the record of a blob, and whether any extent refers to it. id may be its ID or
// its Stored id.
func (v View) Blob(id cluster.BlobID) (Blob, bool) {
	b, ok := loadRaw(v.Reader, id)
	if ok && b.Kind == standIn {
		return loadStored(v.Reader, id)
	}
	return b, ok
}

// StoredBlob returns the record of the blob that is stored under id, and whether there is one.
// SetBlobs and Garbage return such ids.
func (v View) StoredBlob(id cluster.BlobID) (Blob, bool) { return loadStored(v.Reader, id) }

// ReplicaSet returns a replica set, and whether there is one.
func (v View) ReplicaSet(id cluster.ReplicaSetID) (ReplicaSet, bool) { return loadSet(v.Reader, id) }

// SetBlobs calls fn for each blob on a replica set above after, by id, until
// it returns false.
func (v View) SetBlobs(set cluster.ReplicaSetID, after cluster.BlobID, fn func(id cluster.BlobID) bool) {
	if after == ^cluster.BlobID(0) {
		return
	}
	v.ascendSetBlobs(prefixSetBlob, set, after+1, func(id cluster.BlobID, _ []byte) bool { return fn(id) })
}

// HasBlobs reports whether there is any blob on a replica set.
func (v View) HasBlobs(set cluster.ReplicaSetID) bool { return hasBlobs(v.Reader, set) }

func (v View) ascendSetBlobs(prefix byte, set cluster.ReplicaSetID, from cluster.BlobID, fn func(id cluster.BlobID, val []byte) bool) {
	v.Ascend(appendSetBlobKey(nil, prefix, set, from), appendSetBlobKey(nil, prefix, set+1, 0), func(key, val []byte) bool {
		_, id, ok := parseSetBlobKey(key)
		if !ok {
			damaged("a blob of replica set", uint64(set))
		}
		return fn(id, val)
	})
}

// Garbage is a blob that nothing refers to any more.
type Garbage struct {
	Set   cluster.ReplicaSetID
	Blob  cluster.BlobID
	Index uint64       // of the command that removed its last reference
	Time  cluster.Time // of that command
}

// Garbage calls fn for each blob in a replica set's delete queue that the members may delete, in
// order of id starting at from, until it returns false. It omits the blobs whose writer is live
// and has not yet raised its low-water mark above them.
func (v View) Garbage(set cluster.ReplicaSetID, from cluster.BlobID, fn func(g Garbage) bool) {
	// Load writers on demand, since there may be many. Reading them after the queue is safe,
	// because a queued blob is never committed again.
	met := make(map[cluster.WriterID]writerOf)
	v.ascendSetBlobs(prefixGarbage, set, from, func(id cluster.BlobID, val []byte) bool {
		w, ok := met[id.Writer()]
		if !ok {
			w.Writer, w.known = fsm.LoadWriter(v.Reader, id.Writer())
			met[id.Writer()] = w
		}
		if !final(id, w.Writer, w.known) {
			return true
		}
		g, ok := decodeGarbage(val)
		if !ok {
			damaged("garbage blob", uint64(id))
		}
		return fn(Garbage{Set: set, Blob: id, Index: g.Index, Time: g.Time})
	})
}

// writerOf is the result of fsm.LoadWriter.
type writerOf struct {
	fsm.Writer
	known bool
}

// Deletable reports whether any store may delete its data under a blob id. That is so if nothing
// refers to the id and nothing ever will, because its writer is fenced, has passed it, or was
// skipped by a recovery. Once true, it stays true. Call it at a read index that was obtained
// after the copy was seen.
func (v View) Deletable(id cluster.BlobID) bool {
	// Load the writer first, so that the next read reflects every commit below its low-water
	// mark.
	w, known := fsm.LoadWriter(v.Reader, id.Writer())
	if !final(id, w, known) && (known || !fsm.WriterSkipped(v.Reader, id.Writer())) && mutation.InFlightBlobs.Holds() {
		return false
	}
	return !isStored(v.Reader, id)
}

// Unlinked is an inode without a name.
type Unlinked struct {
	Ino     cluster.Ino
	Holders []cluster.WriterID // writers that may have it open and have not reported yet
	Ready   bool               // it can be reaped; otherwise Holders or states hold it
}

// Unlinked calls fn for each inode without a name, until it returns false.
func (v View) Unlinked(fn func(u Unlinked) bool) {
	v.Ascend(appendUnlinkedBound(nil, unlinkedHeld), appendUnlinkedBound(nil, unlinkedReady+1), func(key, val []byte) bool {
		list, ino, ok := parseUnlinkedKey(key)
		if !ok {
			damaged("the unlinked inode", uint64(ino))
		}
		u := Unlinked{Ino: ino, Ready: list == unlinkedReady}
		if list == unlinkedHeld {
			u.Holders = appendHolders(nil, ino, val)
		}
		return fn(u)
	})
}

// Held reports whether an unlinked inode is being kept, because it has a recorded open or a
// front-end may have it open.
func (v View) Held(ino cluster.Ino) bool { return isHeld(v.Reader, ino) }

// HeldOver reports whether a fenced front-end may have had an unlinked inode open, so that its
// clients may still use the file at another front-end.
func (v View) HeldOver(ino cluster.Ino) bool {
	val, ok := v.Reader.Get(nil, appendUnlinkedKey(nil, unlinkedHeld, ino))
	if !ok {
		return false
	}
	for _, id := range appendHolders(nil, ino, val) {
		if w, ok := fsm.LoadWriter(v.Reader, id); ok && w.Fenced {
			return true
		}
	}
	return false
}

// HasTruncated reports whether a truncated file has data that Reap has yet to free.
func (v View) HasTruncated() bool {
	_, _, stale := firstStale(v.Reader)
	return stale
}

// Reapable reports whether a Reap at the time now would find work: an inode that can be reaped,
// the data of a truncated file, or an expired hold.
func (v View) Reapable(now cluster.Time) bool { return v.ReapableSince(now, 0) }

// ReapableSince is like Reapable, given that it was false at the time clean, which is 0 if
// unknown. It scans the held inodes only if a writer's hold has expired since then.
func (v View) ReapableSince(now, clean cluster.Time) bool {
	if _, _, stale := firstStale(v.Reader); stale || hasReady(v.Reader, loadReapCursor(v.Reader).ready) {
		return true
	}
	writers := make(map[cluster.WriterID]*fsm.Writer)
	look := clean == 0
	fsm.LoadWriters(v.Reader, func(w fsm.Writer) bool {
		writers[w.ID] = &w
		look = look || holdExpired(&w, now) && !holdExpired(&w, clean-maxSkew)
		return true
	})
	if !look {
		return false
	}
	found := false
	v.Unlinked(func(u Unlinked) bool {
		for _, id := range u.Holders {
			w, known := writers[id]
			found = found || !known || !v.holds(w, u.Ino, now)
		}
		return !found
	})
	return found
}

// Locks calls fn for each lock on ino in order of start offset, until it returns false. Wire is
// valid during the call.
func (v View) Locks(ino cluster.Ino, fn func(l *LockInfo) bool) { ascendLocks(v.Reader, ino, fn) }

// Conflict returns a lock that keeps owner from getting [start, end] of ino.
func (v View) Conflict(ino cluster.Ino, owner LockOwner, start, end uint64, exclusive bool) (LockInfo, bool) {
	want := LockInfo{Ino: ino, Owner: owner, Start: start, End: end, Exclusive: exclusive}
	var found LockInfo
	has := false
	selectLocks(v.Reader, ino, tagIf(!exclusive, tagExclusive), start, end, func(l *LockInfo) bool {
		if l.conflicts(&want) {
			found, has = *l, true
			found.Wire = append([]byte(nil), l.Wire...)
			return false
		}
		return true
	})
	return found, has
}

// Dense reports whether a file is known to have no hole. It reads no extent.
func (v View) Dense(ino cluster.Ino) bool {
	n, ok := loadInode(v.Reader, ino)
	return ok && n.stale == 0 && n.Used-n.Reserved == n.Size
}
