package vfs

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// An ObjectReader reads the blobs that are in object storage.
type ObjectReader interface {
	// ReadObject fills dst from offset off of a blob. It fails with EAGAIN if the remote is
	// unavailable, ENOBLOB if the blob may have moved, and EIO if the object is unusable.
	ReadObject(ctx context.Context, o *volume.Object, off uint32, dst []byte) error
}

// An ImportVerifier is an ObjectReader that verifies large imported objects as they are read.
type ImportVerifier interface {
	ObjectReader
	// ObserveRead receives the bytes that were read from offset off of a blob without checksums.
	// It must not keep data. Its error, which is EIO if the object is corrupt, fails the read.
	ObserveRead(ctx context.Context, v cluster.VolumeID, blob cluster.BlobID, o *volume.Object, off uint32, data []byte) error
}

// maxRemoteWindow is the most that is read ahead of a reader of remote blobs, in bytes.
const maxRemoteWindow = 64 << 20

func (s *System) gate(id cluster.RemoteID) *remoteGate {
	g, _ := s.gates.LoadOrStore(id, new(remoteGate))
	return g.(*remoteGate)
}

// objectLoader returns the function that loads parts of a remote blob.
func (m *mount) objectLoader(s *segment) blobcache.Load {
	blob, o := s.blob, s.object
	return func(ctx context.Context, dst []byte, off uint32) error {
		if m.sys.cfg.Objects == nil {
			return cluster.EIO
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(m.base, cancel)()
		err := m.sys.gate(o.Remote).observe(func() error { return m.readObject(ctx, o, off, dst) })
		if v, ok := m.sys.cfg.Objects.(ImportVerifier); ok && err == nil && o.Imported() && len(o.Sums) == 0 && !wholeObject(o) {
			return v.ObserveRead(ctx, m.ID, blob, o, off, dst)
		}
		return err
	}
}

// acquireRemote appends the parts of a remote segment to dst. Their loads outlive the read.
func (m *mount) acquireRemote(dst []blobcache.Part, s *segment, b breadth) []blobcache.Part {
	if wholeObject(s.object) && (s.n < s.blobLen || s.n > blobcache.Frame) {
		m.prefetchRemote(s)
		b = wide
	}
	load := m.sys.gate(s.object.Remote).limit(m.objectLoader(s))
	return m.sys.cache.Acquire(dst, blobcache.Key{Group: m.ID, Blob: s.blob}, s.blobLen, s.blobOff, s.n, m.widen(s, b), load, m.sys.tasks.Go)
}

// await returns the bytes of a part of s.
func (m *mount) await(ctx context.Context, s *segment, p *blobcache.Part) ([]byte, error) {
	if !p.Ready() {
		if remote := m.remoteOf(s); remote != 0 {
			return m.sys.gate(remote).wait(ctx, p)
		}
	}
	return p.Wait(ctx)
}

// remoteOf returns the remote of a segment's blob, or 0. The segment need not be located.
func (m *mount) remoteOf(s *segment) cluster.RemoteID {
	switch {
	case s.object != nil:
		return s.object.Remote
	case s.blob == 0 || s.members != nil:
		return 0
	}
	b, _ := m.View.Blob(s.blob)
	return b.Remote
}

// hasImported reports whether a range of a file has data that only an imported object holds.
func (m *mount) hasImported(f File, off, n uint64) (found bool) {
	extents := m.View.Extents
	if off > cluster.MaxFileSize || !slices.ContainsFunc(m.View.RemoteUsage(), func(u volume.RemoteUsage) bool { return u.Imported > 0 }) {
		return false
	}
	if !f.Live() {
		at, err := m.View.At(f.Snapshot)
		if err != nil {
			return false // the snapshot is gone
		}
		extents = at.Extents
	}
	extents(f.Ino, off, off+min(n, cluster.MaxFileSize-off), func(e *volume.Extent) bool {
		if volume.WasImported(e.Blob) {
			b, _ := m.View.Blob(e.Blob)
			found = b.Kind == volume.Imported
		}
		return !found
	})
	return found
}

// windowFor returns the read-ahead window for a read of segs. A remote's latency needs a larger one.
func (m *mount) windowFor(a *Attr, segs []segment) window {
	w := m.sys.cfg.window(a.Class.ReadAhead)
	if w.bytes == 0 || len(segs) == 0 {
		return w
	}
	// Cached reads of ordinary files must not pay for a lookup.
	s := &segs[0]
	w.remote = (s.object != nil || a.Class.Remote != 0 || volume.WasImported(s.blob)) && m.remoteOf(s) != 0
	if w.remote && !w.fixed {
		w.bytes = max(w.bytes, uint64(min(max(0, m.sys.cfg.CacheBytes/16), maxRemoteWindow)))
	}
	return w
}

// prefetchRemote loads a remote segment in the background, with one request for all its
// frames, if the remote has capacity for that.
func (m *mount) prefetchRemote(s *segment) {
	if wholeObject(s.object) {
		s = &segment{n: s.blobLen, blob: s.blob, blobLen: s.blobLen, object: s.object}
	}
	g, cost := m.sys.gate(s.object.Remote), int64(max(s.n, blobcache.Frame))
	if g.failing() || !g.ahead.take(cost, remoteAheadBytes) {
		return
	}
	key, load := blobcache.Key{Group: m.ID, Blob: s.blob}, m.objectLoader(s)
	start, end := s.blobOff/blobcache.Block*blobcache.Block, min(s.blobLen, (s.blobOff+s.n+blobcache.Block-1)/blobcache.Block*blobcache.Block)
	var fills []func()
	span := spanLoader{load: load, end: end}
	m.sys.cache.Prefetch(key, s.blobLen, start, end-start, false, span.fill, func(fill func()) { fills = append(fills, fill) })
	m.sys.tasks.Go(func() {
		defer g.ahead.give(cost)
		for _, fill := range fills {
			fill()
		}
		span.buf.Release()
	})
}

// A spanLoader serves ascending loads of a blob, one at a time, with a single request:
// the first one that no cache can satisfy also fetches the rest, up to end.
type spanLoader struct {
	load       blobcache.Load
	start, end uint32
	buf        *bufpool.Buffer
	err        error
}

func (l *spanLoader) fill(ctx context.Context, dst []byte, off uint32) error {
	if l.buf == nil {
		if off+uint32(len(dst)) == l.end {
			return l.load(ctx, dst, off)
		}
		l.start, l.buf = off, bufpool.Get(int(l.end-off))
		l.err = l.load(ctx, l.buf.B, off)
	}
	copy(dst, l.buf.B[off-l.start:][:len(dst)])
	return l.err
}
