package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// From the first CommitExtents with MarkWindows on, a volume marks the windows of a file for
// packing instead of the whole file. Older logs therefore replay unchanged, and the packer still
// works off the file marks that they have left.
//
// Each window that overlaps a marking extent enters the list Written. Relocate removes the window
// only if nothing has marked it since the packer read it, so no inline data is forgotten. A window
// that is still fragmented then enters the list Parked, which the packer visits slowly.
//
// The marks of Written count their windows' inline bytes, and one record holds the sum. A count
// can be too low if the window had inline data before it was marked. The error ends with the mark.

// WindowSize is the size of a window in bytes. It must not change: logs replay with it.
const WindowSize = 4 << 20

// A WindowList is a list of marked windows. A window can be in both lists.
type WindowList uint8

// The lists of windows. Numbers are stored.
const (
	Written WindowList = 1 // windows with new inline data or short extents
	Parked  WindowList = 2 // fragmented windows that wait to be joined
)

// A Window is the part of a file that begins at Number × WindowSize.
type Window struct {
	Ino    cluster.Ino
	Number uint64
}

// A WindowMark says that a window may need packing. It may outlive its file.
type WindowMark struct {
	Window
	Index  uint64       // of the last command that marked the window
	Last   cluster.Time // of that command
	Since  cluster.Time // when the window was first marked, or its inline data was last packed
	Inline uint64       // bytes
}

// A WindowDone removes a window from a list, unless its mark has another Index by now.
type WindowDone struct {
	Window
	List  WindowList
	Index uint64
	Park  bool // add the window to Parked
}

// keyInlineBytes holds the sum of WindowMark.Inline. It exists if the volume marks windows.
var keyInlineBytes = []byte{prefixWindow}

func appendWindowKey(dst []byte, list WindowList, w Window) []byte {
	dst = codec.AppendUint64(append(dst, prefixWindow, byte(list)), uint64(w.Ino))
	return codec.AppendUint64(dst, w.Number)
}

func parseWindowMark(key, val []byte) (m WindowMark, ok bool) {
	k, d := codec.NewDec(key[2:]), codec.NewDec(val)
	m.Window = Window{Ino: cluster.Ino(k.Uint64()), Number: k.Uint64()}
	m.Index, m.Inline = d.Uvarint(), d.Uvarint()
	m.Last = cluster.Time(d.Varint())
	m.Since = m.Last - cluster.Time(d.Varint())
	return m, k.Done() == nil && d.Done() == nil
}

func mustParseWindowMark(key, val []byte) WindowMark {
	m, ok := parseWindowMark(key, val)
	if !ok {
		damaged("a packing mark of inode", uint64(m.Ino))
	}
	return m
}

func loadWindowMark(r fsm.Reader, list WindowList, w Window) (WindowMark, bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	key := appendWindowKey(s.key[:0], list, w)
	val, ok := r.Get(s.val[:0], key)
	if !ok {
		return WindowMark{Window: w}, false
	}
	s.val = val[:0]
	return mustParseWindowMark(key, val), true
}

func storeWindowMark(tx *fsm.Tx, list WindowList, m *WindowMark) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendUvarints(s.val[:0], m.Index, m.Inline)
	s.val = codec.AppendVarint(s.val, int64(m.Last))
	s.val = codec.AppendVarint(s.val, int64(m.Last-m.Since))
	tx.Set(appendWindowKey(s.key[:0], list, m.Window), s.val)
}

func deleteWindowMark(tx *fsm.Tx, list WindowList, m *WindowMark) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Delete(appendWindowKey(s.key[:0], list, m.Window))
	if m.Inline > 0 {
		total, _ := loadInlineBytes(tx)
		storeInlineBytes(tx, addClamped(total, -int64(m.Inline)))
	}
}

func loadInlineBytes(r fsm.Reader) (total uint64, marksWindows bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], keyInlineBytes)
	if !ok {
		return 0, false
	}
	s.val = val[:0]
	d := codec.NewDec(val)
	return d.Uvarint(), true
}

func storeInlineBytes(tx *fsm.Tx, total uint64) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = codec.AppendUvarint(s.val[:0], total)
	tx.Set(keyInlineBytes, s.val)
}

// beginWindowMarks makes the volume mark windows from now on.
func beginWindowMarks(tx *fsm.Tx) {
	if _, begun := loadInlineBytes(tx); !begun {
		storeInlineBytes(tx, 0)
	}
}

// A windowChange is what a command has done to a window.
type windowChange struct {
	Window
	inline int64 // change in inline bytes
	marked bool
}

