package vfs

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/dirty"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A writeBuffer accepts the unstable writes of a volume's relaxed files, and decides when they
// are committed (flush.go). It is the only part that changes their data in the dirtyTable.
type writeBuffer struct {
	*env
	replica   *replica
	mirror    *mirrorGate
	proposer  *proposer
	committer *committer
	dirty     *dirtyTable

	// All volumes share these.
	space        *dirtySpace
	transfers    *semaphore.Weighted // blobs being streamed
	flushVolumes func()              // asks the buffers of all volumes to free space

	flusher wait.Signal   // runs flushOld
	flushes chan struct{} // has a token for each flush that flushOld has started
	losses  losses        // part of the verifier
}

// verifier returns a file's write verifier for session s, which changes whenever its dirty data may be
// lost.
func (wb *writeBuffer) verifier(s *writer.Session, ino Ino) Verifier {
	return Verifier(s.ID())<<32 | Verifier(wb.losses.of(ino))
}

// write buffers a copy of p as dirty data of the file. If r tracks its transition, write records that
// too, except for what inodeReader.present adds.
func (wb *writeBuffer) write(r *Request, s *writer.Session, a *Attr, off uint64, p []byte, how Stability) (*receipt, error) {
	if err := wb.replica.checkUnsealed(r, s, a.Ino); err != nil {
		return nil, err
	}
	h := wb.dirty.get(a.Ino, true)
	defer wb.dirty.put(h)
	if how == Unstable && h.clean() {
		// An earlier change that the replica applies late would look like a later one.
		if err := wb.replica.strictFor(r, a.Ino); err != nil {
			return nil, err
		}
	}
	arrived := h.arrive(s.ID(), off, uint64(len(p)))
	defer h.leave(arrived)
	if err := wb.makeSpace(r, h, int64(len(p))); err != nil {
		return nil, err
	}
	index, err := wb.ownIndex(r, h, a)
	if err != nil {
		return nil, err
	}
	account := h.openAccount(dirtyAccount{volume: wb.ID, replication: a.Class.Replication()})
	if err := wb.reserve(r, account, int64(len(p))); err != nil {
		return nil, err
	}
	defer wb.flushIfContended() // the writes that still wait may have asked before p was buffered
	own, pooled := copyWrite(p)
	now, applied := wb.cfg.Now(), wb.Group.Applied()

	h.mu.Lock()
	defer h.mu.Unlock()
	if h.session != s && h.session != nil {
		// The old session is fenced, but its data has not been discarded yet.
		wb.abandon(h)
	}
	// A seal may have marked the file, and flushed it, since checkUnsealed.
	if s.Fenced() || wb.mirror.immutable(a.Ino) {
		wb.space.release(account, int64(len(p)))
		return nil, cluster.EAGAIN
	}
	if arrived.drops != h.drops.Load() { // p was overtaken while it waited, which the verifier reports
		wb.space.release(account, int64(len(p)))
		return new(receipt), nil
	}
	// Read the stored attributes under h.mu, where no flush can finish, so that the new
	// change attribute exceeds every value shown without p.
	stored := *a
	if n, ok := wb.View.Inode(a.Ino); ok {
		stored = n
	}
	before := h.overlay(stored)
	h.session, h.applied = s, applied
	if h.active.Empty() {
		h.since = now
	}
	if h.receipt == nil {
		h.receipt = new(receipt)
	}
	h.user = r.user()
	h.active.Write(off, own)
	h.memory.add(pooled)
	h.charged += int64(len(p))
	h.writes++
	h.stamp.write(&stored, s.ID(), index, now)
	h.kill = max(h.kill, wb.cfg.killFor(&r.cred, a))
	wb.stream(h, a.Class, off)
	if r.atomic.track {
		r.transition = transition{before.Stamp(), h.overlay(stored), true}
	}
	return h.receipt, nil
}

