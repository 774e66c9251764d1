package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A file or tree that gets a name in another directory gets at least that directory's redundancy. The command
// that gives the name raises only the class of that inode, and queues it. StepAudit.Raises then passes a queued
// directory's redundancy on to its entries, and lists a queued file's blobs as weak (review.go).

// FeatureRaises is the feature of StepAudit.Raises.
var FeatureRaises = fsm.Feature{Name: "moves that raise a file's redundancy", Level: cluster.Level12}

// maxRaiseStep bounds the inodes, entries and extents of one step. It must not change: logs replay with it.
const maxRaiseStep = 256

var level12Key = []byte{prefixAudit, auditLevel12}

// level12Rules reports whether the volume has applied a StepAudit with Raises. Like level6Rules, that proves the
// feature level of every replica, so older kinds of commands follow that level's rules from then on.
func level12Rules(r fsm.Reader) bool {
	_, ok := r.Get(nil, level12Key)
	return ok
}

// Raising reports whether the volume has moved files whose weak blobs are not listed yet.
func (v View) Raising() bool {
	ino, _ := v.nextRaise()
	return ino != 0
}

// RaiseDue reports whether a StepAudit with Raises has work to do.
func (v View) RaiseDue() bool { return v.Formatted() && (!level12Rules(v.Reader) || v.Raising()) }

func raiseKey(ino cluster.Ino) []byte {
	return codec.AppendUint64([]byte{prefixAudit, auditRaises}, uint64(ino))
}

func queueRaise(tx *fsm.Tx, ino cluster.Ino, position uint64) {
	tx.Set(raiseKey(ino), codec.AppendUvarint(nil, position))
}

// nextRaise returns the first queued inode, or 0, and the cookie or offset at which its work resumes.
func (v View) nextRaise() (ino cluster.Ino, position uint64) {
	v.Ascend(raiseKey(0), []byte{prefixAudit, auditRaises + 1}, func(key, val []byte) bool {
		d := codec.NewDec(key[2:])
		if ino = cluster.Ino(d.Uint64()); !parseNumbers(val, &position) {
			damaged("the raise of inode", uint64(ino))
		}
		return false
	})
	return ino, position
}

// raised returns c with the redundancy of floor, for each size of blob for which floor survives more losses.
func raised(c, floor cluster.Class) cluster.Class {
	large := Blob{Len: cluster.MinCoded, Kind: Coded}
	if large.mustSurvive(floor) > large.mustSurvive(c) {
		c.Code, c.Disk = floor.Code, floor.Disk // other disks may be too few
	}
	if floor.Copies > c.Copies {
		c.Copies, c.MinCopies, c.Disk = floor.Copies, floor.MinCopies, floor.Disk
	}
	return c
}

// raiseFor gives n at least the redundancy of dir, and reports whether n has changed. The caller stores n.
func (n *inode) raiseFor(tx *fsm.Tx, dir *inode) bool {
	class := raised(n.Class, dir.Class)
	switch {
	case class == n.Class || !level12Rules(tx):
		return false
	case n.Type == cluster.TypeRegular:
		n.putFileClass(tx, class)
	case n.Type == cluster.TypeDirectory:
		n.Class = class
	default:
		return false
	}
	wantSets(tx, class) // the volume has the code already
	if n.Used > 0 || n.Entries > 0 {
		queueRaise(tx, n.Ino, 0)
	}
	return true
}

// raiseMoved is raiseFor after a move. A new name in the same directory changes nothing, unless that
// directory is queued: the new name might lie behind the position in the queue.
func (n *inode) raiseMoved(tx *fsm.Tx, from cluster.Ino, to *inode) {
	if from != to.Ino {
		n.raiseFor(tx, to)
	} else if _, queued := tx.Get(nil, raiseKey(to.Ino)); queued {
		n.raiseFor(tx, to)
	}
}

// stepRaises takes a step through the queue.
func stepRaises(tx *fsm.Tx) {
	tx.Set(level12Key, nil)
	for left := maxRaiseStep; left > 0; left-- {
		ino, position := View{Reader: tx}.nextRaise()
		if ino == 0 {
			break
		}
		tx.Delete(raiseKey(ino))
		switch n, _ := loadInode(tx, ino); n.Type {
		case cluster.TypeDirectory:
			left -= n.raiseEntries(tx, position, left)
		case cluster.TypeRegular:
			left -= n.listWeakBlobs(tx, position, left)
		}
	}
}

// raiseEntries raises up to limit entries of the directory n that follow a cookie, and returns their number.
func (n *inode) raiseEntries(tx *fsm.Tx, after uint64, limit int) int {
	var entries []cluster.Ino
	ascendDirents(tx, n.Ino, after, func(e *Dirent) bool {
		entries, after = append(entries, e.Ino), e.Cookie
		return len(entries) < limit
	})
	for _, ino := range entries {
		child, _ := loadInode(tx, ino)
		if child.raiseFor(tx, n) {
			storeInode(tx, &child)
		} else if child.Entries > 0 { // its files can be weaker than it is
			queueRaise(tx, ino, 0)
		}
	}
	if len(entries) == limit {
		queueRaise(tx, n.Ino, after)
	}
	return len(entries)
}

// listWeakBlobs examines up to limit extents of the file n from an offset, and returns their number.
func (n *inode) listWeakBlobs(tx *fsm.Tx, off uint64, limit int) int {
	v := View{Reader: tx}
	var blobs []cluster.BlobID
	v.Extents(n.Ino, off, ^uint64(0), func(e *Extent) bool {
		blobs, off = append(blobs, e.Blob), e.End()
		return len(blobs) < limit
	})
	for _, id := range blobs {
		if b, ok := loadBlob(tx, id); ok && v.weakerThan(&b, n.Class) {
			markWeak(tx, &b, n.Class)
		}
	}
	if len(blobs) == limit {
		queueRaise(tx, n.Ino, off)
	}
	return len(blobs)
}
