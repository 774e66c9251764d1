package volume

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// SkipIDs advances the volume's counters by the given amounts, past the values that a history
// lost in a recovery may have used. Those values survive in stores, backups and clients.
// No counter uses up more than half of its remaining range. The command rewrites every
// replica set, and fails with EINVAL in an unformatted volume.
type SkipIDs struct {
	Inodes, Sets, Epochs, Snapshots uint32
}

// Kind implements fsm.Body.
func (SkipIDs) Kind() fsm.Kind { return KindSkipIDs }

// AppendTo implements fsm.Body.
func (c SkipIDs) AppendTo(dst []byte) []byte {
	return appendUvarints(dst, uint64(c.Inodes), uint64(c.Sets), uint64(c.Epochs), uint64(c.Snapshots))
}

func (c *SkipIDs) decode(d *codec.Dec) {
	c.Inodes, c.Sets, c.Epochs, c.Snapshots = d.Uvarint32(), d.Uvarint32(), d.Uvarint32(), d.Uvarint32()
}

func skip32[T ~uint32](counter T, n uint32) T { return counter + min(T(n), (math.MaxUint32-counter)/2) }

func applySkipIDs(tx *fsm.Tx, _ *fsm.Envelope, c *SkipIDs, dst []byte) ([]byte, cluster.Errno) {
	rec, ok := loadRecord(tx)
	if !ok {
		return dst, cluster.EINVAL
	}
	if !isMirror(tx) { // A mirror's inode numbers are its source's.
		rec.NextIno += cluster.Ino(c.Inodes)
	}
	rec.NextSet = skip32(rec.NextSet, c.Sets)
	storeRecord(tx, &rec)
	for _, set := range (View{Reader: tx}).ReplicaSets() {
		set.Epoch = skip32(set.Epoch, c.Epochs)
		storeSet(tx, &set)
	}
	head := loadSnapshotHead(tx)
	head.lastID = skip32(head.lastID, c.Snapshots)
	head.store(tx)
	tx.Publish(EventReplicaSets{})
	return dst, cluster.OK
}
