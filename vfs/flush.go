package vfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/dirty"
	"github.com/hawserfs/hawser/vfs/writer"
)

// flush is sync before an operation that must follow the file's dirty data.
func (m *mount) flush(r *Request, ino Ino) error { return exceptQuota(m.sync(r, ino)) }

// sync commits all dirty data of a file that was acknowledged before.
func (m *mount) sync(r *Request, ino Ino) error {
	h := m.dirty.get(ino, false)
	if h == nil {
		return nil
	}
	defer m.dirty.put(h)
	return m.flushFile(r, h, false)
}

// A batch is the dirty data of a file that one flush commits.
type batch struct {
	ino     Ino
	session *writer.Session
	data    *dirty.Map
	pieces  []*piece
	mtime   cluster.Time
	kill    setIDKill
	writes  int
	class   cluster.Class
	trace   *optrace.Trace
}

// flushFile commits the dirty data of h. Once started, it continues even if r is cancelled.
// behind marks a background flush, which keeps the data after ENOSPC and retries later.
func (m *mount) flushFile(r *Request, h *dirtyFile, behind bool) error {
	defer r.trace.Enter(r.trace.Enter(optrace.Queue))
	if err := h.acquire(r.ctx); err != nil {
		return err
	}
	defer h.release()
	return m.flushAcquired(r, h, behind)
}

