package volume

import (
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

const (
	// mergeBelow is the size below which two adjacent inline extents are merged. A log that is
	// written line by line thus has extents of 4 to 8 KiB. A database's pages remain one record
	// each, which the next write of the page replaces without rewriting others.
	mergeBelow = cluster.ChecksumBlock
	// maxCollect is the number of extents that collect loads at a time.
	maxCollect = 512
)

// A mapper changes the extents of one file within a command.
type mapper struct {
	fileMap
	tx    *fsm.Tx
	size  uint64 // no extent ends after it
	delta int64  // change in mapped bytes
	freed uint32 // extents removed entirely
	led   ledger
	// oldest is the oldest birth of the extents that put can replace, and 0 outside put.
	oldest SnapshotID

	exts []Extent // what collect found
	buf  []byte   // inline bytes of exts
}

var mappers = sync.Pool{New: func() any { return new(mapper) }}

// beginMap returns a mapper for the file n. The caller releases it with end or abandon.
func beginMap(tx *fsm.Tx, n *inode) *mapper {
	m := mappers.Get().(*mapper)
	m.tx, m.fileMap, m.size = tx, n.fileMap(), n.Size
	m.delta, m.freed = 0, 0
	m.led.begin(tx, n.Class)
	return m
}

// end settles references and usage, and adjusts a.Used.
func (m *mapper) end(a *cluster.Attr) cluster.Errno {
	errno := m.led.settle()
	if errno == cluster.OK {
		a.Used = addClamped(a.Used, m.delta)
		addUsage(m.tx, m.delta, 0)
	}
	m.abandon()
	return errno
}

// abandon releases the mapper without settling its changes.
func (m *mapper) abandon() {
	const keep = 64 << 10
	if cap(m.buf) > keep {
		m.buf = nil
	}
	clear(m.exts)
	m.tx, m.led = nil, ledger{}
	mappers.Put(m)
}

// collect loads the extents that overlap [off, end) into m.exts, and the adjacent ones if near
// is set. It reports whether they all fit. It copies the bytes of inline extents that reach
// outside the range.
func (m *mapper) collect(off, end uint64, near bool) (whole bool) {
	clear(m.exts)
	m.exts, m.buf = m.exts[:0], m.buf[:0]
	from := off
	if near && off > 0 {
		from--
	}
	whole = true
	scanExtents(m.tx, m.fileMap, from, end, &m.oldest, func(e *Extent) bool {
		if e.Off == end && !near {
			return false
		}
		if len(m.exts) == maxCollect {
			whole = false
			return false
		}
		c := *e
		c.Bytes = nil
		if e.inline() && (e.Off < off || e.End() > end) {
			start := len(m.buf)
			m.buf = append(m.buf, e.Bytes...)
			c.Bytes = m.buf[start:len(m.buf):len(m.buf)]
		}
		m.exts = append(m.exts, c)
		return e.End() < end || near && e.End() == end
	})
	return whole
}

// drop removes [off, end) from e, which overlaps it, and returns the remainders for the caller
// to store: left ends at off, and right begins at end. It deletes the record of e unless right
// will replace it.
func (m *mapper) drop(e *Extent, off, end uint64) (left, right Extent) {
	pieces := int64(-1)
	cutOff, cutEnd := e.Off, e.End()
	if cutOff < off {
		left, cutOff = e.cut(e.Off, off), off
		pieces++
	}
	if cutEnd > end {
		right, cutEnd = e.cut(end, e.End()), end
		pieces++
	} else {
		m.deleteExtent(e.End())
	}
	if pieces < 0 {
		m.freed++
	}
	if e.inline() {
		wasteExtent(m.tx, m.fileMap, e.End(), int(cutEnd-cutOff))
		m.dropInline(cutOff, cutEnd)
	} else {
		m.led.add(e.Blob, pieces, -int64(cutEnd-cutOff))
	}
	m.delta -= int64(cutEnd - cutOff)
	return left, right
}

// hole unmaps [off, end).
func (m *mapper) hole(off, end uint64) {
	if off >= m.size {
		return
	}
	for off < end {
		whole := m.collect(off, end, false)
		next := end
		for i := range m.exts {
			e := &m.exts[i]
			next = e.End()
			left, right := m.drop(e, off, end)
			if left.Len > 0 {
				m.putExtent(&left)
			}
			if right.Len > 0 {
				m.putExtent(&right)
			}
		}
		if whole {
			return
		}
		off = next
	}
}

// put maps [e.Off, e.End()) to e, replacing any existing data.
func (m *mapper) put(e *Extent) {
	m.oldest = afterSnapshots // collect lowers it
	defer func() { m.oldest = 0 }()
	off, end := e.Off, e.End()
	small := e.inline() && e.Len < mergeBelow
	m.delta += int64(e.Len)
	if !e.inline() {
		m.led.share(e.Blob, int64(e.Len), m.ino)
	}
	if off >= m.size && (!small || off > m.size || off == 0) {
		// An append that cannot be merged needs no read.
		m.size = end
		m.putExtent(e)
		return
	}
	m.size = max(m.size, end)
	if !m.collect(off, end, small) {
		m.hole(off, end)
		m.collect(off, end, small)
	}
	if m.patch(e) {
		return
	}
	n := *e
	var left, right Extent                  // neighbours, or remainders of the extents that e overlaps
	leftStored, rightStored := false, false // they already have their own records
	for i := range m.exts {
		x := &m.exts[i]
		switch {
		case x.End() <= off:
			left, leftStored = *x, true
		case x.Off >= end:
			right, rightStored = *x, true
		default:
			l, r := m.drop(x, off, end)
			if l.Len > 0 {
				left, leftStored = l, false
			}
			if r.Len > 0 {
				right, rightStored = r, false
			}
		}
	}
	if mergeable(&left, &n) {
		if leftStored {
			m.deleteExtent(off)
		}
		n = m.join(&left, &n)
	} else if left.Len > 0 && !leftStored {
		m.putExtent(&left)
	}
	if mergeable(&n, &right) {
		n = m.join(&n, &right) // has the key of right
	} else if right.Len > 0 && !rightStored {
		m.putExtent(&right)
	}
	m.putExtent(&n)
}

// patch updates an inline extent in place, without splitting it, if e is inline and lies within
// it. It reports whether it did.
func (m *mapper) patch(e *Extent) bool {
	if !e.inline() {
		return false
	}
	for i := range m.exts {
		x := &m.exts[i]
		if !x.inline() || x.Off > e.Off || x.End() < e.End() || x.Bytes == nil {
			continue
		}
		copy(x.Bytes[e.Off-x.Off:], e.Bytes)
		m.putExtent(x)
		m.dropInline(e.Off, e.End())
		m.delta -= int64(e.Len)
		return true
	}
	return false
}

// mergeable reports whether a and b, which follows it, become one extent.
func mergeable(a, b *Extent) bool {
	return a.Len > 0 && b.Len > 0 && a.inline() && b.inline() && a.Len < mergeBelow && b.Len < mergeBelow
}

// join returns an extent with the bytes of a followed by those of b.
func (m *mapper) join(a, b *Extent) Extent {
	start := len(m.buf)
	m.buf = append(append(m.buf, a.Bytes...), b.Bytes...)
	return Extent{Off: a.Off, Len: a.Len + b.Len, Bytes: m.buf[start:len(m.buf):len(m.buf)]}
}
