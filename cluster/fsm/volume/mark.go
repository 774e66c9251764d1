package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

const (
	// InlineLimit is the size of the largest file that stays inline permanently. Packing moves
	// the inline data of larger files into blobs.
	InlineLimit = 1 << 10
	// shortExtent is the length below which a blob extent in the middle of a file suggests
	// fragmentation.
	shortExtent = 256 << 10
)

// appendMarkKey appends the key of a file's mark. A file is marked when it gets an extent that
// may need packing: inline data, or a short blob extent that is not the first. The value is the
// index of the last such command, and is written without a read. A mark may outlive its file.
// A volume that marks windows (see windowmark.go) gets no new file marks.

func appendMarkKey(dst []byte, ino cluster.Ino) []byte {
	return codec.AppendUint64(append(dst, prefixMark), uint64(ino))
}

func parseMarkKey(key []byte) (cluster.Ino, bool) {
	d := codec.NewDec(key)
	if d.Uint8() != prefixMark {
		return 0, false
	}
	ino := cluster.Ino(d.Uint64())
	return ino, d.Done() == nil
}

// markExtent notes a new extent of a file of the given size, if it may need packing.
func (m *mapper) markExtent(size uint64, e *Extent) {
	switch {
	case size <= InlineLimit:
	case e.inline():
		m.led.changeWindows(m.ino, e.Off, e.End(), 1, true)
	case e.Len < shortExtent && e.Off > 0:
		m.led.changeWindows(m.ino, e.Off, e.End(), 0, true)
	}
}

// dropInline notes that the inline data in [off, end) has been removed or replaced.
func (m *mapper) dropInline(off, end uint64) { m.led.changeWindows(m.ino, off, end, -1, false) }

func mark(tx *fsm.Tx, ino cluster.Ino) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = codec.AppendUvarint(s.val[:0], tx.Index())
	tx.Set(appendMarkKey(s.key[:0], ino), s.val)
}

// unmark removes a file's mark, unless the file was marked again after index.
func unmark(tx *fsm.Tx, ino cluster.Ino, index uint64) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	key := appendMarkKey(s.key[:0], ino)
	val, ok := tx.Get(s.val[:0], key)
	if !ok {
		return
	}
	s.val = val[:0]
	d := codec.NewDec(val)
	if at := d.Uvarint(); mutation.Marked.Holds() && (d.Done() != nil || at != index) {
		return
	}
	tx.Delete(key)
}

// deleteMark removes the marks that a small file can have. The packer removes any others.
func deleteMark(tx *fsm.Tx, ino cluster.Ino) {
	if _, marksWindows := loadInlineBytes(tx); marksWindows {
		if m, ok := loadWindowMark(tx, Written, Window{Ino: ino}); ok {
			deleteWindowMark(tx, Written, &m)
		}
		return
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Delete(appendMarkKey(s.key[:0], ino))
}

// Marks calls fn for each marked file whose inode number is at least from, with the index of the
// last command that marked it, until fn returns false. A file may no longer exist.
func (v View) Marks(from cluster.Ino, fn func(ino cluster.Ino, index uint64) bool) {
	v.Ascend(appendMarkKey(nil, from), []byte{prefixMark + 1}, func(key, val []byte) bool {
		ino, ok := parseMarkKey(key)
		d := codec.NewDec(val)
		index := d.Uvarint()
		if !ok || d.Done() != nil {
			damaged("the mark of inode", uint64(ino))
		}
		return fn(ino, index)
	})
}
