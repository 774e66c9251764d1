package volume

import (
	"bytes"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The keys of a file's extents and reservations contain its epoch. To empty a file that has too
// many of them for one command, truncate begins a new epoch. The records of earlier epochs are
// then stale: they are no longer part of the file or its usage, but they keep their blob
// references until Reap deletes them. The epoch is stored in the inode, so a snapshot sees the
// extents of its own time.

// A fileMap identifies the extents and reservations of one epoch of a file.
type fileMap struct {
	ino   cluster.Ino
	epoch uint64
}

func (n *inode) fileMap() fileMap { return fileMap{n.Ino, n.epoch} }

// loadFileMap returns the current epoch of a file.
func loadFileMap(r fsm.Reader, ino cluster.Ino) fileMap {
	n, _ := loadInode(r, ino)
	return fileMap{ino, n.epoch}
}

// epochTag precedes an epoch in a key. Epoch 0 is omitted, and sorts first because no offset
// begins with this byte.
const epochTag = 0xff

// appendOffset appends the part of a key that orders records by file, epoch and end offset.
func (f fileMap) appendOffset(dst []byte, end uint64) []byte {
	dst = codec.AppendUint64(dst, uint64(f.ino))
	if f.epoch != 0 {
		dst = codec.AppendUint64(append(dst, epochTag), f.epoch)
	}
	return codec.AppendUint64(dst, min(end, cluster.MaxFileSize+1))
}

// parseOffset decodes what appendOffset made, and returns the rest of the key.
func parseOffset(key []byte) (f fileMap, end uint64, rest codec.Dec) {
	d := codec.NewDec(key)
	f.ino = cluster.Ino(d.Uint64())
	if d.Len() > 0 && key[len(key)-d.Len()] == epochTag {
		d.Uint8()
		f.epoch = d.Uint64()
	}
	end = d.Uint64()
	return f, end, d
}

// truncate sets the size of a file. It frees the data beyond that size, so that the range reads
// as zeros if the file grows again, and adjusts n.Used. Unless size is 0, the caller checks the
// bound with truncatesTooMuch. The caller stores n.
func truncate(tx *fsm.Tx, n *inode, size uint64) cluster.Errno {
	switch {
	case size > cluster.MaxFileSize:
		return cluster.EFBIG
	case size == 0 && n.truncatesTooMuch(tx, 0):
		n.beginEpoch(tx)
	case size < n.Size:
		m := beginMap(tx, n)
		m.hole(size, maxOffset)
		n.unreserve(tx, size, maxOffset)
		if errno := m.end(&n.Attr); errno != cluster.OK {
			return errno
		}
	}
	n.Size = size
	return cluster.OK
}

// truncatesTooMuch reports whether cutting n to size would free more records than one
// command may.
func (n *inode) truncatesTooMuch(tx *fsm.Tx, size uint64) bool {
	if size >= n.Size || min(n.Size-size, n.Used) <= uint64(maxTruncate.value()) || !level6Rules(tx) {
		return false
	}
	return n.countRecords(tx, size, n.Size, true, maxTruncate.value()) > maxTruncate.value()
}

// beginEpoch makes all extents and reservations of n stale, and queues them for Reap.
func (n *inode) beginEpoch(tx *fsm.Tx) {
	n.addReserved(tx, -int64(n.Reserved))
	addUsage(tx, -int64(n.Used), 0)
	n.epoch, n.stale, n.Used = n.epoch+1, n.stale+n.Used, 0
	tx.Set(appendUnlinkedKey(nil, unlinkedStale, n.Ino), nil)
	tx.Publish(EventReapable{})
}

// firstStale returns a file that has stale records, if there is one, and the key from which they
// are left.
func firstStale(r fsm.Reader) (ino cluster.Ino, resume []byte, found bool) {
	r.Ascend(appendUnlinkedBound(nil, unlinkedStale), appendUnlinkedBound(nil, unlinkedStale+1), func(key, val []byte) bool {
		if _, ino, found = parseUnlinkedKey(key); !found {
			damaged("the truncated inode", uint64(ino))
		}
		resume = bytes.Clone(val)
		return false
	})
	return ino, resume, found
}

// staleResume returns the key from which a file's stale records are left, and whether the file
// is queued for Reap.
func staleResume(r fsm.Reader, ino cluster.Ino) (resume []byte, queued bool) {
	return r.Get(nil, appendUnlinkedKey(nil, unlinkedStale, ino))
}

// reapStale deletes up to limit stale records, and returns their number. If that is less than
// limit, none are left in the volume.
func reapStale(tx *fsm.Tx, limit int) (freed int, _ cluster.Errno) {
	for freed < limit {
		ino, resume, found := firstStale(tx)
		if !found {
			break
		}
		n, ok := loadInode(tx, ino)
		if !ok {
			return 0, cluster.EINTERNAL
		}
		count, errno := n.deleteStale(tx, resume, limit-freed)
		if errno != cluster.OK {
			return 0, errno
		}
		freed += count
	}
	return freed, cluster.OK
}

// deleteStale deletes up to limit records, and returns their number: the stale extents and
// reservations of n from the key resume on, and finally its entry in the queue.
func (n *inode) deleteStale(tx *fsm.Tx, resume []byte, limit int) (freed int, _ cluster.Errno) {
	each := func(lower, upper []byte, remove func(key, val []byte)) {
		if freed == limit {
			return
		}
		tx.Ascend([]byte(max(string(lower), string(resume))), upper, func(key, val []byte) bool {
			resume = append(resume[:0], key...)
			remove(key, val)
			freed++
			return freed < limit
		})
	}
	first, m := fileMap{ino: n.Ino}, beginMap(tx, n)
	defer m.abandon()
	each(appendExtentBound(nil, first, 0), appendExtentBound(nil, n.fileMap(), 0), func(key, val []byte) {
		var e Extent
		m.fileMap, e = mustParseExtent(key, val)
		m.drop(&e, 0, maxOffset)
	})
	each(reservationKey(first, 0), reservationKey(n.fileMap(), 0), func(key, _ []byte) { tx.Delete(key) })
	n.stale = addClamped(n.stale, m.delta)
	putInode(tx, n)
	if freed == limit {
		tx.Set(appendUnlinkedKey(nil, unlinkedStale, n.Ino), resume)
	} else {
		deleteUnlinked(tx, unlinkedStale, n.Ino)
		freed++
	}
	return freed, m.led.settle()
}

// checkStale verifies that Reap will find a record that is not of its file's current epoch.
func (c *checker) checkStale(n *inode, of fileMap, key []byte) {
	resume, queued := staleResume(c.Reader, n.Ino)
	if of.epoch > n.epoch || !queued || bytes.Compare(key, resume) < 0 {
		c.inodef(n.Ino, "the record %x is neither part of the file nor queued for deletion", key)
	}
}
