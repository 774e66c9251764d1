package volume

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The record of deletions is a queue for each cause, so that a purge rule's millions of files do
// not displace the others. An entry's position is the number of bytes that precede it, and a new
// entry drops those that are more than deletionLogBytes behind.

// The kinds of keys under prefixDeletion. Each is followed by one number.
const (
	deletionGuards       = 'g' // job ID: a DeletionGuard
	deletionSizes        = 's' // root: the size of a removal
	deletionRestores     = 'r' // time: see KeepRestoreTimes
	deletionEnds         = 'e' // cause: the first and the next position in its queue
	deletionFingerprints = 'f' // fingerprint: the latest position in the queue of lifecycle rules that has it
	// The entries of a queue have its cause as their kind, and their position as their number.
)

// deletionLogBytes bounds each queue. It must not change: logs replay with it.
const deletionLogBytes limit = 32 << 20

// A Deletion is an entry of the record of deletions.
type Deletion struct {
	Time          cluster.Time
	Cause         DeletionCause
	Title, Reason string
	Path          string // within the volume, as "/a/b"
	Ino           cluster.Ino
	Type          cluster.FileType
	UID           uint32
	Size          Usage        // the names, and their share of the bytes
	UndoUntil     cluster.Time // 0 if it did not go to the trash

	fingerprint uint64
}

func deletionKey(kind byte, number uint64) []byte {
	return codec.AppendUint64([]byte{prefixDeletion, kind}, number)
}

// deleteIfStored deletes a key that logs of earlier feature levels never wrote, and leaves their replay unchanged.
func deleteIfStored(tx *fsm.Tx, key []byte) {
	if _, ok := tx.Get(nil, key); ok {
		tx.Delete(key)
	}
}

func loadDeletionEnds(r fsm.Reader, cause DeletionCause) (first, next uint64) {
	val, ok := r.Get(nil, deletionKey(deletionEnds, uint64(cause)))
	if ok && !parseNumbers(val, &first, &next) {
		damaged("the ends of the record of deletions", uint64(cause))
	}
	return first, next
}

func mustDeletion(val []byte, position uint64) Deletion {
	d, ok := parseDeletion(val)
	if !ok {
		damaged("the recorded deletion", position)
	}
	return d
}

func recordDeletion(tx *fsm.Tx, d *Deletion) {
	first, next := loadDeletionEnds(tx, d.Cause)
	val := appendDeletion(nil, d)
	tx.Set(deletionKey(byte(d.Cause), next), val)
	if d.Cause == CauseLifecycle && d.fingerprint != 0 {
		tx.Set(deletionKey(deletionFingerprints, d.fingerprint), codec.AppendUvarint(nil, next))
	}
	newest := next
	next += uint64(len(val))
	for first < newest && next-first > uint64(deletionLogBytes.value()) {
		first += dropDeletion(tx, d.Cause, first)
	}
	tx.Set(deletionKey(deletionEnds, uint64(d.Cause)), appendUvarints(nil, first, next))
}

// dropDeletion deletes an entry of a queue, and returns its length.
func dropDeletion(tx *fsm.Tx, cause DeletionCause, position uint64) uint64 {
	key := deletionKey(byte(cause), position)
	val, _ := tx.Get(nil, key)
	d := mustDeletion(val, position)
	if latest, ok := positionOf(tx, d.fingerprint); ok && latest == position && cause == CauseLifecycle {
		tx.Delete(deletionKey(deletionFingerprints, d.fingerprint))
	}
	tx.Delete(key)
	return uint64(len(val))
}

func positionOf(r fsm.Reader, fingerprint uint64) (position uint64, ok bool) {
	val, ok := r.Get(nil, deletionKey(deletionFingerprints, fingerprint))
	position, _ = binary.Uvarint(val)
	return position, ok
}

// deletionOf returns the latest deletion by a lifecycle rule that has a fingerprint.
func (v View) deletionOf(fingerprint uint64) (Deletion, bool) {
	position, ok := positionOf(v.Reader, fingerprint)
	if !ok {
		return Deletion{}, false
	}
	val, _ := v.Get(nil, deletionKey(byte(CauseLifecycle), position))
	return parseDeletion(val)
}

// WasDeleted reports whether the record has a deletion by a lifecycle rule with a fingerprint.
func (v View) WasDeleted(fingerprint uint64) bool {
	_, ok := positionOf(v.Reader, fingerprint)
	return ok
}

// Deletions returns up to limit recorded deletions of one cause, oldest first, and the position
// at which the next page begins. The first page begins at 0.
func (v View) Deletions(cause DeletionCause, from uint64, limit int) (page []Deletion, next uint64) {
	first, _ := loadDeletionEnds(v.Reader, cause)
	next = max(from, first)
	v.Ascend(deletionKey(byte(cause), next), []byte{prefixDeletion, byte(cause) + 1}, func(key, val []byte) bool {
		position := binary.BigEndian.Uint64(key[2:])
		page, next = append(page, mustDeletion(val, position)), position+uint64(len(val))
		return len(page) < limit
	})
	return page, next
}

// checkDeletions verifies the records under prefixDeletion, and that each queue has no gap.
func (c *checker) checkDeletions() {
	var firsts, nexts [lastCause + 1]uint64
	var begun [lastCause + 1]bool
	c.each(prefixDeletion, func(key, val []byte) {
		d := codec.NewDec(key[1:])
		kind, number := d.Uint8(), d.Uint64()
		var valid bool
		switch cause := DeletionCause(kind); {
		case d.Done() != nil:
		case cause.valid(): // the queues sort before their ends
			if !begun[cause] {
				begun[cause], firsts[cause], nexts[cause] = true, number, number
			}
			_, valid = parseDeletion(val)
			valid = valid && number == nexts[cause]
			nexts[cause] = number + uint64(len(val))
		case kind == deletionEnds:
			valid = number < uint64(len(firsts)) && bytes.Equal(val, appendUvarints(nil, firsts[number], nexts[number]))
		case kind == deletionFingerprints:
			deletion, ok := View{Reader: c.Reader}.deletionOf(number)
			valid = ok && deletion.fingerprint == number
		case kind == deletionGuards:
			_, valid = parseGuard(val)
		case kind == deletionRestores:
			valid = len(val) == 0
		case kind == deletionSizes:
			valid = parseNumbers(val, new(uint64), new(uint64))
		}
		if !valid {
			c.problem(Problem{Text: fmt.Sprintf("the record %x of automatic deletions is corrupt", key)})
		}
	})
}
