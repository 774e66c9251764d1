package vfs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/writer"
)

// LateCloseFS is the part of FS that deletes the record of an open after the reply to its CLOSE.
//
// A crash can lose the closes in the closeQueue, but a clean stop or a handoff loses none. The caller has therefore
// given each close to a witness, which repeats it. Until then, the file counts as open for writing.
// It holds no lock and does not delay the move of its volume. But an
// open with a deny mode is refused, and removing the file frees no space yet. Linux stalls for 5 s when it first
// reopens the file.
//
// A node records a close before it replies if the file is larger than 1 MiB, if the client uses NFSv4.0, Kerberos,
// pNFS, a write delegation, locks or a deny mode, or if the cluster has volumes in several pools.
//
// If "hawser locks close" closes a file that is in use, the client opens it again, and its program gets an error
// if the open is no longer allowed. The node that serves the client must be up.
type LateCloseFS interface {
	// MayCloseLater reports whether the reply to a CLOSE of f may precede the deletion that CloseLater queues.
	MayCloseLater(f File) bool
	// CloseLater queues the deletion of an open that denies nothing. If it returns false, the caller
	// must use DropState instead. The deletion is lost if this front-end dies or is fenced first.
	CloseLater(f File, other StateID) bool
	// FinishCloses waits for the deletions that are queued for f.
	FinishCloses(ctx context.Context, f File) error
}

// closeBatch is how many closes are committed at once without waiting for dropEvery. It is small,
// because each one that a crash loses leaves its file open.
const closeBatch = 8

// maxLateClose is the size in bytes of the largest file that is closed late. It bounds the space that a lost close can keep.
const maxLateClose = 1 << 20

// A closeQueue deletes the records of closed opens in batches.
//
// A late deletion must not hit a later open that has the same stateid. There are two such opens:
//
//   - The next front-end takes the record for a live open, and continues it. But a deletion is proposed
//     only by the writer session that was current at the CLOSE. A takeover fences that session before
//     it serves a request, and a handoff fails unless the queue is empty.
//   - This front-end happens to derive the same stateid again. beforeRecord then waits for the deletion.
type closeQueue struct {
	*env
	replica  *replica
	proposer *proposer
	opens    *openTable

	wake wait.Signal
	// counts has the number of closes by a hash of their file, so that most opens need not take mu.
	counts [1024]atomic.Int32

	mu     sync.Mutex
	closes map[StateID]*queuedClose
	urgent bool // somebody waits for a close that is not being committed yet
}

type queuedClose struct {
	ref     volume.StateRef
	session *writer.Session
	done    chan struct{} // closed when it leaves the queue
}

// MayCloseLater implements LateCloseFS. It allows only the common case, because a lost close can need an
// administrator: a small file with a name, in a cluster whose volumes are in one pool.
func (s *System) MayCloseLater(f File) bool {
	m, err := s.mount(f)
	return err == nil && !s.hasAbsentVolume() && m.isSmallAndNamed(f)
}

// CloseLater implements LateCloseFS. It declines a small file in a cluster with several pools. That close would
// wait for the previous batch and then for its own, which is a large part of the time that such a file takes.
func (s *System) CloseLater(f File, other StateID) bool {
	m, err := s.mount(f)
	if err != nil || s.hasAbsentVolume() && m.isSmallAndNamed(f) {
		return false
	}
	return m.closes.add(volume.StateRef{Ino: f.Ino, Other: other})
}

// isSmallAndNamed also holds for a new file that this replica does not have yet.
func (m *mount) isSmallAndNamed(f File) bool {
	a, ok := m.replica.peek(f)
	return !ok || a.Nlink > 0 && a.Size <= maxLateClose
}

func (s *System) hasAbsentVolume() bool {
	for _, u := range *s.unmounted.Load() {
		if u.absent != nil {
			return true
		}
	}
	return false
}

// FinishCloses implements LateCloseFS.
func (s *System) FinishCloses(ctx context.Context, f File) error {
	m, err := s.mount(f)
	if err != nil || !f.Live() {
		return err
	}
	return m.closes.finishFile(ctx, f.Ino)
}

