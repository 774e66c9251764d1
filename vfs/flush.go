package vfs

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/dirty"
)

// flush is sync before an operation that must follow the file's dirty data.
func (wb *writeBuffer) flush(r *Request, ino Ino) error { return exceptQuota(wb.sync(r, ino)) }

// sync commits all dirty data of a file that was acknowledged before.
func (wb *writeBuffer) sync(r *Request, ino Ino) error {
	h := wb.dirty.get(ino, false)
	if h == nil {
		return nil
	}
	defer wb.dirty.put(h)
	return wb.flushFile(r, h, false)
}

// flushFile commits the dirty data of h. Once started, it continues even if r is cancelled.
// behind marks a background flush, which keeps the data after ENOSPC and retries later.
func (wb *writeBuffer) flushFile(r *Request, h *dirtyFile, behind bool) error {
	defer r.trace.Enter(r.trace.Enter(optrace.Queue))
	if err := h.acquire(r.ctx); err != nil {
		return err
	}
	defer h.release()
	return wb.flushAcquired(r, h, behind)
}

// flushAcquired is flushFile for a caller that has acquired h.
func (wb *writeBuffer) flushAcquired(r *Request, h *dirtyFile, behind bool) error {
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	h.mu.Lock()
	if h.lost {
		h.mu.Unlock()
		if err := wb.advanceChange(h); err != nil {
			return err
		}
		h.mu.Lock()
	}
	if h.active.Empty() {
		h.mu.Unlock()
		return wb.coverWithdrawn(h)
	}
	drops := h.drops.Load()
	b := batch{
		ino: h.ino, session: h.session, data: h.active, loans: h.memory.loans, pieces: h.pieces,
		stamp: h.stamp.take(), kill: h.kill, writes: h.writes, trace: r.trace,
		overtaken: func() bool { return h.drops.Load() != drops },
	}
	memory, receipt := h.memory, h.receipt
	h.lent, h.memory, h.receipt = memory.loans, dirtyMemory{}, nil
	h.flushing, h.active, h.pieces = h.active, &dirty.Map{}, nil
	h.taken, h.writes, h.kill, h.killing = h.charged, 0, killNone, h.kill
	b.user = h.user
	h.mu.Unlock()

	index, err := wb.committer.commit(&b)
	if err == nil {
		// Readers look at the dirty data before the stored state, so the data must be applied
		// locally before it leaves the buffer.
		err = wb.Group.WaitApplied(wb.base, index)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.killing, h.lent = killNone, nil
	overtaken := b.overtaken() || errors.Is(err, errOvertaken)
	kept := b.keptPieces()
	if transient(err, behind) && !b.session.Fenced() && !overtaken {
		// Return the data to the buffer for a later retry.
		wb.space.noteFailure(h)
		h.pieces = append(h.pieces, kept...)
		h.flushing.Cover(h.active)
		h.active, h.flushing, h.taken = h.flushing, nil, 0
		h.kill, h.writes = max(h.kill, b.kill), h.writes+b.writes
		for i := range h.active.Runs() {
			r := &h.active.Runs()[i]
			if p, _ := r.Piece.(*piece); !slices.Contains(h.pieces, p) {
				r.Piece = nil // it must be stored again
			}
		}
		return again("committing unstable data", err)
	}
	wb.committer.finishPieces(kept)
	wb.space.releaseFile(h, h.taken)
	h.flushing, h.taken = nil, 0
	memory.recycle()
	switch {
	case err == nil:
		if receipt != nil {
			receipt.committed.Store(true)
		}
	case errors.Is(err, cluster.ESTALE):
		return cluster.ESTALE // the file is gone, so nobody can observe the loss
	case overtaken:
		h.withdraw()
		wb.askToResend(h)
		return nil
	default:
		h.lost = true
		if b.session.Fenced() {
			return cluster.EAGAIN
		}
		// Acknowledged data is lost. The new verifier makes clients resend it, and those writes
		// then get the error.
		wb.losses.add(wb.cfg.Logger, wb.cfg.Now(), wb.Name, h.ino, err)
	}
	return err
}

// transient reports whether an error may go away by itself. Space may, but
// whoever waits wants to know. EDQUOT is final, or one user's refused data could fill
// the write buffer for everyone.
func transient(err error, behind bool) bool {
	if err == nil {
		return false
	}
	e, ok := errors.AsType[cluster.Errno](err)
	return !ok || e == cluster.EAGAIN || e == cluster.ERETRY || behind && e == cluster.ENOSPC
}

// advanceChange touches a file whose dirty data was lost, so that its change attribute exceeds every
// value shown for that data.
func (wb *writeBuffer) advanceChange(h *dirtyFile) error {
	// Other nodes would take the modification time alone for a truncation.
	if err := wb.touch(volume.SetAttr{Ino: h.ino, Attr: SetAttr{Mask: cluster.SetMtimeNow | cluster.SetAtimeNow}}); err != nil {
		return err
	}
	h.mu.Lock()
	h.lost = false
	h.mu.Unlock()
	return nil
}

// touch executes c, unless its file is gone or read-only, and waits until the local replica has applied it.
func (wb *writeBuffer) touch(c volume.SetAttr) error {
	s, err := wb.proposer.writer.Session(wb.base)
	if err != nil {
		return err
	}
	r := NewRequest(wb.base, Cred{})
	_, index, err := wb.proposer.proposeBy(s, r, c)
	conflict := errors.Is(err, cluster.ECONFLICT)
	if err != nil && !conflict && !errors.Is(err, cluster.ESTALE) && !errors.Is(err, cluster.EROFS) {
		return again("updating a file after discarding unstable writes", err)
	}
	if err := wb.Group.WaitApplied(wb.base, index); err != nil {
		return again("waiting for the local replica to catch up", err)
	}
	if conflict {
		return cluster.ECONFLICT
	}
	return nil
}

// maxFlushes bounds the files of a volume that flushOld commits at a time. The size of the buffer
// bounds their bytes.
const maxFlushes = 256

// flushOld starts to commit the files that are due. It does not wait for them, so a slow file delays
// no other, and the space that one flush frees is filled and flushed again at once.
func (wb *writeBuffer) flushOld() {
	full := wb.space.nearlyFull()
	for _, h := range wb.dirty.all() {
		if h.behind.Load() || !wb.due(h, full) {
			wb.dirty.put(h)
			continue
		}
		h.behind.Store(true)
		wb.flushes <- struct{}{}
		wb.tasks.Go(func() { wb.flushBehind(h) })
	}
}

// failedFlushPause spaces the attempts to flush a file while the buffer is full. Each write that waits
// wakes the flushers, and each attempt computes the checksums of all the file's dirty data.
const failedFlushPause = 500 * time.Millisecond

// due reports whether a file has dirty data that is older than Config.HoldFor, or any if the buffer is full.
func (wb *writeBuffer) due(h *dirtyFile, full bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.active.Empty() {
		return h.lost || h.withdrawn
	}
	if full && time.Since(h.failedAt) < failedFlushPause {
		return false
	}
	return h.lost || full || wb.cfg.Now()-h.since >= cluster.Time(wb.cfg.HoldFor)
}

// flushBehind runs a flush that flushOld has started, and releases h. A flush that fails is
// repeated by the next regular flushOld.
func (wb *writeBuffer) flushBehind(h *dirtyFile) {
	defer wb.dirty.put(h)
	err := wb.flushFile(NewRequest(wb.base, Cred{}), h, true)
	h.behind.Store(false)
	<-wb.flushes
	switch {
	case err != nil:
		wb.cfg.Logger.Debug("failed to commit unstable data", "volume", wb.Name, "inode", h.ino, "err", err)
	case wb.due(h, wb.space.contended()): // flushOld has skipped the file meanwhile
		wb.flusher.Notify()
	}
}

// flushIfContended wakes the flusher if a write waits for space.
func (wb *writeBuffer) flushIfContended() {
	if wb.space.contended() {
		wb.flusher.Notify()
	}
}

// flushAll commits all of the volume's dirty data.
func (wb *writeBuffer) flushAll(ctx context.Context) error {
	var first error
	for _, h := range wb.dirty.all() {
		if err := exceptQuota(wb.flushFile(NewRequest(ctx, Cred{}), h, false)); err != nil && first == nil && !errors.Is(err, cluster.ESTALE) {
			first = err
		}
		wb.dirty.put(h)
	}
	return first
}

// flushSoon makes the background flusher commit a file at once.
func (wb *writeBuffer) flushSoon(ino Ino) {
	h := wb.dirty.get(ino, false)
	if h == nil {
		return
	}
	h.mu.Lock()
	h.since = 0
	h.mu.Unlock()
	wb.dirty.put(h)
	wb.flusher.Notify()
}
