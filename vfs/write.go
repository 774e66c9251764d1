package vfs

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/writer"
)

// retries is how often a blob is put again because its replica set changed
// between the put and the commit.
const retries = 6

// regular returns the attributes of the regular file f. They may be stale, which is enough for
// callers that need only its type and class.
func (m *mount) regular(r *Request, f File) (Attr, error) {
	a, ok := m.peek(f)
	if !ok && f.Live() && m.opens.has(f.Ino) {
		// This front-end probably just created it: no read index is needed.
		if err := m.settleOwn(r); err != nil {
			return Attr{}, err
		}
		a, ok = m.peek(f)
	}
	if !ok {
		var err error
		if a, err = m.inode(r, f); err != nil {
			return Attr{}, err
		}
	}
	return a, isRegular(&a)
}

func isRegular(a *Attr) error {
	switch a.Type {
	case cluster.TypeRegular:
		return nil
	case cluster.TypeDirectory:
		return cluster.EISDIR
	case cluster.TypeSymlink:
		return cluster.ESYMLINK
	}
	return cluster.EINVAL
}

// regularMount returns the volume and attributes of the regular file f.
func (s *System) regularMount(r *Request, f File) (*mount, Attr, error) {
	if f == Root {
		return nil, Attr{}, cluster.EISDIR
	}
	m, err := s.mount(f)
	if err != nil {
		return nil, Attr{}, err
	}
	a, err := m.regular(r, f)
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
	if _, done, err := c.executed(volume.KindCommitExtents); done {
		return c.written(err)
	}
	m, a, err := s.regularMount(r, f)
	if err != nil {
		return 0, 0, err
	}
	if off > cluster.MaxFileSize || uint64(len(p)) > cluster.MaxFileSize-off {
		return 0, 0, cluster.EFBIG
	}
	admitted, err := m.admitQuota(r, &a, off, uint64(len(p)))
	if err != nil {
		return 0, 0, err
	}
	defer admitted.release(m)
	if c.reserved, err = m.admitCapacity(r, &a, off, uint64(len(p))); err != nil {
		return 0, 0, err
	}
	session, err := m.leasedSession(r)
	if err != nil {
		return 0, 0, err
	}
	// Take the verifier before the write, so that any later loss changes it.
	v := m.verifier(session)
	relaxed := a.Class.Consistency == cluster.Relaxed && !admitted.direct
	switch {
	case len(p) == 0:
		if relaxed {
			return how, v, nil
		}
	case relaxed && r.striped && how != Unstable:
		// Flushes of a file run one at a time, so parallel writes bypass the buffer.
		// Older dirty data goes first, or it would be committed on top of p.
		if err := m.flush(r, f.Ino); err != nil {
			return 0, 0, err
		}
		if err := m.writeThrough(&c, session, &a, off, p); err != nil {
			return 0, 0, err
		}
	case relaxed:
		r.forget(m.ID)
		if err := m.bufferWrite(r, session, &a, off, p); err != nil {
			return 0, 0, err
		}
		if how == Unstable {
			return Unstable, v, nil
		}
		// Commit all earlier dirty data too, so that nothing older can be committed on top of p.
		if err := m.sync(r, f.Ino); err != nil {
			return 0, 0, err
		}
		if m.verifier(session) != v || session.Fenced() {
			return 0, 0, cluster.EAGAIN // another request's flush may have discarded p
		}
	default:
		if err := m.writeThrough(&c, session, &a, off, p); err != nil {
			return 0, 0, err
		}
	}
	return FileSync, v, nil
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
	if err := m.sync(r, f.Ino); err != nil {
		return 0, err
	}
	// Take the verifier after the flush, so that it reflects every loss so far.
	session, err := m.writer.Session(r.ctx)
	if err != nil {
		return 0, err
	}
	return m.verifier(session), nil
}

// written returns the reply to a replayed strict write.
func (c *call) written(err error) (Stability, Verifier, error) {
	if err != nil {
		return 0, 0, err
	}
	session, err := c.m.writer.Session(c.r.ctx)
	if err != nil {
		return 0, 0, err
	}
	return FileSync, c.m.verifier(session), nil
}

// writeThrough stores p and commits it. If an earlier front-end has already committed the same
// call, the new blobs are abandoned.
func (m *mount) writeThrough(k *call, s *writer.Session, a *Attr, off uint64, p []byte) error {
	r := k.r
	kill := m.sys.killFor(&r.cred, a)
	c := volume.CommitExtents{Ino: a.Ino, KillPriv: kill.priv(), KillSetGID: kill.setGID(), ReportBefore: m.sys.atomicOptions(r).track}
	c.Layout = r.layout
	var last error
	for range retries {
		var ids []cluster.BlobID
		c.Blobs, c.Extents = c.Blobs[:0], c.Extents[:0]
		for done, n := 0, 0; done < len(p); done += n {
			at := off + uint64(done)
			n = a.Class.Unit.OrDefault().Cut(at, len(p)-done)
			part := p[done : done+n]
			if n <= cluster.MaxInline {
				c.Extents = append(c.Extents, volume.NewExtent{Off: at, Len: uint32(n), Bytes: part})
				continue
			}
			o := writeOptions(a.Class, a.Ino, at, n)
			o.Upkeep = k.reserved
			phase := r.trace.Enter(optrace.Stores)
			placed, err := m.put(r.ctx, s, a.Class, o, [][]byte{part}, nil)
			r.trace.Enter(phase)
			r.trace.AddBlobs(placed.Blob, placed.Abandoned)
			if err != nil {
				s.Finish(ids...)
				return m.putError(s, err)
			}
			ids = append(ids, placed.Blob)
			c.Blobs = append(c.Blobs, newBlob(&placed))
			c.Extents = append(c.Extents, volume.NewExtent{Off: at, Len: uint32(n), Blob: placed.Blob})
		}
		body, _, err := m.proposeFrom(s, r, &k.origin, c)
		if errors.Is(err, cluster.EAGAIN) && m.base.Err() != nil {
			return err // stopping: the blobs may still be committed
		}
		s.Finish(ids...)
		switch {
		case errors.Is(err, cluster.ERETRY):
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
		k.remember(&res.Attr)
		k.recordTransition(&res)
		return nil
	}
	return fmt.Errorf("vfs: writing %d bytes of inode %d: %v: %w", len(p), a.Ino, last, cluster.EAGAIN)
}

// putError returns the error of a write whose blob could not be put.
func (m *mount) putError(s *writer.Session, err error) error {
	if errors.Is(err, cluster.EFENCED) {
		m.fenced(s)
		return cluster.EAGAIN
	}
	return again("storing data", err)
}

func newBlob(p *placement.Placed) volume.NewBlob {
	return volume.NewBlob{ID: p.Blob, Set: p.Set, Epoch: p.Epoch, Len: p.Len, CRC: p.CRC}
}
