package volume

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

func (c *checker) setf(id cluster.ReplicaSetID, format string, args ...any) {
	c.problem(Problem{Set: id, Text: fmt.Sprintf(format, args...)})
}

func (c *checker) checkSets() {
	checkSet := func(key, val []byte) {
		c.Sets++
		dk, dv := codec.NewDec(key[1:]), codec.NewDec(val)
		id := cluster.ReplicaSetID(dk.Uint32())
		set := ReplicaSet{Closed: key[0] == prefixClosedSet}
		decodeSet(&dv, &set)
		switch {
		case dk.Done() != nil || dv.Done() != nil || set.ID != id:
			c.setf(id, "the record is damaged")
			return
		case !validSet(&set) || set.Epoch == 0:
			c.setf(id, "has members %v, copies %d, epoch %d, state %d", set.Members, set.Copies, set.Epoch, set.State)
		case id == 0 || id >= c.rec.NextSet:
			c.setf(id, "is not below the next free ID, %d", c.rec.NextSet)
		case c.sets[id].ID != 0:
			c.setf(id, "is both open and closed")
		}
		c.sets[id] = set
	}
	c.each(prefixSet, checkSet)
	c.each(prefixClosedSet, checkSet)
}

// checkExtents verifies that each file's extents do not overlap, lie within the file, and add up
// to its usage.
func (c *checker) checkExtents() {
	var ino cluster.Ino
	var used, stale, last, inline uint64
	finish := func() {
		if ino == 0 {
			return
		}
		n, ok := c.inode(ino)
		switch {
		case !ok || n.Type != cluster.TypeRegular:
			c.inodef(ino, "has extents, but is not a file")
		case last > n.Size:
			c.inodef(ino, "has an extent up to %d, beyond its end at %d", last, n.Size)
		case n.Used-n.Reserved != used:
			c.inodef(ino, "records a usage of %d bytes, its extents have %d", n.Used-n.Reserved, used)
		case n.stale != stale:
			c.inodef(ino, "records %d bytes that await deletion, but has %d", n.stale, stale)
		case inline > InlineLimit && !hasMark(c.Reader, ino):
			c.inodef(ino, "has %d bytes of inline data, but is not marked for packing", inline)
		}
	}
	c.each(prefixExtent, func(key, val []byte) {
		c.Extents++
		of, end, ok := parseExtentKey(key)
		e, whole := decodeExtent(end, val)
		if !ok || !whole {
			c.inodef(of.ino, "the extent that ends at %d is damaged", end)
			return
		}
		if of.ino != ino {
			finish()
			ino, used, stale, last, inline = of.ino, 0, 0, 0, 0
		}
		if n, _ := c.inode(ino); of.epoch != n.epoch {
			c.checkStale(n, of, key)
			stale += uint64(e.Len)
			return
		}
		if e.Off < last {
			c.inodef(ino, "the extent [%d, %d) overlaps the one that ends at %d", e.Off, end, last)
		}
		if e.inline() && e.Len > cluster.MaxInline {
			c.inodef(ino, "the extent [%d, %d) has %d inline bytes", e.Off, end, e.Len)
		}
		last = end
		used += uint64(e.Len)
		if e.inline() && !inWrittenWindows(c.Reader, ino, &e) {
			inline += uint64(e.Len)
		}
	})
	finish()
	c.each(prefixInode, func(_, val []byte) {
		n, err := decodeInode(val)
		if err != nil || n.Used == n.Reserved && n.stale == 0 {
			return
		}
		if !c.has(appendExtentBound(nil, fileMap{ino: n.Ino}, 0), appendExtentBound(nil, n.fileMap(), maxOffset)) {
			c.inodef(n.Ino, "records a usage of %d bytes, but has no extent", n.Used)
		}
	})
}

// checkBlobs verifies each blob record on its own.
func (c *checker) checkBlobs() {
	c.each(prefixBlob, func(key, val []byte) {
		d := codec.NewDec(key[1:])
		id := cluster.BlobID(d.Uint64())
		b, ok := decodeBlob(id, val)
		if d.Done() != nil || !ok {
			c.Blobs++
			c.blobf(id, "the record is damaged")
			return
		}
		if b.Kind == standIn {
			c.checkStandIn(&b)
			return
		}
		c.Blobs++
		c.snapshotSpace.Data += uint64(b.snapshotBytes())
		set, there := c.sets[b.Set]
		switch {
		case b.Kind != Copies && b.Kind != Coded && b.Remote == 0:
			c.blobf(id, "is of the unknown kind %d", b.Kind)
		case b.Len == 0 || b.Len > cluster.MaxBlob:
			c.blobf(id, "has %d bytes", b.Len)
		case b.Refs == 0:
			c.blobf(id, "has no references, but is not in the delete queue")
		case b.Remote != 0:
			c.checkRemoteBlob(&b)
		case !there:
			c.blobf(id, "its replica set %d is missing", b.Set)
		case set.State == Retired:
			c.blobf(id, "its replica set %d is retired", b.Set)
		case !hasSetBlob(c.Reader, prefixSetBlob, b.Set, b.Stored):
			c.blobf(id, "is not among the blobs of its replica set %d", b.Set)
		case hasSetBlob(c.Reader, prefixGarbage, b.Set, b.Stored):
			c.blobf(id, "is in use and in the delete queue")
		default:
			c.checkForm(&b, &set)
		}
		c.checkMaker(id)
	})
}

