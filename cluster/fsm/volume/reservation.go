package volume

import (
	"cmp"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A reservation is a hole in a file that counts in Attr.Used, so that writing to it later
// needs no more quota or capacity. Reservations overlap neither extents nor each other,
// and end within the file.

// MaxReserved bounds the footprint of a volume's reservations for one class of disks.
const MaxReserved = 1 << 55

// EventReserved reports that View.Reserved has changed.
type EventReserved struct{}

// A byteRange is [off, end) of a file.
type byteRange struct{ off, end uint64 }

// Footprint returns the disk space that n bytes of a class take, for n ≤ MaxReserved.
func Footprint(class cluster.Class, n uint64) uint64 {
	if class.Code.IsZero() {
		return n * uint64(class.Copies)
	}
	return n * uint64(class.Code.Shards()) / uint64(class.Code.K)
}

// Reserved returns the footprint of the reservations of all files of a disk class.
func (v View) Reserved(disk cluster.DiskClass) (n uint64) {
	loadNumbers(v.Reader, usageReserved, uint64(disk), &n)
	return n
}

// WrittenBytes returns the bytes that a file uses apart from its reservations. Unlike
// ReservedIn, it works in a snapshot.
func (v View) WrittenBytes(ino cluster.Ino) uint64 {
	n, _ := loadInode(v.Reader, ino)
	return n.Used - min(n.Used, n.Reserved)
}

// Unallocated returns how many bytes in [off, end) of a file are neither written nor reserved.
func (v View) Unallocated(ino cluster.Ino, off, end uint64) (n uint64) {
	for _, g := range gaps(v.Reader, loadFileMap(v.Reader, ino), off, end) {
		n += g.end - g.off
	}
	return n
}

// ReservedIn returns how many bytes in [off, end) of a file are reserved.
func (v View) ReservedIn(ino cluster.Ino, off, end uint64) (n uint64) {
	for _, r := range reservations(v.Reader, loadFileMap(v.Reader, ino), off, end, math.MaxInt) {
		n += min(r.end, end) - max(r.off, off)
	}
	return n
}

// CountReservations returns how many reservations overlap [off, end) of a file, or limit+1
// if there are more than limit.
func (v View) CountReservations(ino cluster.Ino, off, end uint64, limit int) int {
	return len(reservations(v.Reader, loadFileMap(v.Reader, ino), off, end, limit+1))
}

func reservationKey(f fileMap, end uint64) []byte {
	return f.appendOffset([]byte{prefixUsage, usageReservation}, end)
}

func parseReservation(key, val []byte) (f fileMap, r byteRange, ok bool) {
	f, end, d := parseOffset(key[2:])
	r.end = end
	ok = parseNumbers(val, &r.off) && d.Done() == nil && r.off < r.end
	return f, r, ok
}

func putReservation(tx *fsm.Tx, f fileMap, r byteRange) {
	if r.off < r.end {
		tx.Set(reservationKey(f, r.end), codec.AppendUvarint(nil, r.off))
	}
}

// reservations returns the first limit reservations that overlap [off, end).
func reservations(r fsm.Reader, f fileMap, off, end uint64, limit int) (list []byteRange) {
	r.Ascend(reservationKey(f, off+1), reservationKey(f, maxOffset), func(key, val []byte) bool {
		_, x, ok := parseReservation(key, val)
		if !ok {
			damaged("a reservation of inode", uint64(f.ino))
		}
		if x.off < end {
			list = append(list, x)
		}
		return x.end < end && len(list) < limit
	})
	return list
}

// gaps returns the parts of [off, end) that are neither written nor reserved.
func gaps(r fsm.Reader, f fileMap, off, end uint64) (list []byteRange) {
	// Reservations first: a concurrent write turns them into extents.
	taken := append(reservations(r, f, off, end, math.MaxInt), byteRange{end, end})
	ascendExtents(r, f, off, end, func(e *Extent) bool {
		taken = append(taken, byteRange{e.Off, e.End()})
		return true
	})
	slices.SortFunc(taken, func(a, b byteRange) int { return cmp.Compare(a.off, b.off) })
	for _, t := range taken {
		if t.off > off {
			list = append(list, byteRange{off, t.off})
		}
		off = max(off, t.end)
	}
	return list
}

// applyReserve runs a Punch with Reserve. Like any Punch, it begins at the range's end.
func applyReserve(tx *fsm.Tx, c *Punch, n *inode, dst []byte) ([]byte, cluster.Errno) {
	if c.Len > MaxReserved {
		return dst, cluster.ENOSPC
	}
	var res AttrResult
	end := c.Off + c.Len
	from := c.stepStart(tx, n, end)
	if from > c.Off {
		res.More, res.Done = true, from
	}
	var added uint64
	for _, g := range gaps(tx, n.fileMap(), from, end) {
		added += g.end - g.off
		for _, neighbor := range reservations(tx, n.fileMap(), max(g.off, 1)-1, g.end+1, 2) {
			tx.Delete(reservationKey(n.fileMap(), neighbor.end))
			g = byteRange{min(g.off, neighbor.off), max(g.end, neighbor.end)}
		}
		putReservation(tx, n.fileMap(), g)
	}
	n.addReserved(tx, int64(added))
	if added > 0 && (View{Reader: tx}).Reserved(n.Class.Disk) > min(c.Capacity, MaxReserved) {
		return dst, cluster.ENOSPC
	}
	mode := ClearSetID(n.Mode, c.KillPriv, c.KillSetGID)
	if added == 0 && mode == n.Mode {
		res.Attr = n.Attr
		return res.AppendTo(dst), cluster.OK
	}
	n.Size = max(n.Size, end)
	return written(tx, n, mode, res, dst)
}

// unreserve releases the reservations in [off, end). The caller stores n.
func (n *inode) unreserve(tx *fsm.Tx, off, end uint64) { n.unreserveFirst(tx, off, end, math.MaxInt) }

// unreserveFirst is unreserve of at most limit reservations, and returns their number.
func (n *inode) unreserveFirst(tx *fsm.Tx, off, end uint64, limit int) int {
	if n.Reserved == 0 || off >= end {
		return 0
	}
	var freed uint64
	list := reservations(tx, n.fileMap(), off, end, limit)
	for _, r := range list {
		tx.Delete(reservationKey(n.fileMap(), r.end))
		putReservation(tx, n.fileMap(), byteRange{r.off, off})
		putReservation(tx, n.fileMap(), byteRange{end, r.end})
		freed += min(r.end, end) - max(r.off, off)
	}
	n.addReserved(tx, -int64(freed))
	return len(list)
}

func (n *inode) addReserved(tx *fsm.Tx, delta int64) {
	before := Footprint(n.Class, n.Reserved)
	n.Reserved, n.Used = addClamped(n.Reserved, delta), addClamped(n.Used, delta)
	addUsage(tx, delta, 0)
	addFootprint(tx, n.Class.Disk, int64(Footprint(n.Class, n.Reserved)-before))
}

// setFileClass changes the class of a regular file, and leaves its weak blobs to an audit.
func (n *inode) setFileClass(tx *fsm.Tx, class cluster.Class) {
	n.noteClass(tx, class)
	n.putFileClass(tx, class)
}

// putFileClass changes the class of a regular file, and the footprint of its reservations.
func (n *inode) putFileClass(tx *fsm.Tx, class cluster.Class) {
	addFootprint(tx, n.Class.Disk, -int64(Footprint(n.Class, n.Reserved)))
	addFootprint(tx, class.Disk, int64(Footprint(class, n.Reserved)))
	n.requeue(tx, class)
	n.Class = class
}

func addFootprint(tx *fsm.Tx, disk cluster.DiskClass, delta int64) {
	if delta != 0 {
		total := addClamped(View{Reader: tx}.Reserved(disk), delta)
		storeNumbers(tx, usageReserved, uint64(disk), &total)
		tx.Publish(EventReserved{})
	}
}
