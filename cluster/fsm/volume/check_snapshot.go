package volume

import (
	"bytes"
	"fmt"
	"slices"
	"sort"
)

func (c *checker) snapshotf(format string, args ...any) {
	c.problem(Problem{Text: "snapshots: " + fmt.Sprintf(format, args...)})
}

// eachVersion calls fn for the live records with a prefix, whose death is afterSnapshots,
// and then for their old versions. It skips malformed keys.
func (c *checker) eachVersion(prefix byte, fn func(key []byte, death SnapshotID, val []byte)) {
	c.each(prefix, func(key, val []byte) {
		if len(key) >= minVersionedKey {
			fn(key, afterSnapshots, val)
		}
	})
	c.Ascend([]byte{prefixHistory, prefix}, []byte{prefixHistory, prefix + 1}, func(stored, val []byte) bool {
		if key, death, ok := parseHistoryKey(stored); ok {
			fn(key, death, val)
		}
		return true
	})
}

// checkSnapshots verifies the snapshots' records and contents. It follows checkBlobs, which
// counts the data that they hold.
func (c *checker) checkSnapshots() {
	var readable, deleting []Snapshot
	var newest horizon
	val, _ := c.Get(nil, snapshotHeadKey)
	head, headOK := parseSnapshotHead(val)
	eachSnapshotKey(c.Reader, snapshotRecords, func(key, val []byte) {
		switch s, ok := parseSnapshot(val); {
		case !ok || !bytes.Equal(key, snapshotKey(s.ID)) || s.ID > head.lastID:
			c.snapshotf("record %x is corrupt", key)
		case s.Deleting:
			deleting = append(deleting, s)
		default:
			readable, newest = append(readable, s), s.horizon()
			if named, _ := c.Get(nil, snapshotNameKey(s.Name)); !bytes.Equal(named, key) {
				c.snapshotf("%q is missing from the name index", s.Name)
			}
		}
	})
	if !headOK || head.newest != newest {
		c.snapshotf("the newest is %d, but writes preserve data for %d", newest.id, head.newest.id)
	}
	val, _ = c.Get(nil, snapshotScheduleKey)
	if _, ok := parseScheduleState(val); !ok {
		c.snapshotf("the schedule is corrupt")
	}
	eachSnapshotKey(c.Reader, snapshotRestores, func(key, val []byte) {
		r, ok := parseRestore(val)
		if !ok || r.State == Restoring && !slices.ContainsFunc(readable, func(s Snapshot) bool { return s.ID == r.Snapshot }) {
			c.snapshotf("restore record %x is corrupt, or its snapshot is missing", key)
		}
	})
	eachSnapshotKey(c.Reader, snapshotPins, func(key, val []byte) {
		if p, ok := parsePin(val); !ok || !bytes.Equal(key, p.key()) {
			c.snapshotf("pin %x is corrupt", key)
		}
	})
	c.checkHistory(readable, deleting)
	if len(readable) > 0 {
		c.checkSnapshotTotals(readable)
	}
}

// containing returns the range of snapshots that contain a version. It is empty if first >= end.
func containing(snapshots []Snapshot, key []byte, death SnapshotID, val []byte) (first, end int) {
	first = sort.Search(len(snapshots), func(i int) bool { return snapshots[i].horizon().covers(key, val) })
	end = sort.Search(len(snapshots), func(i int) bool { return snapshots[i].ID > death })
	return first, end
}

// checkHistory verifies that each old version is indexed, counted, and needed or awaiting a sweep.
func (c *checker) checkHistory(readable, deleting []Snapshot) {
	unmatched := 0
	eachSnapshotKey(c.Reader, snapshotDeaths, func(_, _ []byte) { unmatched++ })
	c.each(prefixHistory, func(stored, val []byte) {
		key, death, ok := parseHistoryKey(stored)
		if !ok || !startsWithAny(key, versionedPrefixes) {
			c.snapshotf("history key %x is corrupt", stored)
			return
		}
		c.snapshotSpace.Metadata += uint64(len(key) + len(val))
		indexKey := appendDeathKey(nil, death, key)
		if _, ok := c.Get(nil, indexKey); ok {
			unmatched--
		} else {
			c.inodef(keyIno(key), "old version %x is missing from the history index", stored)
		}
		pending := func(s Snapshot) bool { return s.cursor <= string(indexKey) }
		if first, end := containing(readable, key, death, val); first >= end && !slices.ContainsFunc(deleting, pending) {
			c.inodef(keyIno(key), "old version %x belongs to no snapshot", stored)
		}
	})
	if unmatched != 0 {
		c.snapshotf("the history index lists %d versions that are missing", unmatched)
	}
	val, _ := c.Get(nil, snapshotSpaceKey)
	if u, ok := parseSnapshotSpace(val); !ok || u != c.snapshotSpace {
		c.snapshotf("the recorded space is %+v, but a recount finds %+v", u, c.snapshotSpace)
	}
}

// The totals of a snapshot. Each is what was found less what was declared, and must be 0.
const (
	totalInodes = iota
	totalBytes
	totalEntries
	totalXattrs
)

var totalNames = [...]string{"inodes", "bytes of data", "directory entries", "bytes of extended attributes"}

type totals [len(totalNames)]int64

// recordTotals returns a record's contribution, and whether it is well-formed.
func recordTotals(key, val []byte) (t totals, ok bool) {
	switch key[0] {
	case prefixInode:
		n, err := decodeInode(val)
		t[totalInodes], t[totalBytes] = 1, -int64(n.Used-n.Reserved+n.stale)
		t[totalEntries], t[totalXattrs] = -int64(n.Entries), -int64(n.XattrNames+n.XattrBytes)
		return t, err == nil && n.Ino == keyIno(key)
	case prefixDirent:
		e, err := decodeSlot(val)
		t[totalEntries] = int64(min(e.ino, 1))
		return t, err == nil
	case prefixExtent:
		_, end, _ := parseExtentKey(key)
		e, ok := decodeExtent(end, val)
		t[totalBytes] = int64(e.Len)
		return t, ok
	default:
		_, name, ok := parseXattrKey(key)
		_, val = splitRecord(key, val)
		t[totalXattrs] = int64(len(name) + 1 + len(val))
		return t, ok
	}
}

// checkSnapshotTotals finds lost and surplus records in all snapshots with one pass.
func (c *checker) checkSnapshotTotals(snapshots []Snapshot) {
	deltas := make([]totals, len(snapshots)+1) // from each snapshot's predecessor
	for _, prefix := range []byte(versionedPrefixes) {
		c.eachVersion(prefix, func(key []byte, death SnapshotID, val []byte) {
			t, ok := recordTotals(key, val)
			if !ok && death != afterSnapshots {
				c.inodef(keyIno(key), "record %x in snapshot %d is corrupt", key, death)
			}
			if first, end := containing(snapshots, key, death, val); first < end {
				for k, n := range t {
					deltas[first][k] += n
					deltas[end][k] -= n
				}
			}
		})
	}
	var sum totals
	for i, s := range snapshots {
		want := totals{totalInodes: int64(s.Usage.Inodes)}
		for k, name := range totalNames {
			if sum[k] += deltas[i][k]; sum[k] != want[k] {
				c.snapshotf("%q differs from its recorded size by %+d %s", s.Name, sum[k]-want[k], name)
			}
		}
	}
}