// checkRefs compares each blob's reference counts with the extents that refer to it.
func (c *checker) checkRefs() {
	for chosen := range exactPasses(c.Blobs, c.balanceRefs) {
		refs := make(map[cluster.BlobID]uint64)
		bytes := make(map[cluster.BlobID]uint64)
		ends := make(map[cluster.BlobID]uint64) // the highest offset that an extent reaches in each blob
		history := make(map[cluster.BlobID]uint32)
		c.eachStaged(func(u *Update) {
			for _, b := range u.Blobs {
				if chosen(uint64(b.ID)) {
					refs[b.ID]++
					history[b.ID]++
				}
			}
		})
		c.eachVersion(prefixExtent, func(key []byte, death SnapshotID, val []byte) {
			_, end, _ := parseExtentKey(key)
			e, ok := decodeExtent(end, val)
			if !ok || e.inline() || !chosen(uint64(e.Blob)) {
				return
			}
			refs[e.Blob]++
			if death == afterSnapshots {
				bytes[e.Blob] += uint64(e.Len)
			} else {
				history[e.Blob]++
			}
			ends[e.Blob] = max(ends[e.Blob], uint64(e.BlobOff)+uint64(e.Len))
		})
		c.each(prefixBlob, func(key, val []byte) {
			d := codec.NewDec(key[1:])
			id := cluster.BlobID(d.Uint64())
			b, ok := decodeBlob(id, val)
			if !ok || b.Kind == standIn || !chosen(uint64(id)) {
				return
			}
			if uint64(b.Refs) != refs[id] {
				c.blobf(id, "records %d references, but has %d", b.Refs, refs[id])
			}
			if b.HistoryRefs != history[id] {
				c.blobf(id, "records %d references from snapshots, but has %d", b.HistoryRefs, history[id])
			}
			if b.Counted && b.Bytes != bytes[id] {
				c.blobf(id, "says that %d bytes of files are in it, there are %d", b.Bytes, bytes[id])
			}
			if ends[id] > uint64(b.Len) {
				c.blobf(id, "has %d bytes, but an extent reaches to %d", b.Len, ends[id])
			}
			delete(refs, id)
		})
		for id, count := range refs {
			c.blobf(id, "is missing, but %d extents refer to it", count)
		}
	}
}

// balanceRefs enters what checkRefs compares: each blob's references, those from snapshots, and its bytes in files.
func (c *checker) balanceRefs(sums balance) {
	c.eachStaged(func(u *Update) {
		for _, b := range u.Blobs {
			sums.add(uint64(b.ID), 1, 1)
		}
	})
	var b Blob
	c.eachVersion(prefixExtent, func(key []byte, death SnapshotID, val []byte) {
		_, end, _ := parseExtentKey(key)
		e, ok := decodeExtent(end, val)
		if !ok || e.inline() {
			return
		}
		if b.ID != e.Blob {
			b, _ = c.blob(e.Blob)
		}
		switch id := uint64(e.Blob); {
		case uint64(e.BlobOff)+uint64(e.Len) > uint64(b.Len):
			sums.suspect(id)
		case death != afterSnapshots:
			sums.add(id, 1, 1)
		case b.Counted:
			sums.add(id, 1, 0, int64(e.Len))
		default:
			sums.add(id, 1)
		}
	})
	c.each(prefixBlob, func(key, val []byte) {
		d := codec.NewDec(key[1:])
		id := d.Uint64()
		b, ok := decodeBlob(cluster.BlobID(id), val)
		if !ok || b.Kind == standIn {
			return
		}
		if !b.Counted {
			b.Bytes = 0
		}
		sums.add(id, -int64(b.Refs), -int64(b.HistoryRefs), -int64(b.Bytes))
	})
}