// countOf returns a counter that is positive while a close of the file is queued.
func (q *closeQueue) countOf(ino Ino) *atomic.Int32 { return &q.counts[ino%Ino(len(q.counts))] }

// add queues a close, or returns false.
func (q *closeQueue) add(ref volume.StateRef) bool {
	session := q.proposer.writer.Current()
	if session == nil || q.proposer.leasedID.Load() != uint32(session.ID()) {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.closes) >= dropBatch || q.closes[ref.Other] != nil {
		return false
	}
	q.closes[ref.Other] = &queuedClose{ref, session, make(chan struct{})}
	q.countOf(ref.Ino).Add(1)
	if len(q.closes) == 1 || len(q.closes) == closeBatch {
		q.wake.Notify()
	}
	return true
}

func (q *closeQueue) has(ino Ino, other StateID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := q.closes[other]
	return c != nil && c.ref.Ino == ino
}

// beforeRecord waits for the closes that could delete st, or conflict with it. st may be nil.
func (q *closeQueue) beforeRecord(ctx context.Context, st *State) error {
	if st == nil {
		return nil
	}
	q.mu.Lock()
	reused := q.closes[st.Other] != nil
	q.mu.Unlock()
	if !reused && st.Deny == 0 {
		return nil
	}
	return q.finish(ctx)
}

// finish waits for the closes that are queued now.
func (q *closeQueue) finish(ctx context.Context) error {
	return q.finishIf(ctx, func(volume.StateRef) bool { return true })
}

// finishFile waits for the queued closes of a file.
func (q *closeQueue) finishFile(ctx context.Context, ino Ino) error {
	if q.countOf(ino).Load() == 0 {
		return nil
	}
	return q.finishIf(ctx, func(ref volume.StateRef) bool { return ref.Ino == ino })
}

// finishIf waits for those of the queued closes that match.
func (q *closeQueue) finishIf(ctx context.Context, match func(volume.StateRef) bool) error {
	var queued []*queuedClose
	q.mu.Lock()
	for _, c := range q.closes {
		if match(c.ref) {
			queued, q.urgent = append(queued, c), true
		}
	}
	q.mu.Unlock()
	if len(queued) > 0 {
		q.wake.Notify()
	}
	for _, c := range queued {
		select {
		case <-c.done:
		case <-ctx.Done():
			return again("waiting for closes to be committed", ctx.Err())
		case <-q.base.Done():
			return again("waiting for closes to be committed", q.base.Err())
		}
	}
	return nil
}

// run commits the closes. It runs no timer while the queue is empty.
func (q *closeQueue) run() {
	var due <-chan time.Time
	for {
		q.mu.Lock()
		n, urgent := len(q.closes), q.urgent
		q.mu.Unlock()
		if n < closeBatch && !urgent {
			if due == nil && n > 0 {
				due = time.After(dropEvery)
			}
			select {
			case <-due:
			case <-q.wake:
				continue
			case <-q.base.Done():
				return
			}
		}
		due = nil
		if !q.commit() && !wait.Sleep(q.base, dropEvery) {
			return
		}
	}
}

// commit deletes the records of the closes of one session. It returns false if that must be retried.
func (q *closeQueue) commit() bool {
	var session *writer.Session
	var refs []volume.StateRef
	q.mu.Lock()
	q.urgent = false
	for _, c := range q.closes {
		if session == nil || c.session == session {
			session, refs = c.session, append(refs, c.ref)
		}
	}
	q.mu.Unlock()
	if session == nil {
		return true
	}
	if q.opens.recorded(q.base) != nil {
		return false
	}
	r := upkeepRequest(q.base)
	_, _, err := q.proposer.proposeBy(session, r, dropInKeyOrder(refs))
	if err == nil {
		err = q.replica.settle(r) // the records stay hidden until they are gone here
	}
	if err != nil && !session.Fenced() {
		q.cfg.Logger.Debug("failed to delete the records of closed files; will retry", "volume", q.Name, "err", err)
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, ref := range refs {
		close(q.closes[ref.Other].done)
		delete(q.closes, ref.Other)
		q.countOf(ref.Ino).Add(-1)
	}
	return true
}
