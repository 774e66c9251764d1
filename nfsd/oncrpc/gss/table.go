package gss

import (
	"crypto/rand"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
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
type table [shards]*lru.Cache[handle, *entry]

func newTable(limit int) *table {
	t := new(table)
	for i := range t {
		t[i], _ = lru.New[handle, *entry](max(1, limit/shards)) // fails only for a size below 1
	}
	return t
}

// add assigns a handle to e and stores it.
func (t *table) add(e *entry) {
	rand.Read(e.handle[:])
	t[e.handle[0]%shards].Add(e.handle, e)
}

// get returns the context of a handle, or nil.
func (t *table) get(h []byte) *entry {
	if len(h) != handleSize {
		return nil
	}
	e, _ := t[h[0]%shards].Get(handle(h))
	return e
}

// drop forgets a context.
func (t *table) drop(e *entry) { t[e.handle[0]%shards].Remove(e.handle) }
