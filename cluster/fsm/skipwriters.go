package fsm

import (
	"encoding/binary"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// MaxSkippedWriter bounds SkipWriters.Next. It leaves room for 2^30 more writers below the
// blob ids that have their highest bit set, which belong to no writer.
const MaxSkippedWriter cluster.WriterID = 1 << 30

// SkipWriters makes Next the lowest id that a new writer can get, unless that is already
// higher. After a recovery, stores can hold blobs of writers that the group has forgotten,
// and those ids must not be used again. It fails with EINVAL above MaxSkippedWriter.
type SkipWriters struct {
	Next cluster.WriterID
}

// Kind implements Body.
func (*SkipWriters) Kind() Kind { return KindSkipWriters }

// AppendTo implements Body.
func (c *SkipWriters) AppendTo(dst []byte) []byte { return codec.AppendUint32(dst, uint32(c.Next)) }

func (m *Machine) skipWriters(d *codec.Dec) []byte {
	tx := &m.tx
	next := cluster.WriterID(d.Uint32())
	if !tx.Decoded(d) || next > MaxSkippedWriter {
		return tx.Result(cluster.EINVAL)
	}
	if next > m.writers.next {
		m.writers.next = next
		tx.overlay.put(keyNextWriter, codec.AppendUint32(nil, uint32(next)), ovSet)
	}
	return tx.Result(cluster.OK)
}

// NextWriter returns the id that the next writer will get.
func NextWriter(r Reader) cluster.WriterID {
	if v, ok := r.Get(nil, keyNextWriter); ok && len(v) == 4 {
		return cluster.WriterID(binary.BigEndian.Uint32(v))
	}
	return 1
}

// WriterSkipped reports whether SkipWriters has passed over an id, so that no writer has
// it or ever will.
func WriterSkipped(r Reader, id cluster.WriterID) bool {
	// The counter is read first: a writer below it was opened before the record is read.
	if id == 0 || id >= NextWriter(r) {
		return false
	}
	_, opened := r.Get(nil, appendWriterKey(nil, id))
	return !opened
}
