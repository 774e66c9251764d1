package vfs

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/writer"
)

// retries is how often a blob is put again because its replica set changed
// between the put and the commit.
const retries = 6

// regularMount returns the volume and attributes of the regular file f.
func (s *System) regularMount(r *Request, f File) (*mount, Attr, error) {
	if f == Root {
		return nil, Attr{}, cluster.EISDIR
	}
	m, err := s.mount(f)
	if err != nil {
		return nil, Attr{}, err
	}
	a, err := m.inodes.regular(r, f)
	return m, a, err
}

// Write implements FS.
func (s *System) Write(r *Request, f File, off uint64, p []byte, how Stability) (Stability, Verifier, error) {
	if f == Root {
		return 0, 0, cluster.EISDIR
	}
	c, err := s.begin(r, f)
	if err != nil {
		return 0, 0, err
	}
	if r.repeatable && c.m.replica.noQuorum.Load() {
		return 0, 0, ErrNoQuorum
	}
	r.repeatable = false // a write that has begun is never abandoned
	if _, done, err := c.executed(volume.KindCommitExtents); done {
		return c.written(f, err)
	}
	m, a, err := s.regularMount(r, f)
	if err != nil {
		return 0, 0, err
	}
	if off > cluster.MaxFileSize || uint64(len(p)) > cluster.MaxFileSize-off {
		return 0, 0, cluster.EFBIG
	}
	admitted, err := m.admission.quota(r, &a, off, uint64(len(p)))
	if err != nil {
		return 0, 0, err
	}
	defer admitted.release()
	if c.reserved, err = m.admission.capacity(r, &a, off, uint64(len(p))); err != nil {
		return 0, 0, err
	}
	session, err := m.proposer.leasedSession(r)
	if err != nil {
		return 0, 0, err
	}
	// Take the verifier before the write, so that any later loss changes it.
	v := m.buffer.verifier(session, f.Ino)
	relaxed := a.Class.Consistency == cluster.Relaxed && !admitted.direct
	switch {
	case len(p) == 0:
		if relaxed {
			return how, v, nil
		}
	case relaxed && r.striped && how != Unstable:
		// Flushes of a file run one at a time, so parallel writes bypass the buffer.
		if err := c.writeAround(session, &a, off, p); err != nil {
			return 0, 0, err
		}
	case relaxed:
		if m.buffer.losses.contended(&a) {
			how = FileSync // its client might otherwise have to resend it without end
		}
		err := c.writeBuffered(session, &a, off, p, how)
		if errors.Is(err, errBypassBuffer) {
			how = FileSync
			err = c.writeAround(session, &a, off, p)
		}
		if err != nil {
			return 0, 0, err
		}
		if how == Unstable {
			return Unstable, v, nil
		}
	default:
		if err := c.writeThrough(session, &a, off, p); err != nil {
			return 0, 0, err
		}
	}
	return FileSync, v, nil
}

// writeBuffered adds p to the file's dirty data, and commits that unless the write is Unstable. A stable write
// that is overtaken may follow the other node's change, because its request is still running. It first tries the
// buffer again, where parallel writes share a commit.
func (c *call) writeBuffered(s *writer.Session, a *Attr, off uint64, p []byte, how Stability) error {
	const attempts = 3
	for range attempts {
		if err := c.tryBuffered(s, a, off, p, how); !errors.Is(err, errOvertaken) {
			return err
		}
		c.r.transition = transition{}
	}
	return c.writeAround(s, a, off, p)
}

// tryBuffered is one attempt of writeBuffered. Only a stable write fails with errOvertaken.
func (c *call) tryBuffered(s *writer.Session, a *Attr, off uint64, p []byte, how Stability) error {
	m, r := c.m, c.r
	failures, v := m.buffer.losses.Load(), m.buffer.verifier(s, a.Ino)
	r.forget(m.ID)
	receipt, err := m.buffer.write(r, s, a, off, p, how)
	if err != nil {
		return err
	}
	r.transition.after = m.inodes.present(r.transition.after)
	if how == Unstable {
		return nil
	}
	if m.cfg.Level() < volume.FeatureKeptStamps.Level {
		r.transition = transition{} // the flush changes the attributes again, which would look like another client's write
	}
	// Commit all earlier dirty data too, so that nothing older can be committed on top of p.
	if err := m.buffer.sync(r, a.Ino); err != nil {
		return err
	}
	if m.buffer.losses.Load() != failures || s.Fenced() {
		return cluster.EAGAIN // another request's flush may have discarded p
	}
	if receipt.committed.Load() || m.buffer.verifier(s, a.Ino) == v {
		return nil
	}
	return errOvertaken
}

// writeAround is writeThrough for a relaxed file. Older dirty data goes first, or it would be committed on top of p.
func (c *call) writeAround(s *writer.Session, a *Attr, off uint64, p []byte) error {
	if err := c.m.buffer.flush(c.r, a.Ino); err != nil {
		return err
	}
	return c.writeThrough(s, a, off, p)
}