// flushAcquired is flushFile for a caller that has acquired h.
func (m *mount) flushAcquired(r *Request, h *dirtyFile, behind bool) error {
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	h.mu.Lock()
	if h.lost {
		h.mu.Unlock()
		if err := m.advanceChange(h); err != nil {
			return err
		}
		h.mu.Lock()
	}
	if h.active.Empty() {
		h.mu.Unlock()
		return nil
	}
	b := batch{
		ino: h.ino, session: h.session, data: h.active, pieces: h.pieces,
		mtime: h.mtime, kill: h.kill, writes: h.writes, trace: r.trace,
	}
	h.flushing, h.active, h.pieces = h.active, &dirty.Map{}, nil
	h.taken, h.writes, h.kill, h.killing = h.charged, 0, killNone, h.kill
	h.mu.Unlock()

	index, err := m.commit(&b)
	if err == nil {
		// Readers look at the dirty data before the stored state, so the data must be applied
		// locally before it leaves the buffer.
		err = m.Group.WaitApplied(m.base, index)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.killing = killNone
	if transient(err, behind) && !b.session.Fenced() {
		// Return the data to the buffer for a later retry.
		h.flushing.Cover(h.active)
		h.active, h.flushing, h.taken = h.flushing, nil, 0
		h.kill, h.writes = max(h.kill, b.kill), h.writes+b.writes
		for i := range h.active.Runs() {
			if r := &h.active.Runs()[i]; r.Piece != nil && !holds(h.pieces, r.Piece) {
				r.Piece = nil // it must be stored again
			}
		}
		return again("committing unstable data", err)
	}
	m.sys.dirtyBytes.Release(h.taken)
	h.charged -= h.taken
	h.flushing, h.taken = nil, 0
	if err != nil {
		if errors.Is(err, cluster.ESTALE) {
			return cluster.ESTALE // the file is gone, so nobody can observe the loss
		}
		h.lost = true
		if b.session.Fenced() {
			return cluster.EAGAIN
		}
		// Acknowledged data is lost. The new verifier makes clients resend it, and those writes
		// then get the error.
		m.losses.add(m.sys.cfg.Logger, m.sys.cfg.Now(), m.Name, h.ino, err)
	}
	return err
}

func holds(pieces []*piece, p any) bool {
	for _, q := range pieces {
		if p == q {
			return true
		}
	}
	return false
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
func (m *mount) advanceChange(h *dirtyFile) error {
	s, err := m.writer.Session(m.base)
	if err != nil {
		return err
	}
	r := NewRequest(m.base, Cred{})
	_, index, err := m.proposeBy(s, r, volume.SetAttr{Ino: h.ino, Attr: SetAttr{Mask: cluster.SetMtimeNow}})
	if err != nil && !errors.Is(err, cluster.ESTALE) && !errors.Is(err, cluster.EROFS) {
		return again("updating a file after discarding unstable writes", err)
	}
	if err := m.Group.WaitApplied(m.base, index); err != nil {
		return again("waiting for the local replica to catch up", err)
	}
	h.mu.Lock()
	h.lost = false
	h.mu.Unlock()
	return nil
}

// A unit is a part of a batch that is committed as one blob with its extents, or as inline data.
type unit struct {
	runs   []dirty.Run // contiguous, or parts of one piece
	n      int         // bytes in runs
	piece  *piece
	placed placement.Placed
	inline bool
	err    error
}

// commit makes a batch visible, and returns the index of the last command.
func (m *mount) commit(b *batch) (index uint64, err error) {
	a, ok := m.View.Inode(b.ino)
	if !ok {
		m.finishPieces(b.pieces)
		return 0, cluster.ESTALE
	}
	b.class = a.Class
	unused := make(map[*piece]struct{}, len(b.pieces))
	for _, p := range b.pieces {
		unused[p] = struct{}{}
	}
	defer func() {
		for p := range unused {
			m.finishPieces([]*piece{p})
		}
	}()
	runs := b.data.Runs()
	for range retries {
		units := m.store(b, runs)
		runs = nil
		for len(units) > 0 {
			n := m.replacesFew(b.ino, units[:bounded(units)])
			var again []dirty.Run
			index, again, err = m.commitUnits(b, units[:n], unused)
			runs = append(runs, again...)
			if err != nil {
				for i := range units[n:] {
					units[n+i].abandon(b.session)
				}
				return index, err
			}
			units = units[n:]
		}
		if len(runs) == 0 {
			return index, nil
		}
	}
	return index, fmt.Errorf("vfs: committing unstable data: replica sets changed on every retry: %w", cluster.ERETRY)
}

// store puts runs into blobs and returns their units in file order. It begins with the runs
// that were not streamed, so that their puts overlap with those of the pieces.
func (m *mount) store(b *batch, runs []dirty.Run) (units []unit) {
	defer b.trace.Enter(b.trace.Enter(optrace.Stores))
	for _, streamed := range []bool{false, true} {
		part := slices.DeleteFunc(slices.Clone(runs), func(r dirty.Run) bool { return (r.Piece != nil) != streamed })
		planned := plan(part, b.session, b.class.Unit.OrDefault())
		m.putUnits(b, planned)
		units = append(units, planned...)
	}
	slices.SortFunc(units, func(a, b unit) int { return cmp.Compare(a.runs[0].Off, b.runs[0].Off) })
	return units
}

// plan divides runs into units that do not cross a stripe boundary. A piece that was already
// stored becomes one unit.
func plan(runs []dirty.Run, s *writer.Session, stripe cluster.StripeUnit) []unit {
	var units []unit
	byPiece := make(map[*piece]int)
	for _, r := range runs {
		if p, _ := r.Piece.(*piece); p != nil {
			<-p.done
			if p.err == nil && p.session == s {
				i, ok := byPiece[p]
				if !ok {
					i = len(units)
					byPiece[p] = i
					units = append(units, unit{piece: p, placed: p.placed})
				}
				units[i].add(r)
				continue
			}
			r.Piece, r.Skip = nil, 0
		}
		for len(r.Bytes) > 0 {
			var u *unit
			if n := len(units); n > 0 && units[n-1].piece == nil && units[n-1].end() == r.Off && units[n-1].room(stripe) > 0 {
				u = &units[n-1]
			} else {
				units = append(units, unit{})
				u = &units[len(units)-1]
			}
			k := stripe.Cut(r.Off, min(len(r.Bytes), cluster.MaxBlob-u.n))
			u.add(dirty.Run{Off: r.Off, Bytes: r.Bytes[:k]})
			r.Off, r.Bytes = r.Off+uint64(k), r.Bytes[k:]
		}
	}
	for i := range units {
		units[i].inline = units[i].piece == nil && units[i].n <= cluster.MaxInline
	}
	return units
}

func (u *unit) add(r dirty.Run) {
	u.runs = append(u.runs, r)
	u.n += len(r.Bytes)
}

// room returns how many more bytes fit in the unit's blob.
func (u *unit) room(stripe cluster.StripeUnit) int {
	return stripe.Cut(u.runs[0].Off, cluster.MaxBlob) - u.n
}

func (u *unit) end() uint64 { return u.runs[len(u.runs)-1].End() }

// abandon finishes the id of u's blob, which will not be committed.
func (u *unit) abandon(s *writer.Session) {
	if !u.inline && u.piece == nil && u.err == nil {
		s.Finish(u.placed.Blob)
	}
}

// putUnits stores, in parallel, the blobs of the units that have none yet.
func (m *mount) putUnits(b *batch, units []unit) {
	const parallel = 8
	var g errgroup.Group
	g.SetLimit(parallel)
	for i := range units {
		u := &units[i]
		if u.inline || u.piece != nil {
			continue
		}
		data := make([][]byte, len(u.runs))
		for j := range u.runs {
			data[j] = u.runs[j].Bytes
		}
		g.Go(func() error {
			// The data was already acknowledged, so it may exceed the watermark.
			o := upkeepOptions(b.class, b.ino, u.runs[0].Off, u.n)
			u.placed, u.err = m.put(m.base, b.session, b.class, o, data, func() {})
			return nil
		})
	}
	_ = g.Wait()
}

// bounded returns how many of units fit into one command; at least one.
func bounded(units []unit) int {
	const limit = 256 << 10
	size := 0
	for i := range units {
		if units[i].inline {
			size += units[i].n
		}
		if size += 64 + 32*len(units[i].runs); size > limit && i > 0 {
			return i
		}
	}
	return len(units)
}

// replacesFew returns how many of units one command can commit without replacing more than
// volume.MaxPunch extents and reservations. It returns at least one, because a blob is
// committed as a whole.
func (m *mount) replacesFew(ino Ino, units []unit) int {
	if len(units) == 1 {
		return 1
	}
	a, _ := m.View.Inode(ino)
	if a.Used <= volume.MaxPunch {
		return len(units)
	}
	records := 0
	for i := range units {
		for _, r := range units[i].runs {
			if r.Off < a.Size && records <= volume.MaxPunch {
				records += m.countRecords(ino, r.Off, r.End())
			}
		}
		if records > volume.MaxPunch {
			return max(i, 1)
		}
	}
	return len(units)
}

// commitUnits commits units in one command. again lists the runs that must be stored again
// because a replica set has changed.
func (m *mount) commitUnits(b *batch, units []unit, unused map[*piece]struct{}) (index uint64, again []dirty.Run, err error) {
	c := volume.CommitExtents{Ino: b.ino, Mtime: b.mtime, KillPriv: b.kill.priv(), KillSetGID: b.kill.setGID()}
	var ids []cluster.BlobID
	for i := range units {
		u := &units[i]
		if u.err != nil {
			err = u.err
			continue
		}
		if u.inline {
			c.Extents = append(c.Extents, volume.NewExtent{Off: u.runs[0].Off, Len: uint32(u.n), Bytes: join(u)})
			continue
		}
		ids = append(ids, u.placed.Blob)
		b.trace.AddBlobs(u.placed.Blob, u.placed.Abandoned)
		c.Blobs = append(c.Blobs, newBlob(&u.placed))
		if u.piece == nil {
			c.Extents = append(c.Extents, volume.NewExtent{Off: u.runs[0].Off, Len: uint32(u.n), Blob: u.placed.Blob})
			continue
		}
		delete(unused, u.piece)
		for j := range u.runs {
			r := &u.runs[j]
			c.Extents = append(c.Extents, volume.NewExtent{
				Off: r.Off, Len: uint32(len(r.Bytes)), Blob: u.placed.Blob, BlobOff: r.Skip,
			})
		}
	}
	if err != nil {
		b.session.Finish(ids...)
		if errors.Is(err, cluster.EFENCED) {
			m.fenced(b.session)
		}
		return 0, nil, err
	}
	index, _, err = b.session.Propose(m.base, c)
	if errors.Is(err, cluster.EAGAIN) {
		return 0, nil, err // stopping: the blobs may still be committed
	}
	b.session.Finish(ids...)
	switch {
	case errors.Is(err, cluster.EFENCED):
		m.fenced(b.session)
	case errors.Is(err, cluster.ERETRY):
		for i := range units {
			for _, r := range units[i].runs {
				again = append(again, dirty.Run{Off: r.Off, Bytes: r.Bytes})
			}
		}
		return index, again, nil
	case err == nil:
		m.executed(index)
	}
	return index, nil, err
}

// join concatenates the bytes of a unit.
func join(u *unit) []byte {
	if len(u.runs) == 1 {
		return u.runs[0].Bytes
	}
	p := make([]byte, 0, u.n)
	for i := range u.runs {
		p = append(p, u.runs[i].Bytes...)
	}
	return p
}

// flushOld commits dirty data that is older than Config.HoldFor, or all of it if the buffer is
// nearly full.
func (m *mount) flushOld() {
	full := !m.sys.dirtyBytes.TryAcquire(m.sys.cfg.HeldTotal / 4)
	if !full {
		m.sys.dirtyBytes.Release(m.sys.cfg.HeldTotal / 4)
	}
	now := m.sys.cfg.Now()
	const parallel = 8
	var g errgroup.Group
	g.SetLimit(parallel)
	for _, h := range m.dirty.all() {
		h.mu.Lock()
		old := h.lost || !h.active.Empty() && (full || now-h.since >= cluster.Time(m.sys.cfg.HoldFor))
		h.mu.Unlock()
		if !old {
			m.dirty.put(h)
			continue
		}
		g.Go(func() error {
			defer m.dirty.put(h)
			if err := m.flushFile(NewRequest(m.base, Cred{}), h, true); err != nil {
				m.sys.cfg.Logger.Debug("failed to commit unstable data", "volume", m.Name, "inode", h.ino, "err", err)
			}
			return nil
		})
	}
	_ = g.Wait()
}

// flushAll commits all of the volume's dirty data.
func (m *mount) flushAll(ctx context.Context) error {
	var first error
	for _, h := range m.dirty.all() {
		if err := exceptQuota(m.flushFile(NewRequest(ctx, Cred{}), h, false)); err != nil && first == nil && !errors.Is(err, cluster.ESTALE) {
			first = err
		}
		m.dirty.put(h)
	}
	return first
}

// flushSoon makes the background flusher commit a file at once.
func (m *mount) flushSoon(ino Ino) {
	h := m.dirty.get(ino, false)
	if h == nil {
		return
	}
	h.mu.Lock()
	h.since = 0
	h.mu.Unlock()
	m.dirty.put(h)
	m.flusher.Notify()
}
