package vfs

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/wait"
)

// Dirty data has been acknowledged, so data that cannot be committed keeps its space. A fixed share for
// each volume would slow down a lone writer. Instead, a write bypasses the buffer in two cases, and is then
// stored and committed before its reply, or refused, like a strict write:
//
//   - A put or a flush of its account has failed, and the write would have to wait, or would give that
//     account more than half of the space that the others leave.
//   - The write would have to wait, and other accounts that have stalled hold over three quarters of the
//     space. They may have filled it before their first failure, or may hang without one.
//
// A wrong verdict therefore costs only the benefit of buffering.

const (
	// dirtyStall is how long an account may free no space before it counts as stalled.
	dirtyStall = 2 * time.Second
	// bypassCheck is how often a waiting write checks whether it must bypass the buffer.
	bypassCheck = 250 * time.Millisecond
)

var errBypassBuffer = errors.New("vfs: the write must bypass the write buffer")

// A dirtyAccount names the dirty data that needs the same Raft group and the same disks.
type dirtyAccount struct {
	volume      VolumeID
	replication cluster.Replication
}

// A dirtyBalance is the state of an account.
type dirtyBalance struct {
	bytes    int64
	failing  int       // files; see dirtyFile.failedAt
	advanced time.Time // when the account last freed space, or began to hold some
}

// A dirtySpace bounds the bytes of dirty data in all volumes. Users take turns at it. An empty buffer
// takes any write, because the limit may have dropped below the size of one that waits.
type dirtySpace struct {
	queue   *ioqueue.Queue
	limit   atomic.Int64
	used    atomic.Int64 // above limit for a while after that was lowered
	waiting atomic.Int32 // writes in acquire

	mu       sync.Mutex                    // is taken after dirtyFile.mu
	accounts map[dirtyAccount]dirtyBalance // those that hold space
}

func newDirtySpace(limit int64) *dirtySpace {
	s := &dirtySpace{queue: ioqueue.New(ioqueue.Cost{Bytes: limit}, nil), accounts: map[dirtyAccount]dirtyBalance{}}
	s.limit.Store(limit)
	return s
}

// resize changes the limit. It takes nothing away from the data that has been admitted.
func (s *dirtySpace) resize(limit int64) {
	s.limit.Store(limit)
	s.queue.SetLimit(ioqueue.Cost{Bytes: limit})
}

// contended reports whether a write waits.
func (s *dirtySpace) contended() bool { return s.waiting.Load() > 0 }

// nearlyFull reports whether a write waits, or less than a quarter of the space is free.
func (s *dirtySpace) nearlyFull() bool {
	limit := s.limit.Load()
	return s.contended() || s.used.Load()+limit/4 > limit
}

// tryAcquire takes n bytes for an account if that needs no wait.
func (s *dirtySpace) tryAcquire(a dirtyAccount, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.accounts[a]
	remaining := s.limit.Load() - s.used.Load() - n
	if own.failing > 0 && own.bytes+n > remaining {
		return false
	}
	if !s.queue.TryEnter(ioqueue.Cost{Bytes: n}) {
		return false
	}
	s.bookLocked(a, n, 0)
	return true
}

// acquire waits for n bytes that tryAcquire has refused, or fails with errBypassBuffer. Before it waits, it
// calls flush, at a time when contended reports the write.
func (s *dirtySpace) acquire(ctx context.Context, a dirtyAccount, u ioqueue.User, n int64, flush func()) error {
	if s.mustBypass(a) {
		return errBypassBuffer
	}
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	flush()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(bypassCheck, func() {
		for !s.mustBypass(a) {
			if !wait.Sleep(ctx, bypassCheck) {
				return
			}
		}
		cancel(errBypassBuffer)
	})
	defer watch.Stop()
	if err := s.queue.EnterPatiently(ctx, u, ioqueue.Cost{Bytes: n}); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	s.book(a, n, 0)
	return nil
}

// mustBypass reports whether the writes of an account must not wait for space.
func (s *dirtySpace) mustBypass(a dirtyAccount) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	var stalled int64
	for other, b := range s.accounts {
		if other != a && (b.failing > 0 || time.Since(b.advanced) >= dirtyStall) {
			stalled += b.bytes
		}
	}
	return s.accounts[a].failing > 0 || 4*stalled > 3*s.limit.Load()
}

func (s *dirtySpace) release(a dirtyAccount, n int64) {
	s.book(a, -n, 0)
	s.queue.Leave(ioqueue.Cost{Bytes: n})
}

// book adds to the bytes and the failing files of an account.
func (s *dirtySpace) book(a dirtyAccount, bytes int64, failing int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bookLocked(a, bytes, failing)
}

func (s *dirtySpace) bookLocked(a dirtyAccount, bytes int64, failing int) {
	s.used.Add(bytes)
	b := s.accounts[a]
	if b.bytes == 0 || bytes < 0 {
		b.advanced = time.Now()
	}
	b.bytes += bytes
	b.failing += failing
	if b.bytes == 0 && b.failing == 0 {
		delete(s.accounts, a)
		return
	}
	s.accounts[a] = b
}

// noteFailure records that dirty data of h could not be stored or committed. The caller holds h.mu.
func (s *dirtySpace) noteFailure(h *dirtyFile) {
	if h.failedAt.IsZero() {
		s.book(h.account, 0, 1)
	}
	h.failedAt = time.Now()
}

// releaseFile frees n bytes of h that were committed or discarded, and forgets its failure. The caller holds h.mu.
func (s *dirtySpace) releaseFile(h *dirtyFile, n int64) {
	if !h.failedAt.IsZero() {
		s.book(h.account, 0, -1)
		h.failedAt = time.Time{}
	}
	h.charged -= n
	s.release(h.account, n)
}

// DirtyQueue describes the queue of the writes that wait for space in the write buffer.
func (s *System) DirtyQueue() ioqueue.Stats { return s.dirtyBytes.queue.Stats() }

// DirtyLimit returns the limit on the dirty bytes of all files.
func (s *System) DirtyLimit() int64 { return s.dirtyBytes.limit.Load() }

// SetDirtyLimit replaces Config.HeldTotal. Dirty data above a lower limit is committed, and new
// writes wait for that.
func (s *System) SetDirtyLimit(bytes int64) {
	s.dirtyBytes.resize(bytes)
	s.flushSoon()
}