// checkSetBlobs verifies each set's list of blobs, and its size.
func (c *checker) checkSetBlobs() {
	recorded, found := c.recordedSizes(), map[cluster.ReplicaSetID]SetSize{}
	c.each(prefixSetBlob, func(key, _ []byte) {
		set, id, ok := parseSetBlobKey(key)
		if !ok {
			c.setf(set, "the key %x is damaged", key)
			return
		}
		b, ok := c.storedBlob(id)
		if !ok || b.Set != set {
			c.problem(Problem{Blob: id, Set: set, Text: "is among the set's blobs, but is not on it"})
		}
		if record, size := c.sets[set], found[set]; id <= recorded[set].upTo && validSet(&record) {
			size.add(id, record.memberBytes(&b))
			found[set] = size
		}
	})
	for _, id := range slices.Sorted(maps.Keys(c.sets)) {
		switch want, got := recorded[id], found[id]; {
		case want.Blobs != got.Blobs || want.Bytes != got.Bytes:
			c.setf(id, "records %d blobs of %d bytes, but has %d of %d bytes", want.Blobs, want.Bytes, got.Blobs, got.Bytes)
		case want.sum != got.sum:
			c.setf(id, "records a wrong sum of its blobs' ids")
		case c.sets[id].Closed && !want.Counted():
			c.setf(id, "is closed, but not counted")
		}
	}
}

// blob returns the blob that extents refer to by id.
func (c *checker) blob(id cluster.BlobID) (Blob, bool) {
	b, ok := c.rawBlob(id)
	return b, ok && b.Kind != standIn
}

// storedBlob returns the blob that is stored under id.
func (c *checker) storedBlob(id cluster.BlobID) (Blob, bool) {
	b, ok := c.rawBlob(id)
	if ok && b.Kind == standIn {
		b, ok = c.rawBlob(b.Stored)
	}
	return b, ok && b.Kind != standIn && b.Stored == id
}

func (c *checker) rawBlob(id cluster.BlobID) (Blob, bool) {
	val, ok := c.Get(nil, appendBlobKey(nil, id))
	if !ok {
		return Blob{}, false
	}
	return decodeBlob(id, val)
}

func (c *checker) checkGarbage() {
	c.each(prefixGarbage, func(key, val []byte) {
		c.Garbage++
		set, id, ok := parseSetBlobKey(key)
		if _, whole := decodeGarbage(val); !ok || !whole {
			c.problem(Problem{Blob: id, Set: set, Text: "the delete queue's record is damaged"})
			return
		}
		if _, there := c.sets[set]; !there {
			c.problem(Problem{Blob: id, Set: set, Text: "is in the delete queue of a set that is missing"})
		}
		if b, used := c.storedBlob(id); used {
			c.problem(Problem{Blob: id, Set: set, Text: fmt.Sprintf("is in the delete queue, but has %d references", b.Refs)})
		}
	})
}

// isUnlinked reports whether an inode is in one of the lists of unlinked ones.
func (c *checker) isUnlinked(ino cluster.Ino) bool {
	_, held := c.Get(nil, appendUnlinkedKey(nil, unlinkedHeld, ino))
	_, ready := c.Get(nil, appendUnlinkedKey(nil, unlinkedReady, ino))
	return held || ready
}

func (c *checker) checkUnlinked() {
	c.each(prefixUnlinked, func(key, val []byte) {
		if len(key) == 2 && key[1] == unlinkedCursor {
			return
		}
		c.Unlinked++
		list, ino, ok := parseUnlinkedKey(key)
		if !ok || list == unlinkedCursor || list > unlinkedAside {
			c.inodef(ino, "the unlinked list's key %x is damaged", key)
			return
		}
		n, ok := c.inode(ino)
		if !ok {
			c.inodef(ino, "is on the unlinked list, but is missing")
		} else if n.Type != cluster.TypeRegular && list != unlinkedAside {
			c.inodef(ino, "is on the unlinked list, but is not a regular file")
		}
		_, ready := c.Get(nil, appendUnlinkedKey(nil, unlinkedReady, ino))
		if list == unlinkedHeld && ready {
			c.inodef(ino, "is held and ready to be reaped")
		}
		if list == unlinkedAside {
			asides, err := decodeAsides(val)
			misnamed := slices.ContainsFunc(asides, func(a Aside) bool { return AsideIno(a.Name) != ino })
			counted := slices.DeleteFunc(asides, func(a Aside) bool { return a.Since == 0 })
			if err != nil || misnamed || len(counted) != int(n.Hidden) || ready {
				c.inodef(ino, "has hidden names that are damaged or miscounted, or that do not keep it")
			}
		}
		if list != unlinkedHeld {
			return
		}
		d := codec.NewDec(val)
		seen := make(map[cluster.WriterID]bool)
		for d.Len() > 0 && d.Err() == nil {
			w := cluster.WriterID(d.Uint32())
			if _, known := c.writers[w]; !known || seen[w] {
				c.inodef(ino, "is held by writer %d, which is missing or listed twice", w)
			}
			seen[w] = true
		}
		if d.Done() != nil || len(seen) == 0 && !hasStates(c.Reader, ino) && !hasAside(c.Reader, ino) {
			c.inodef(ino, "is held by a damaged list, or by none")
		}
	})
}
