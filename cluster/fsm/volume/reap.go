package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A reapCursor is where Reap resumes in the lists of unlinked inodes. Starting at the beginning
// each time would step over the tombstones of all that it has deleted.
type reapCursor struct {
	held, ready cluster.Ino
}

func loadReapCursor(r fsm.Reader) (c reapCursor) {
	if val, ok := r.Get(nil, appendUnlinkedBound(nil, unlinkedCursor)); ok {
		d := codec.NewDec(val)
		c.held, c.ready = cluster.Ino(d.Uint64()), cluster.Ino(d.Uint64())
	}
	return c
}

func storeReapCursor(tx *fsm.Tx, c reapCursor) {
	val := codec.AppendUint64(codec.AppendUint64(nil, uint64(c.held)), uint64(c.ready))
	tx.Set(appendUnlinkedBound(nil, unlinkedCursor), val)
}

// applyReap runs Reap, a bounded step of freeing stale records (see truncate.go) and unlinked
// inodes. It resumes where the last step stopped, even in the middle of a file.
func applyReap(tx *fsm.Tx, _ *fsm.Envelope, c *Reap, dst []byte) ([]byte, cluster.Errno) {
	at := loadReapCursor(tx)
	was := at
	more := !hasReady(tx, at.ready) && scanHeld(tx, &at.held)
	left := int(min(c.Max, maxReap))
	// Stale records go first, so that no inode is deleted before them.
	freed, errno := reapStale(tx, left)
	if errno != cluster.OK {
		return dst, errno
	}
	left -= freed
	r := ReapResult{Freed: uint32(freed)}
	for _, from := range [...]cluster.Ino{at.ready, 0} {
		ascendReady(tx, from, func(ino cluster.Ino, off uint64) bool {
			if left == 0 {
				return false
			}
			var n int
			var done bool
			if n, done, errno = reapInode(tx, ino, off, left); errno != cluster.OK {
				return false
			}
			r.Freed += uint32(n)
			left -= n
			at.ready = ino
			if done {
				at.ready++
			}
			return done
		})
		if errno != cluster.OK {
			return dst, errno
		}
		if left == 0 {
			break
		}
	}
	if at != was {
		storeReapCursor(tx, at)
	}
	// If some budget is left, the step has freed everything that was ready.
	_, _, stale := firstStale(tx)
	r.More = more || stale || left == 0 && hasReady(tx, at.ready)
	return r.AppendTo(dst), cluster.OK
}

// ascendReady calls fn for each reapable inode whose number is at least from, with the offset up
// to which its extents are freed, until fn returns false.
func ascendReady(r fsm.Reader, from cluster.Ino, fn func(ino cluster.Ino, off uint64) bool) {
	r.Ascend(appendUnlinkedKey(nil, unlinkedReady, from), appendUnlinkedBound(nil, unlinkedReady+1), func(key, val []byte) bool {
		_, ino, ok := parseUnlinkedKey(key)
		d := codec.NewDec(val)
		var off uint64
		if len(val) > 0 {
			off = d.Uvarint()
		}
		if !ok || d.Done() != nil {
			damaged("the unlinked inode", uint64(ino))
		}
		return fn(ino, off)
	})
}

// hasReady reports whether any inode can be reaped. It searches from ino first.
func hasReady(r fsm.Reader, ino cluster.Ino) (ready bool) {
	for _, from := range [...]cluster.Ino{ino, 0} {
		ascendReady(r, from, func(cluster.Ino, uint64) bool {
			ready = true
			return false
		})
		if ready {
			break
		}
	}
	return ready
}

// reapInode frees up to limit records of an inode: its reservations, its extents from off, and
// finally the inode itself. It returns the number of records freed.
func reapInode(tx *fsm.Tx, ino cluster.Ino, off uint64, limit int) (freed int, done bool, errno cluster.Errno) {
	n, ok := loadInode(tx, ino)
	if !ok || n.Nlink != 0 {
		return 0, false, cluster.EINTERNAL
	}
	freed = n.unreserveFirst(tx, 0, maxOffset, limit)
	m := beginMap(tx, &n)
	done = true
	ascendExtents(tx, n.fileMap(), off, maxOffset, func(e *Extent) bool {
		if freed == limit {
			done = false
			return false
		}
		off = e.End()
		m.drop(e, 0, maxOffset)
		freed++
		return true
	})
	if errno := m.end(&n.Attr); errno != cluster.OK {
		return 0, false, errno
	}
	if !done || freed == limit {
		storeInode(tx, &n)
		tx.Set(appendUnlinkedKey(nil, unlinkedReady, ino), codec.AppendUvarint(nil, off))
		return freed, false, cluster.OK
	}
	dropLocks(tx, ino)
	if n.Size > InlineLimit {
		deleteMark(tx, ino)
	}
	dropInode(tx, ino)
	deleteUnlinked(tx, unlinkedReady, ino)
	return freed + 1, true, cluster.OK
}

// scanHeld examines up to maxLook held inodes from *at, ends the expired holds, and advances
// *at. It returns true if it ended any and has not reached the end of the list.
func scanHeld(tx *fsm.Tx, at *cluster.Ino) (more bool) {
	var holders []cluster.WriterID
	looked, found := 0, false
	next := cluster.Ino(0)
	tx.Ascend(appendUnlinkedKey(nil, unlinkedHeld, *at), appendUnlinkedBound(nil, unlinkedReady), func(key, val []byte) bool {
		_, ino, ok := parseUnlinkedKey(key)
		if !ok {
			damaged("the unlinked inode", uint64(ino))
		}
		if looked == maxLook {
			next = ino
			return false
		}
		looked++
		holders = appendHolders(holders[:0], ino, val)
		found = refreshHolders(tx, ino, holders) || found
		return true
	})
	*at = next
	return found && next != 0
}
