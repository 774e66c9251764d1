package vfs

import (
	"math/bits"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/datastore/bufpool"
)

// A dirtyMemory lists the pooled buffers of the writes to a file between two flushes. The flush
// that takes those writes returns the buffers to the pool when it ends, but only if no put or read
// still uses any of them. In every other case they are left to the garbage collector: after a
// flush that must be repeated, after discarding, or beside a slow store or reader. A loan that
// never ends therefore costs allocations, and nothing else.
//
// No buffer is reused too early, for these reasons. Dirty bytes are reached only through the maps of
// a dirtyFile, under its mutex, or by the flush that has taken them. Whoever uses them beyond that
// takes a loan first. The flush calls recycle under the mutex, after its last use of the data and
// after removing the map from the file. No loan can begin from then on, so a count of zero is final.
//
// The zero value is empty.
type dirtyMemory struct {
	buffers []*bufpool.Buffer
	loans   *loans // a separate allocation, so that a slow borrower keeps only its own bytes alive
}

// loans counts the users of a dirtyMemory. A nil pointer stands for memory that is never reused.
type loans struct{ n atomic.Int32 }

func (l *loans) begin() *loans {
	if l != nil {
		l.n.Add(1)
	}
	return l
}

func (l *loans) end() {
	if l != nil {
		l.n.Add(-1)
	}
}

// copyWrite returns a copy of p, and its buffer if that is pooled. The limits of the write buffer
// count only the bytes written, so a pooled buffer must not be much larger.
func copyWrite(p []byte) ([]byte, *bufpool.Buffer) {
	size := max(bufpool.Align, 1<<bits.Len(uint(len(p)-1)))
	if size-len(p) > len(p)/4 {
		return slices.Clone(p), nil
	}
	buf := bufpool.Get(len(p))
	copy(buf.B, p)
	return buf.B, buf
}

// add takes ownership of buf, which may be nil.
func (m *dirtyMemory) add(buf *bufpool.Buffer) {
	if buf == nil {
		return
	}
	if m.loans == nil {
		m.loans = new(loans)
	}
	m.buffers = append(m.buffers, buf)
}

// recycle returns the buffers to the pool, unless one of them may still be in use.
func (m dirtyMemory) recycle() {
	if m.loans == nil || m.loans.n.Load() > 0 {
		return
	}
	for _, buf := range m.buffers {
		buf.Release()
	}
}