// Commit implements FS.
func (s *System) Commit(r *Request, f File) (Verifier, error) {
	if !f.Live() {
		return 0, s.admitReader(r, f, false)
	}
	// An open file whose creation is not applied here yet has no dirty data, so its
	// CLOSE need not wait for the local replica.
	m, err := s.mount(f)
	if err != nil || !m.opens.has(f.Ino) || m.View.Allocated(f.Ino) {
		m, _, err = s.regularMount(r, f)
	}
	if err != nil {
		return 0, err
	}
	r.forget(m.ID)
	if err := m.buffer.sync(r, f.Ino); err != nil {
		return 0, err
	}
	// Take the verifier after the flush, so that it reflects every loss so far.
	session, err := m.proposer.writer.Session(r.ctx)
	if err != nil {
		return 0, err
	}
	return m.buffer.verifier(session, f.Ino), nil
}

// written returns the reply to a replayed strict write.
func (c *call) written(f File, err error) (Stability, Verifier, error) {
	if err != nil {
		return 0, 0, err
	}
	session, err := c.m.proposer.writer.Session(c.r.ctx)
	if err != nil {
		return 0, 0, err
	}
	return FileSync, c.m.buffer.verifier(session, f.Ino), nil
}

// writeThrough stores p and commits it. If an earlier front-end has already committed the same
// call, the new blobs are abandoned.
func (c *call) writeThrough(s *writer.Session, a *Attr, off uint64, p []byte) error {
	m := c.m
	r := c.r
	kill := m.cfg.killFor(&r.cred, a)
	cmd := volume.CommitExtents{Ino: a.Ino, KillPriv: kill.priv(), KillSetGID: kill.setGID(), ReportBefore: m.cfg.atomicOptions(r).track}
	cmd.Layout = r.layout
	cmd.Listed = a.Class.Consistency == cluster.Relaxed && m.cfg.guardsCommits()
	cmd.MarkWindows = m.beginsWindowMarks()
	var last error
	for range retries {
		var ids []cluster.BlobID
		cmd.Blobs, cmd.Extents = cmd.Blobs[:0], cmd.Extents[:0]
		room := m.inlineRoom()
		for done, n := 0, 0; done < len(p); done += n {
			at := off + uint64(done)
			n = a.Class.Unit.OrDefault().Cut(at, len(p)-done)
			part := p[done : done+n]
			if room.take(at, n) {
				cmd.Extents = append(cmd.Extents, volume.NewExtent{Off: at, Len: uint32(n), Bytes: part})
				continue
			}
			o := writeOptions(a.Class, a.Ino, at, n)
			o.Upkeep, o.Urgent = c.reserved, true
			phase := r.trace.Enter(optrace.Stores)
			placed, err := m.committer.put(ioqueue.WithUser(r.ctx, r.user()), s, a.Class, o, [][]byte{part}, nil)
			r.trace.Enter(phase)
			r.trace.AddBlobs(placed.Blob, placed.Abandoned)
			if err != nil {
				s.Finish(ids...)
				return m.committer.putError(s, err)
			}
			ids = append(ids, placed.Blob)
			cmd.Blobs = append(cmd.Blobs, newBlob(&placed))
			cmd.Extents = append(cmd.Extents, volume.NewExtent{Off: at, Len: uint32(n), Blob: placed.Blob})
		}
		body, _, err := m.proposer.proposeFrom(s, r, &c.origin, cmd)
		if errors.Is(err, cluster.EAGAIN) && m.base.Err() != nil {
			return err // stopping: the blobs may still be committed
		}
		s.Finish(ids...)
		switch {
		case errors.Is(err, cluster.ERETRY):
			if len(p) > cluster.MaxInline && m.replica.fragmented(a.Ino, off, off+uint64(len(p))) {
				return c.writeInPieces(s, a, off, p)
			}
			last = err
			continue
		case errors.Is(err, cluster.EFENCED):
			return cluster.EAGAIN
		case err != nil:
			return err
		}
		res, err := volume.DecodeAttrResult(body)
		if err != nil {
			return err
		}
		c.remember(&res.Attr)
		c.recordTransition(&res)
		return nil
	}
	return fmt.Errorf("vfs: writing %d bytes of inode %d: %v: %w", len(p), a.Ino, last, cluster.EAGAIN)
}

// writeInPieces is writeThrough for a write that would replace too many extents for one command.
// Only the last piece stores its result, so a replay repeats an unfinished write from its start.
func (c *call) writeInPieces(s *writer.Session, a *Attr, off uint64, p []byte) error {
	earlier := call{m: c.m, r: c.r, reserved: c.reserved}
	for ; len(p) > cluster.MaxInline; off, p = off+cluster.MaxInline, p[cluster.MaxInline:] {
		if err := earlier.writeThrough(s, a, off, p[:cluster.MaxInline]); err != nil {
			return err
		}
	}
	return c.writeThrough(s, a, off, p)
}
