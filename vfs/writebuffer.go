package vfs

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/writer"
)

// put stores data as one blob under a new id of session s. The caller must Finish that id; put
// finishes those of failed attempts. If release is not nil, put takes ownership of data and
// calls release when it is no longer used.
//
// In an erasure-coded class, a full-size blob is written as shards at once if enough stores are
// available. Any other blob is replicated, and encoded later.
func (m *mount) put(ctx context.Context, s *writer.Session, class cluster.Class, o placement.Options, data [][]byte, release func()) (placement.Placed, error) {
	if !class.Code.IsZero() && length(data) == class.Unit.Blob() {
		placed, err := m.putCoded(ctx, s, class.Code, o, data, release)
		if err == nil {
			return placed, nil
		}
		if ctx.Err() != nil || errors.Is(err, cluster.EFENCED) {
			if release != nil {
				release()
			}
			return placed, err
		}
	}
	placed, abandoned, err := placement.Place(ctx, m.sys.cfg.Placer, m.ID, o, s.Alloc, data, release)
	s.Finish(abandoned...)
	return placed, err
}

// putCoded is like put, but writes shards. After an error, data is neither in use nor released,
// so the caller can write replicas instead.
func (m *mount) putCoded(ctx context.Context, s *writer.Session, code cluster.Code, o placement.Options, data [][]byte, release func()) (placement.Placed, error) {
	unused := make(chan struct{})
	o.Code = code
	placed, abandoned, err := placement.Place(ctx, m.sys.cfg.Placer, m.ID, o, s.Alloc, data, func() { close(unused) })
	s.Finish(abandoned...)
	if err != nil || release == nil {
		<-unused
		return placed, err
	}
	select {
	case <-unused:
		release()
	default: // a put to a hung store still uses the data
		m.sys.tasks.Go(func() {
			<-unused
			release()
		})
	}
	return placed, nil
}

func length(data [][]byte) (n int) {
	for _, p := range data {
		n += len(p)
	}
	return n
}

// bufferWrite buffers a copy of p as dirty data of the file.
func (m *mount) bufferWrite(r *Request, s *writer.Session, a *Attr, off uint64, p []byte) error {
	if err := m.checkUnsealed(r, s, a.Ino); err != nil {
		return err
	}
	h := m.dirty.get(a.Ino, true)
	defer m.dirty.put(h)
	if err := m.makeSpace(r, h, int64(len(p))); err != nil {
		return err
	}
	if err := m.reserve(r, int64(len(p))); err != nil {
		return err
	}
	own := append([]byte(nil), p...)
	now := m.sys.cfg.Now()

	h.mu.Lock()
	defer h.mu.Unlock()
	if h.session != s && h.session != nil {
		// The old session is fenced, but its data has not been discarded yet.
		h.abandon(m)
	}
	// A seal may have marked the file, and flushed it, since checkUnsealed.
	if s.Fenced() || m.immutable(a.Ino) {
		m.sys.dirtyBytes.Release(int64(len(p)))
		return cluster.EAGAIN
	}
	h.session = s
	if h.active.Empty() {
		h.since = now
	}
	h.active.Write(off, own)
	h.charged += int64(len(p))
	h.writes++
	// Read the stored change attribute under h.mu, where no flush can finish, so that the new
	// value exceeds every value shown without p.
	h.change = max(h.change, m.storedChange(a)) + 1
	h.mtime = max(h.mtime, now)
	h.kill = max(h.kill, m.sys.killFor(&r.cred, a))
	m.stream(h, a.Class, off)
	return nil
}

// makeSpace waits until the file's buffer can take n more bytes. The write that finds it half
// full flushes it while other writes fill the second half, so that the links do not go idle.
func (m *mount) makeSpace(r *Request, h *dirtyFile, n int64) error {
	limit := m.sys.cfg.HeldFile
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
			err = m.flushAcquired(r, h, false)
		}
		h.release()
		if err != nil || h.fits(n, limit) {
			return err
		}
	}
	return nil
}

// storedChange returns the file's change attribute without its dirty data.
func (m *mount) storedChange(a *Attr) uint64 {
	if now, ok := m.View.Inode(a.Ino); ok {
		return unsealedChange(&now)
	}
	return unsealedChange(a)
}

// reserve waits for n bytes of space in the write buffer.
func (m *mount) reserve(r *Request, n int64) error {
	if n > m.sys.cfg.HeldTotal {
		return fmt.Errorf("vfs: write of %d bytes exceeds the write buffer; increase Config.HeldTotal: %w", n, cluster.EINVAL)
	}
	if m.sys.dirtyBytes.TryAcquire(n) {
		return nil
	}
	for _, v := range m.sys.list() { // the volumes share the buffer
		if v.dirty.any() {
			v.flusher.Notify()
		}
	}
	defer r.trace.Enter(r.trace.Enter(optrace.Queue))
	if err := m.sys.dirtyBytes.Acquire(r.ctx, n); err != nil {
		return again("waiting for write buffer space", err)
	}
	return nil
}

// stream starts to store the full blobs around off in the background, so that the commit has
// less to wait for. It stops at maxBackground transfers. The caller holds h.mu.
func (m *mount) stream(h *dirtyFile, class cluster.Class, off uint64) {
	lo, hi := h.active.Around(off)
	size := uint64(class.Unit.Blob())
	lo = (lo + size - 1) / size * size // align to the blobs of a stripe
	for ; lo+size <= hi && m.sys.ahead.TryAcquire(1); lo += size {
		p := &piece{session: h.session, done: make(chan struct{})}
		data := h.active.Mark(lo, lo+size, p)
		h.pieces = append(h.pieces, p)
		o := upkeepOptions(class, h.ino, lo, int(size))
		m.sys.tasks.Go(func() {
			defer m.sys.ahead.Release(1)
			defer close(p.done)
			p.placed, p.err = m.put(m.base, p.session, class, o, data, func() {})
		})
	}
}

// finishPieces finishes the blob ids of pieces that no command will name.
func (m *mount) finishPieces(pieces []*piece) {
	for _, p := range pieces {
		select {
		case <-p.done:
			p.finish()
		default:
			m.sys.tasks.Go(func() {
				<-p.done
				p.finish()
			})
		}
	}
}

func (p *piece) finish() {
	if p.err == nil {
		p.session.Finish(p.placed.Blob)
	}
}
