package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// These limits must not change: logs replay with them.
const (
	MaxPins   = 256 // per volume
	maxPinned = 2   // snapshots in a pin
)

// PinSnapshots keeps snapshots from being deleted during the rollback of Dir. It replaces
// the directory's pins that belong to the same writer or to a fenced one, and without IDs only
// removes those. A pin expires HoldTime after its writer is fenced, which leaves time to repeat an
// interrupted rollback. The command fails with ESTALE if a snapshot does not exist, and with
// EMLINK beyond MaxPins.
type PinSnapshots struct {
	Dir cluster.Ino
	IDs []SnapshotID
}

// Kind returns KindPinSnapshots.
func (PinSnapshots) Kind() fsm.Kind { return KindPinSnapshots }

// AppendTo appends the command's encoding to dst.
func (c PinSnapshots) AppendTo(dst []byte) []byte {
	dst = appendUvarints(dst, uint64(c.Dir), uint64(len(c.IDs)))
	for _, id := range c.IDs {
		dst = codec.AppendUvarint(dst, uint64(id))
	}
	return dst
}

func (c *PinSnapshots) decode(d *codec.Dec) {
	c.Dir = cluster.Ino(d.Uvarint())
	n := d.Count(1)
	if n > maxPinned {
		d.Fail()
		return
	}
	for range n {
		c.IDs = append(c.IDs, SnapshotID(d.Uvarint32()))
	}
}

// A pin is stored as its writer, followed by its command.
type pin struct {
	PinSnapshots
	writer cluster.WriterID
}

func (p *pin) key() []byte {
	return codec.AppendUint32(codec.AppendUint64([]byte{prefixSnapshot, snapshotPins}, uint64(p.Dir)), uint32(p.writer))
}

func parsePin(val []byte) (p pin, ok bool) {
	d := codec.NewDec(val)
	p.writer = cluster.WriterID(d.Uint32())
	p.decode(&d)
	return p, d.Done() == nil
}

// livePins returns the pins that have not expired, and deletes the others.
func livePins(tx *fsm.Tx) (pins []pin) {
	eachSnapshotKey(tx, snapshotPins, func(_, val []byte) { pins = append(pins, mustParse(parsePin, val)) })
	return slices.DeleteFunc(pins, func(p pin) bool {
		w, known := tx.Writer(p.writer)
		expired := !known || fencedLongAgo(&w, tx.Time())
		if expired {
			tx.Delete(p.key())
		}
		return expired
	})
}

func isPinned(tx *fsm.Tx, id SnapshotID) bool {
	return slices.ContainsFunc(livePins(tx), func(p pin) bool { return slices.Contains(p.IDs, id) })
}

func applyPinSnapshots(tx *fsm.Tx, env *fsm.Envelope, c *PinSnapshots, dst []byte) ([]byte, cluster.Errno) {
	for _, p := range livePins(tx) {
		if w, _ := tx.Writer(p.writer); p.Dir == c.Dir && (p.writer == env.Writer || w.Fenced) {
			tx.Delete(p.key())
		}
	}
	if len(c.IDs) == 0 {
		return dst, cluster.OK
	}
	for _, id := range c.IDs {
		if _, ok := (View{Reader: tx}).Snapshot(id); !ok {
			return dst, cluster.ESTALE
		}
	}
	if len(livePins(tx)) >= MaxPins {
		return dst, cluster.EMLINK
	}
	p := pin{*c, env.Writer}
	tx.Set(p.key(), p.AppendTo(codec.AppendUint32(nil, uint32(p.writer))))
	return dst, cluster.OK
}
