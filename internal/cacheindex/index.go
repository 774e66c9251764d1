// Package cacheindex tracks the blob ranges in a cache tier and decides which to keep.
package cacheindex

import (
	"slices"
	"sort"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Frame is the size of the largest range, in bytes. No range crosses a multiple of it.
const Frame = 1 << 20

// A Key names a blob.
type Key struct {
	Group cluster.GroupID
	Blob  cluster.BlobID
}

// A Range is the bytes [Off, End) of a blob.
type Range struct {
	Key
	Off, End uint32
}

// Len returns the length in bytes.
func (r Range) Len() uint32 { return r.End - r.Off }

// An Entry is a cached range. Range and Cost must not change after Add.
type Entry[V any] struct {
	Range
	Cost  int64 // counts against the limit
	Value V

	prev, next *Entry[V] // nil unless the entry is in the index
	uses       uses
	reservedAt int64  // Index.added at the last Reserve
	pinnedTo   int64  // Unix seconds
	unread     uint32 // bytes to be read before a read counts as reuse
	expected   uint32 // bytes to be read before the reservation ends
	usedAt     uint32 // Index.age at the latest use
	queue      queueID
	home       queueID // the queue to use when neither reserved nor pinned
}

// Cached reports whether the entry is in an index.
func (e *Entry[V]) Cached() bool { return e.next != nil }

// neverRead reports whether the entry was added without a reader, and has had none since.
func (e *Entry[V]) neverRead() bool { return e.home == guessed || e.home == written }

// frameKey has no padding, so a map hashes it in one step.
type frameKey struct{ blob, groupAndFrame uint64 }

func frameOf(k Key, off uint32) frameKey {
	return frameKey{uint64(k.Blob), uint64(k.Group)<<32 | uint64(off/Frame)}
}

// An Index holds entries up to a total cost. It is not safe for concurrent use.
type Index[V any] struct {
	// frames has each frame's entries by offset. They may overlap, but none contains another.
	frames  map[frameKey][]*Entry[V]
	queues  [numQueues]queue[V]
	history history
	removed func(*Entry[V])
	created time.Time

	limit, used int64
	count       int
	clock       uint64 // counts accesses
	added       int64  // cost of all entries ever added
	missed      int64  // cost of recent repeated misses, less the weighted hits
	earned      int64  // what reads have added to minWritten
	nextExpiry  int64  // no pin ends earlier
}

// New returns an empty index. It calls removed for every entry that leaves it.
func New[V any](limit int64, removed func(*Entry[V])) *Index[V] {
	x := &Index[V]{frames: map[frameKey][]*Entry[V]{}, limit: limit, removed: removed, created: time.Now()}
	for i := range x.queues {
		head := &x.queues[i].head
		head.prev, head.next = head, head
	}
	return x
}

// Usage returns the cost of all entries and of the pinned ones.
func (x *Index[V]) Usage() (all, pins int64) {
	x.expirePins()
	return x.used, x.queues[pinned].cost
}

// Find returns the entry that contains off and extends furthest, or nil.
func (x *Index[V]) Find(k Key, off uint32) *Entry[V] {
	list := x.frames[frameOf(k, off)]
	i := sort.Search(len(list), func(i int) bool { return list[i].Off > off })
	if i == 0 || list[i-1].End <= off {
		return nil
	}
	return list[i-1]
}

func firstFrom[V any](list []*Entry[V], off uint32) int {
	return sort.Search(len(list), func(i int) bool { return list[i].Off >= off })
}

// Add inserts e after Favor or one of the Admit methods, and removes the entries that e contains.
// No entry may contain e. Call Trim afterwards.
func (x *Index[V]) Add(e *Entry[V]) {
	k := frameOf(e.Key, e.Off)
	i := firstFrom(x.frames[k], e.Off)
	for i < len(x.frames[k]) && x.frames[k][i].End <= e.End {
		x.Remove(x.frames[k][i])
	}
	x.frames[k] = slices.Insert(x.frames[k], i, e)
	x.used += e.Cost
	x.added += e.Cost
	x.count++
	e.unread, e.usedAt = e.Len(), x.age()
	x.enqueue(e, e.home)
}

// RemoveFrame removes all entries of the frame at off, including pinned ones.
func (x *Index[V]) RemoveFrame(k Key, off uint32) {
	frame := frameOf(k, off)
	for list := x.frames[frame]; len(list) > 0; list = x.frames[frame] {
		x.Remove(list[len(list)-1])
	}
}

// Remove takes e out of the index, if it is there.
func (x *Index[V]) Remove(e *Entry[V]) {
	if !e.Cached() {
		return
	}
	k := frameOf(e.Key, e.Off)
	i := firstFrom(x.frames[k], e.Off)
	switch list := slices.Delete(x.frames[k], i, i+1); {
	case len(list) == 0:
		delete(x.frames, k)
	case len(list) < cap(list)/4:
		x.frames[k] = slices.Clone(list)
	default:
		x.frames[k] = list
	}
	if e.home == written {
		x.earned = max(0, x.earned-e.Cost/2)
	}
	x.dequeue(e)
	x.used -= e.Cost
	x.count--
	x.removed(e)
}
