package gss

import (
	"container/list"
	"crypto/rand"
	"sync"
	"time"
)

// windowSize is the size of the sequence window. Requests below the window are dropped silently,
// so it exceeds the requests that a client can have in flight: at most 1024 per session
// (nfs.max_slots).
const windowSize = 2048

// maxSeq is MAXSEQ (RFC 2203 §5.3.3.1). Higher sequence numbers are refused.
const maxSeq = 0x80000000

// A window records which recent sequence numbers have been used (RFC 2203 §5.3.3.1).
type window struct {
	any     bool
	highest uint32
	seen    [windowSize / 64]uint64 // a ring; sequence number n has bit n%windowSize
}

// use marks seq as used. It returns false if seq was already used or is below the window.
func (w *window) use(seq uint32) bool {
	switch {
	case !w.any:
		w.any, w.highest = true, seq
	case seq > w.highest:
		if seq-w.highest >= windowSize {
			w.seen = [windowSize / 64]uint64{}
		} else {
			for n := w.highest + 1; n != seq; n++ {
				w.seen[n%windowSize/64] &^= 1 << (n % 64)
			}
		}
		w.highest = seq
	case w.highest-seq >= windowSize:
		return false
	case w.seen[seq%windowSize/64]&(1<<(seq%64)) != 0:
		return false
	}
	w.seen[seq%windowSize/64] |= 1 << (seq % 64)
	return true
}

// handleSize is the length of a context's handle, in bytes. Handles are random, so that one from
// another server or from before a restart matches no context here.
const handleSize = 16

type handle [handleSize]byte

// An entry is a context and its window.
type entry struct {
	handle    handle
	ctx       Context
	principal string
	id        [8]byte // a digest of principal
	expires   time.Time

	mu  sync.Mutex
	win window
}

// shards is the number of independently locked parts of a table.
const shards = 16

// A table is a sharded LRU cache of contexts.
type table struct {
	max   int // contexts per shard
	shard [shards]shard
}

type shard struct {
	mu    sync.Mutex
	byID  map[handle]*list.Element
	order list.List // the most recently used at the front
}

func newTable(limit int) *table {
	t := &table{max: max(1, limit/shards)}
	for i := range t.shard {
		t.shard[i].byID = make(map[handle]*list.Element)
	}
	return t
}

// add assigns a handle to e and stores it.
func (t *table) add(e *entry) error {
	if _, err := rand.Read(e.handle[:]); err != nil {
		return err
	}
	s := &t.shard[e.handle[0]%shards]
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.order.Len() >= t.max {
		s.remove(s.order.Back())
	}
	s.byID[e.handle] = s.order.PushFront(e)
	return nil
}

// get returns the context of a handle, or nil.
func (t *table) get(h []byte) *entry {
	if len(h) != handleSize {
		return nil
	}
	s := &t.shard[h[0]%shards]
	s.mu.Lock()
	defer s.mu.Unlock()
	el := s.byID[handle(h)]
	if el == nil {
		return nil
	}
	s.order.MoveToFront(el)
	return el.Value.(*entry)
}

// drop forgets a context.
func (t *table) drop(e *entry) {
	s := &t.shard[e.handle[0]%shards]
	s.mu.Lock()
	defer s.mu.Unlock()
	if el := s.byID[e.handle]; el != nil {
		s.remove(el)
	}
}

// len returns how many contexts there are.
func (t *table) len() (n int) {
	for i := range t.shard {
		s := &t.shard[i]
		s.mu.Lock()
		n += s.order.Len()
		s.mu.Unlock()
	}
	return n
}

// remove drops an element. s.mu is held.
func (s *shard) remove(el *list.Element) {
	delete(s.byID, el.Value.(*entry).handle)
	s.order.Remove(el)
}
