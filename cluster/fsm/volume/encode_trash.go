package volume

import (
	"bytes"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// removalFormat is the first byte of a stored removal.
const removalFormat = 1

func appendRemoval(dst []byte, r *Removal) []byte {
	dst = appendUvarints(append(dst, removalFormat), uint64(r.Ino), uint64(r.Removed), uint64(r.Due))
	dst = appendUvarints(codec.AppendBool(dst, r.Freeing), r.Freed.Inodes, r.Freed.Bytes, uint64(r.cursor))
	dst = appendUvarints(codec.AppendUvarint(dst, uint64(len(r.marks))), r.marks...)
	return append(codec.AppendString(dst, r.Path), r.ancestors...)
}

func parseRemoval(val []byte) (r Removal, ok bool) {
	d := codec.NewDec(val)
	format := d.Uint8()
	r.Ino, r.Removed, r.Due = cluster.Ino(d.Uvarint()), cluster.Time(d.Uvarint()), cluster.Time(d.Uvarint())
	r.Freeing, r.Freed.Inodes, r.Freed.Bytes, r.cursor = d.Bool(), d.Uvarint(), d.Uvarint(), cluster.Ino(d.Uvarint())
	for range d.Count(1) {
		r.marks = append(r.marks, d.Uvarint())
	}
	r.Path, r.ancestors = d.String(MaxRemovalPath), bytes.Clone(d.Rest())
	return r, format == removalFormat && d.Done() == nil
}

// Kind returns KindRemoveTree.
func (RemoveTree) Kind() fsm.Kind { return KindRemoveTree }

// AppendTo appends the command's encoding to dst.
func (c RemoveTree) AppendTo(dst []byte) []byte {
	dst = appendUvarints(dst, uint64(c.Dir), uint64(c.Ino), uint64(c.Due))
	return appendInos(codec.AppendString(codec.AppendString(dst, c.Name), c.Path), c.Keep)
}

func (c *RemoveTree) decode(d *codec.Dec) {
	c.Dir, c.Ino, c.Due = cluster.Ino(d.Uvarint()), cluster.Ino(d.Uvarint()), cluster.Time(d.Uvarint())
	c.Name, c.Path, c.Keep = d.String(cluster.MaxName), d.String(MaxRemovalPath), decodeInos(d)
}

// Kind returns KindUndoRemoval.
func (UndoRemoval) Kind() fsm.Kind { return KindUndoRemoval }

// AppendTo appends the command's encoding to dst.
func (c UndoRemoval) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(appendUvarints(dst, uint64(c.Ino), uint64(c.Dir)), c.Name)
	return optionMovesLinks.appendIf(dst, c.MovesLinks)
}

func (c *UndoRemoval) decode(d *codec.Dec) {
	c.Ino, c.Dir, c.Name = cluster.Ino(d.Uvarint()), cluster.Ino(d.Uvarint()), d.String(cluster.MaxName)
	c.MovesLinks = optionMovesLinks.take(d)
}

// Kind returns KindFreeRemoval.
func (FreeRemoval) Kind() fsm.Kind { return KindFreeRemoval }

// AppendTo appends the command's encoding to dst.
func (c FreeRemoval) AppendTo(dst []byte) []byte {
	dst = codec.AppendBool(appendUvarints(dst, uint64(c.Ino), uint64(c.Max)), c.Early)
	return optionDatesHolds.appendIf(dst, c.DatesHolds)
}

func (c *FreeRemoval) decode(d *codec.Dec) {
	c.Ino, c.Max, c.Early = cluster.Ino(d.Uvarint()), d.Uvarint32(), d.Bool()
	c.DatesHolds = optionDatesHolds.take(d)
}