// changeWindows notes a change of [off, end) of a file. inline is 1 if the range has become
// inline data, -1 if it has ceased to be, and otherwise 0.
func (l *ledger) changeWindows(ino cluster.Ino, off, end uint64, inline int64, marked bool) {
	for off < end {
		w := Window{Ino: ino, Number: off / WindowSize}
		n := min(end-off, WindowSize-off%WindowSize)
		if len(l.windows) == 0 || l.windows[len(l.windows)-1].Window != w {
			l.windows = append(l.windows, windowChange{Window: w})
		}
		c := &l.windows[len(l.windows)-1]
		c.inline += inline * int64(n)
		c.marked = c.marked || marked
		off += n
	}
}

// settleMarks writes the packing marks for the collected changes.
func (l *ledger) settleMarks() {
	if len(l.windows) == 0 {
		return
	}
	total, marksWindows := loadInlineBytes(l.tx)
	var delta int64
	var lastMarked cluster.Ino
	for _, c := range l.windows {
		switch {
		case marksWindows:
			delta += l.settleWindow(c)
		case c.marked && c.Ino != lastMarked:
			mark(l.tx, c.Ino)
			lastMarked = c.Ino
		}
	}
	if delta != 0 {
		storeInlineBytes(l.tx, addClamped(total, delta))
	}
	l.windows = l.windows[:0]
}

// settleWindow updates a window's mark, and returns the change of its inline bytes.
func (l *ledger) settleWindow(c windowChange) int64 {
	m, exists := loadWindowMark(l.tx, Written, c.Window)
	if !exists && !c.marked {
		return 0
	}
	if !exists || l.tx.Kind() == KindRelocate {
		m.Since = l.tx.Time()
	}
	if c.marked {
		m.Index, m.Last = l.tx.Index(), l.tx.Time()
	}
	before := m.Inline
	m.Inline = addClamped(before, c.inline)
	storeWindowMark(l.tx, Written, &m)
	return int64(m.Inline) - int64(before)
}

// finishWindows applies the entries of done whose files are not among skipped.
func finishWindows(tx *fsm.Tx, done []WindowDone, skipped []cluster.Ino) {
	for _, d := range done {
		m, ok := loadWindowMark(tx, d.List, d.Window)
		markedAgain := m.Index != d.Index && mutation.Marked.Holds()
		if !ok || markedAgain || slices.Contains(skipped, d.Ino) {
			continue
		}
		deleteWindowMark(tx, d.List, &m)
		if d.Park {
			m.Inline = 0
			storeWindowMark(tx, Parked, &m)
		}
	}
}

// InlineBytes returns how many bytes of inline data wait to be packed, and whether the volume
// marks windows. Only such a volume counts the bytes.
func (v View) InlineBytes() (total uint64, marksWindows bool) { return loadInlineBytes(v.Reader) }

// WindowMark returns a window's mark in a list, and whether it has one.
func (v View) WindowMark(list WindowList, w Window) (WindowMark, bool) {
	return loadWindowMark(v.Reader, list, w)
}

// WindowMarks calls fn for the marks of a list in order, starting at from, until it returns false.
func (v View) WindowMarks(list WindowList, from Window, fn func(WindowMark) bool) {
	v.Ascend(appendWindowKey(nil, list, from), []byte{prefixWindow, byte(list) + 1}, func(key, val []byte) bool {
		return fn(mustParseWindowMark(key, val))
	})
}

// checkWindowMarks verifies that the marks can be decoded, and add up to the volume's inline bytes.
func (c *checker) checkWindowMarks() {
	var sum uint64
	c.each(prefixWindow, func(key, val []byte) {
		if len(key) == len(keyInlineBytes) {
			return
		}
		m, ok := parseWindowMark(key, val)
		if !ok {
			c.inodef(m.Ino, "the mark of its window %d is damaged", m.Number)
		}
		sum += m.Inline
	})
	if total, _ := loadInlineBytes(c.Reader); total != sum {
		c.inodef(0, "the volume counts %d bytes of inline data, but its packing marks count %d", total, sum)
	}
}

// inWrittenWindows reports whether all of an inline extent lies in windows of the list Written.
func inWrittenWindows(r fsm.Reader, ino cluster.Ino, e *Extent) bool {
	for n := e.Off / WindowSize; n <= (e.End()-1)/WindowSize; n++ {
		if _, ok := r.Get(nil, appendWindowKey(nil, Written, Window{Ino: ino, Number: n})); !ok {
			return false
		}
	}
	return true
}
