// Package dirty holds a file's uncommitted writes as runs of bytes, sorted by offset. A later
// write replaces the bytes of earlier ones.
package dirty

import "sort"

// A Run is a contiguous range of dirty bytes. The bytes are immutable.
type Run struct {
	Off   uint64
	Bytes []byte
	// Piece is the value that Mark attached to the run, or nil. Skip is the run's offset within
	// that piece.
	Piece any
	Skip  uint32
}

// End returns the offset after the run's last byte.
func (r *Run) End() uint64 { return r.Off + uint64(len(r.Bytes)) }

// cut returns the part of r in [off, end), which lies within it.
func (r Run) cut(off, end uint64) Run {
	skip := off - r.Off
	return Run{Off: off, Bytes: r.Bytes[skip : end-r.Off : end-r.Off], Piece: r.Piece, Skip: r.Skip + uint32(skip)}
}

// A Map holds the dirty data of a file. The zero Map is empty.
type Map struct {
	runs []Run // sorted by offset, without overlaps
}

// Empty reports whether nothing is dirty.
func (m *Map) Empty() bool { return m == nil || len(m.runs) == 0 }

// Runs returns the runs by offset. They must not be changed.
func (m *Map) Runs() []Run {
	if m == nil {
		return nil
	}
	return m.runs
}

// End returns the end of the last run, or 0 if there is none.
func (m *Map) End() uint64 {
	if m.Empty() {
		return 0
	}
	return m.runs[len(m.runs)-1].End()
}

// find returns the index of the first run that ends after off.
func (m *Map) find(off uint64) int {
	return sort.Search(len(m.runs), func(i int) bool { return m.runs[i].End() > off })
}

// Overlaps reports whether any byte of [off, end) is dirty.
func (m *Map) Overlaps(off, end uint64) bool {
	if m.Empty() || off >= end {
		return false
	}
	i := m.find(off)
	return i < len(m.runs) && m.runs[i].Off < end
}

// Write makes [off, off+len(p)) dirty. It retains p.
func (m *Map) Write(off uint64, p []byte) {
	if len(p) > 0 {
		m.insert(Run{Off: off, Bytes: p})
	}
}

func (m *Map) insert(n Run) {
	end := n.End()
	i := m.find(n.Off)
	j := i
	var rest [3]Run
	k := 0
	if i < len(m.runs) && m.runs[i].Off < n.Off {
		rest[k] = m.runs[i].cut(m.runs[i].Off, n.Off)
		k++
	}
	rest[k] = n
	k++
	for j < len(m.runs) && m.runs[j].Off < end {
		if r := &m.runs[j]; r.End() > end {
			rest[k] = r.cut(end, r.End())
			k++
		}
		j++
	}
	m.runs = splice(m.runs, i, j, rest[:k])
}

// splice replaces s[i:j] by with.
func splice(s []Run, i, j int, with []Run) []Run {
	old := len(s)
	if grow := len(with) - (j - i); grow > 0 {
		s = append(s, with[:grow]...) // the values don't matter
		copy(s[j+grow:], s[j:old])
	} else if grow < 0 {
		copy(s[j+grow:], s[j:])
		clear(s[old+grow:])
		s = s[:old+grow]
	}
	copy(s[i:], with)
	return s
}

// Cover writes all runs of over on top of m.
func (m *Map) Cover(over *Map) {
	for _, r := range over.Runs() {
		m.insert(r)
	}
}

// Slice calls fn for the dirty data in [off, end), in order.
func (m *Map) Slice(off, end uint64, fn func(r Run)) {
	if m.Empty() {
		return
	}
	for i := m.find(off); i < len(m.runs) && m.runs[i].Off < end; i++ {
		r := m.runs[i]
		fn(r.cut(max(r.Off, off), min(r.End(), end)))
	}
}

// Around returns the longest contiguous range of unmarked runs that contains off. lo equals hi
// if there is none.
func (m *Map) Around(off uint64) (lo, hi uint64) {
	i := m.find(off)
	if i == len(m.runs) || m.runs[i].Off > off || m.runs[i].Piece != nil {
		return off, off
	}
	lo, hi = m.runs[i].Off, m.runs[i].End()
	for j := i - 1; j >= 0 && m.runs[j].End() == lo && m.runs[j].Piece == nil; j-- {
		lo = m.runs[j].Off
	}
	for j := i + 1; j < len(m.runs) && m.runs[j].Off == hi && m.runs[j].Piece == nil; j++ {
		hi = m.runs[j].End()
	}
	return lo, hi
}

// Mark attaches piece to the runs in [off, end), which must have no holes, and returns their
// bytes.
func (m *Map) Mark(off, end uint64, piece any) [][]byte {
	m.split(off)
	m.split(end)
	var data [][]byte
	for i := m.find(off); i < len(m.runs) && m.runs[i].Off < end; i++ {
		r := &m.runs[i]
		r.Piece, r.Skip = piece, uint32(r.Off-off)
		data = append(data, r.Bytes)
	}
	return data
}

// split splits the run that contains off at that offset.
func (m *Map) split(off uint64) {
	i := m.find(off)
	if i < len(m.runs) && m.runs[i].Off < off {
		r := m.runs[i]
		m.runs = splice(m.runs, i, i+1, []Run{r.cut(r.Off, off), r.cut(off, r.End())})
	}
}
