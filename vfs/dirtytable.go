package vfs

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/dirty"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A dirtyFile holds the uncommitted Unstable writes of a relaxed file. All of them belong to one
// writer session. If that is fenced, the data is discarded, because the client may have written
// it again, and more, through another front-end.
type dirtyFile struct {
	ino  Ino
	refs int           // number of users; guarded by its shard of the dirtyTable
	busy chan struct{} // holds a token during a flush

	behind atomic.Bool   // flushOld has started a flush that has not ended
	drops  atomic.Uint64 // counts how often the writes were overtaken; changes under mu

	mu       sync.Mutex
	session  *writer.Session
	active   *dirty.Map  // data that no flush has taken
	flushing *dirty.Map  // data being flushed; active overrides it
	memory   dirtyMemory // the buffers of active
	lent     *loans      // of the buffers of flushing
	pieces   []*piece    // the pieces of active
	charged  int64       // bytes counted in writeBuffer.space
	taken    int64       // the part of charged that is being flushed
	writes   int         // writes since the last flush began
	stamp    dirtyStamp
	since    cluster.Time // time of the oldest write in active
	kill     setIDKill    // set-id bits that the writes in active clear
	killing  setIDKill    // set-id bits that the writes in flushing clear
	lost     bool         // visible data was discarded, so the change attribute must advance

	// See dirtyspace.go.
	account  dirtyAccount // never changes after the first write, even if the file's class does
	failedAt time.Time    // when a put or flush of the present data last failed, or zero

	// See overtaken.go.
	arrivals  []arrival
	applied   uint64   // the applied log index at the last write
	withdrawn bool     // visible data was overtaken, so the change attribute may have to advance
	receipt   *receipt // of the writes in active; may be nil

	user ioqueue.User // of the last write, whose turns the puts take

	quota    volume.QuotaKey // the quota with the least headroom at the last write
	admitted int64           // bytes of writes in progress that admission.quota allowed to be buffered
}

// A receipt tells stable writes that the flush which took them has succeeded.
type receipt struct{ committed atomic.Bool }

// A piece is a range of dirty data that is stored as a blob ahead of its commit.
type piece struct {
	session *writer.Session
	done    chan struct{}
	placed  placement.Placed
	err     error
}

// A dirtyTable lists a volume's files with dirty data.
type dirtyTable struct {
	count atomic.Int32
	files sharded[map[Ino]*dirtyFile]
}

// any reports whether the table has any file.
func (t *dirtyTable) any() bool { return t.count.Load() > 0 }

// get returns the entry of ino, which the caller must release with put. If there is none, it
// creates one if create is set, and otherwise returns nil.
func (t *dirtyTable) get(ino Ino, create bool) *dirtyFile {
	if !create && !t.any() {
		return nil
	}
	s := t.files.lock(ino)
	defer s.Unlock()
	h := s.part[ino]
	if h == nil {
		if !create {
			return nil
		}
		h = &dirtyFile{ino: ino, busy: make(chan struct{}, 1), active: &dirty.Map{}}
		if s.part == nil {
			s.part = map[Ino]*dirtyFile{}
		}
		s.part[ino] = h
		t.count.Add(1)
	}
	h.refs++
	return h
}

// put releases h, which may be nil. An unused entry without data is removed.
func (t *dirtyTable) put(h *dirtyFile) {
	if h == nil {
		return
	}
	s := t.files.lock(h.ino)
	defer s.Unlock()
	h.refs--
	if h.refs > 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.active.Empty() && h.flushing.Empty() && !h.lost && !h.withdrawn {
		delete(s.part, h.ino)
		t.count.Add(-1)
	}
}

// all returns every entry. The caller must release each with put.
func (t *dirtyTable) all() []*dirtyFile {
	if !t.any() {
		return nil
	}
	list := make([]*dirtyFile, 0, t.count.Load())
	for files := range t.files.each() {
		for _, h := range *files {
			h.refs++
			list = append(list, h)
		}
	}
	return list
}

// overlay returns the stored attributes a with the effect of the dirty data, and with the change
// attribute that clients see. The caller holds h.mu.
func (h *dirtyFile) overlay(a Attr) Attr {
	end := max(h.active.End(), h.flushing.End())
	uncovered := h.withdrawn && volume.ShownChange(&a) <= h.stamp.change
	if end > 0 || h.lost || uncovered {
		h.stamp.observe(&a, !h.active.Empty())
	}
	a.Change = max(volume.ShownChange(&a), h.stamp.change)
	if end == 0 {
		return a
	}
	a.Size = max(a.Size, end)
	// Clear the set-id bits now, so that nobody can run the new content with the owner's rights.
	a.Mode = max(h.kill, h.killing).apply(a.Mode)
	a.Used += uint64(h.charged)
	if !h.stamp.mixed || a.Mtime < h.stamp.mtime {
		a.Mtime = h.stamp.mtime
	}
	a.Ctime = h.stamp.ctime
	return a
}

// newest returns a, or the stored attributes of its file if those are newer.
func newest(a *Attr, view volume.View) Attr {
	if n, ok := view.Inode(a.Ino); ok && n.Change > a.Change {
		return n
	}
	return *a
}

// openAccount returns the account of h, which becomes a if h has none.
func (h *dirtyFile) openAccount(a dirtyAccount) dirtyAccount {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.account = cmp.Or(h.account, a)
	return h.account
}

// clean reports whether the file has no dirty data.
func (h *dirtyFile) clean() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.active.Empty() && h.flushing.Empty()
}

// wantsIndex is dirtyStamp.wantsIndex.
func (h *dirtyFile) wantsIndex() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stamp.wantsIndex()
}

// fits reports whether a write of n bytes keeps the file's dirty data within limit bytes.
func (h *dirtyFile) fits(n, limit int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.charged == 0 || h.charged+n <= limit && h.writes < maxDirtyWrites
}

// acquire waits until no flush of h is in progress, and excludes others until release.
func (h *dirtyFile) acquire(ctx context.Context) error {
	select {
	case h.busy <- struct{}{}:
		return nil
	case <-ctx.Done():
		return again("waiting for a flush", ctx.Err())
	}
}

func (h *dirtyFile) release() { <-h.busy }

// under calls fn for the files that a quota limits, with their dirty and admitted bytes.
func (t *dirtyTable) under(quota volume.QuotaKey, fn func(h *dirtyFile, bytes int64)) {
	for _, h := range t.all() {
		h.mu.Lock()
		match, bytes := h.quota == quota, h.charged+h.admitted
		h.mu.Unlock()
		if match {
			fn(h, bytes)
		}
		t.put(h)
	}
}
