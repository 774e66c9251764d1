package volume

import (
	"encoding/binary"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Inodes, directory entries, extents and extended attributes are versioned. Their keys
// hold only the live version, so live reads do not depend on snapshots.
//
// A record's birth is the newest snapshot at the time it was written. A snapshot contains
// the live records that were born before it, of the inodes that existed then. Before such
// a record is replaced or deleted, it is copied to the history under its death: the newest
// snapshot at that time. So a version belongs to the snapshots in (birth, death].
//
// A stamp before the value holds the birth. A record needs none while no snapshot
// contains its inode, and then has the birth 0.
const (
	stampTag = 0xff // no inode, entry or extent starts with it
	stampLen = 1 + 4
)

// unstamp splits the value of an inode, entry or extent.
func unstamp(val []byte) (birth SnapshotID, rest []byte) {
	if len(val) < stampLen || val[0] != stampTag {
		return 0, val
	}
	return SnapshotID(binary.BigEndian.Uint32(val[1:])), val[stampLen:]
}

func appendStamp(dst []byte, birth SnapshotID) []byte {
	return codec.AppendUint32(append(dst, stampTag), uint32(birth))
}

// splitRecord splits the value of any versioned key.
func splitRecord(key, val []byte) (birth SnapshotID, rest []byte) {
	if key[0] == prefixXattr && !isStampedXattr(key) {
		return 0, val
	}
	return unstamp(val)
}

// versionedPrefixes are the first bytes of versioned keys.
const versionedPrefixes = string(prefixDirent) + string(prefixExtent) + string(prefixInode) + string(prefixXattr)

// minVersionedKey is the length of the shortest versioned key.
const minVersionedKey = 1 + 8 + genLen

// keyIno returns the inode that a versioned key belongs to.
func keyIno(key []byte) cluster.Ino { return cluster.Ino(binary.BigEndian.Uint64(key[1:])) }

// A horizon tells which records are old enough for a snapshot. The zero value covers none.
type horizon struct {
	id      SnapshotID
	nextIno cluster.Ino
}

func (h horizon) coversInode(key []byte) bool { return keyIno(key) < h.nextIno }

func (h horizon) covers(key, val []byte) bool {
	birth, _ := splitRecord(key, val)
	return birth < h.id && h.coversInode(key)
}

// setVersioned writes a versioned record. led is needed only for extents. minBirth is a
// lower bound for the birth of the record that it replaces, and saves reading a recent
// one; 0 is always correct.
func setVersioned(tx *fsm.Tx, led *ledger, minBirth SnapshotID, key, val []byte) {
	h := newestHorizon(tx)
	if !h.coversInode(key) && !isStampedXattr(key) {
		tx.Set(key, val)
		return
	}
	if minBirth < h.id {
		h.preserve(tx, led, key)
	}
	s := scratches.Get().(*scratch)
	s.val = append(appendStamp(s.val[:0], h.id), val...)
	tx.Set(key, s.val)
	scratches.Put(s)
}

// deleteVersioned deletes a versioned record. The arguments are those of setVersioned.
func deleteVersioned(tx *fsm.Tx, led *ledger, minBirth SnapshotID, key []byte) {
	if h := newestHorizon(tx); minBirth < h.id && h.coversInode(key) {
		h.preserve(tx, led, key)
	}
	tx.Delete(key)
}

// preserve copies a live record to the history if h, the newest snapshot, contains it.
func (h horizon) preserve(tx *fsm.Tx, led *ledger, key []byte) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	var ok bool
	if s.val, ok = tx.Get(s.val[:0], key); !ok || !h.covers(key, s.val) {
		return
	}
	tx.Set(appendHistoryKey(s.key[:0], key, h.id), s.val)
	tx.Set(appendDeathKey(s.key[:0], h.id, key), nil)
	countVersion(tx, led, key, s.val, 1)
}

// countVersion accounts for a version that enters (1) or leaves (-1) the history.
func countVersion(tx *fsm.Tx, led *ledger, key, val []byte, sign int64) {
	addSnapshotSpace(tx, 0, sign*int64(len(key)+len(val)))
	if key[0] != prefixExtent {
		return
	}
	if _, e := mustParseExtent(key, val); !e.inline() && mutation.SnapshotRefs.Holds() {
		led.entry(e.Blob, 0, 0).history += sign
	}
}

func historyBound(key []byte) []byte { return append([]byte{prefixHistory}, key...) }

// appendHistoryKey appends the key of an old version. Names contain no NUL, so the
// separator keeps the history in the order of the live keys.
func appendHistoryKey(dst, key []byte, death SnapshotID) []byte {
	dst = append(append(dst, prefixHistory), key...)
	return codec.AppendUint32(append(dst, 0), uint32(death))
}

func parseHistoryKey(stored []byte) (key []byte, death SnapshotID, ok bool) {
	end := len(stored) - 1 - 4
	if end < 1+minVersionedKey || stored[end] != 0 {
		return nil, 0, false
	}
	return stored[1:end], SnapshotID(binary.BigEndian.Uint32(stored[end+1:])), true
}

// ascendHistory calls fn for the old versions of the keys in [lower, upper), by key and
// then by death, until it returns false.
func ascendHistory(r fsm.Reader, lower, upper []byte, fn func(key []byte, death SnapshotID, val []byte) bool) {
	r.Ascend(historyBound(lower), historyBound(upper), func(stored, val []byte) bool {
		key, death, ok := parseHistoryKey(stored)
		if !ok {
			damaged("an old version with key length", uint64(len(stored)))
		}
		return fn(key, death, val)
	})
}

// appendDeathKey appends a key of the index that lists old versions by death.
func appendDeathKey(dst []byte, death SnapshotID, key []byte) []byte {
	return append(codec.AppendUint32(append(dst, prefixSnapshot, snapshotDeaths), uint32(death)), key...)
}

func parseDeathKey(stored []byte) (key []byte, death SnapshotID, ok bool) {
	d := codec.NewDec(stored[2:])
	death, key = SnapshotID(d.Uint32()), d.Rest()
	return key, death, d.Err() == nil && len(key) >= minVersionedKey
}

// LastClass returns the class of a file, or the last one that it has in a snapshot if it
// was deleted. That class governs the redundancy of the file's data in all snapshots.
func (v View) LastClass(ino cluster.Ino) (class cluster.Class, ok bool) {
	a, ok := v.LastInode(ino)
	return a.Class, ok
}

// LastInode is like Inode, but returns the last attributes in a snapshot of an inode that was deleted.
func (v View) LastInode(ino cluster.Ino) (a cluster.Attr, ok bool) {
	if a, ok := v.Inode(ino); ok {
		return a, true
	}
	ascendHistory(v.Reader, appendInodeKey(nil, ino), appendInodeKey(nil, ino+1), func(_ []byte, _ SnapshotID, val []byte) bool {
		n, err := decodeInode(val)
		if err != nil {
			damaged("an old version of inode", uint64(ino))
		}
		a, ok = n.Attr, true
		return true
	})
	return a, ok
}