// makeSpace waits until the file's buffer can take n more bytes. The write that finds it half
// full flushes it while other writes fill the second half, so that the links do not go idle.
func (wb *writeBuffer) makeSpace(r *Request, h *dirtyFile, n int64) error {
	limit := wb.cfg.HeldFile
	for !h.fits(n, limit/2) {
		if len(h.busy) > 0 && h.fits(n, limit) {
			return nil
		}
		phase := r.trace.Enter(optrace.Queue)
		err := h.acquire(r.ctx)
		r.trace.Enter(phase)
		if err != nil {
			return err
		}
		if !h.fits(n, limit/2) { // the previous flush may have freed enough
			err = wb.flushAcquired(r, h, false)
		}
		h.release()
		if err != nil || h.fits(n, limit) {
			return err
		}
	}
	return nil
}

// ownIndex returns the index of this front-end's last command once that is applied here, or 0 if
// the next write to the file has no use for it.
func (wb *writeBuffer) ownIndex(r *Request, h *dirtyFile, a *Attr) (uint64, error) {
	index := wb.replica.own.Load()
	if index < a.Change || !h.wantsIndex() {
		return 0, nil
	}
	return index, wb.replica.wait(r, &readState{index: index})
}

// reserve waits for n bytes of space in the write buffer, or fails with errBypassBuffer.
func (wb *writeBuffer) reserve(r *Request, account dirtyAccount, n int64) error {
	if n > wb.space.limit.Load() {
		return fmt.Errorf("vfs: write of %d bytes exceeds the write buffer; increase Config.HeldTotal: %w", n, cluster.EINVAL)
	}
	if wb.space.tryAcquire(account, n) {
		return nil
	}
	defer r.trace.Enter(r.trace.Enter(optrace.Queue))
	err := wb.space.acquire(r.ctx, account, r.user(), n, wb.flushVolumes)
	if err == nil || errors.Is(err, errBypassBuffer) {
		return err
	}
	return again("waiting for write buffer space", err)
}

// stream starts to store the full blobs around off in the background, so that the commit has
// less to wait for. It stops at maxBackground transfers. The caller holds h.mu.
func (wb *writeBuffer) stream(h *dirtyFile, class cluster.Class, off uint64) {
	lo, hi := h.active.Around(off)
	size := uint64(class.Unit.Blob())
	lo = (lo + size - 1) / size * size // align to the blobs of a stripe
	for ; lo+size <= hi && wb.transfers.TryAcquire(1); lo += size {
		p := &piece{session: h.session, done: make(chan struct{})}
		data := h.active.Mark(lo, lo+size, p)
		h.pieces = append(h.pieces, p)
		o := upkeepOptions(class, h.ino, lo, int(size))
		loan, ctx := h.memory.loans.begin(), ioqueue.WithUser(wb.base, h.user)
		wb.tasks.Go(func() {
			defer wb.transfers.Release(1)
			defer close(p.done)
			p.placed, p.err = wb.committer.put(ctx, p.session, class, o, data, loan.end)
			if p.err != nil {
				wb.pieceFailed(h, p)
			}
		})
	}
}

// pieceFailed records the failed put of p, unless a flush has taken p or its data is gone.
func (wb *writeBuffer) pieceFailed(h *dirtyFile, p *piece) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if slices.Contains(h.pieces, p) {
		wb.space.noteFailure(h)
	}
}

// discard drops the dirty data of session s.
func (wb *writeBuffer) discard(s *writer.Session) {
	for _, h := range wb.dirty.all() {
		h.mu.Lock()
		if h.session == s {
			wb.abandon(h)
		}
		h.mu.Unlock()
		wb.dirty.put(h)
	}
}

// abandon discards the data of h that is not being flushed. The caller holds h.mu.
func (wb *writeBuffer) abandon(h *dirtyFile) {
	if !h.active.Empty() {
		h.lost = true
	}
	h.session = nil
	wb.dropActive(h)
}

// dropActive frees the data of h that is not being flushed. The caller holds h.mu.
func (wb *writeBuffer) dropActive(h *dirtyFile) {
	h.active, h.memory, h.receipt = &dirty.Map{}, dirtyMemory{}, nil
	wb.committer.finishPieces(h.pieces)
	h.pieces = nil
	wb.space.releaseFile(h, h.charged-h.taken)
	h.writes = 0
}
