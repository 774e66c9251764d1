package vfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const (
	// MaxRead is the most that one Read returns, in bytes.
	MaxRead = 4 << 20
	// settles is how often the extents of a changing file are read before the more expensive
	// snapshot is used.
	settles = 2
	// remaps is how often the extents are read again, at a new read index, because a blob is
	// gone.
	remaps = 3
	// loadTimeout bounds the loading of a part of a blob.
	loadTimeout = time.Minute
)

var zeros [64 << 10]byte

// A reading owns the memory that the result of one Read refers to.
type reading struct {
	segs  []segment
	over  []segment
	parts []blobcache.Part
	bufs  [][]byte
	holes []Hole
	// release is Data.Release, made once for each reading.
	release func()

	trace   *optrace.Trace // valid during Read
	awaited []awaitedPart

	loads  sync.WaitGroup
	last   func()                   // the latest load, which has not started
	inline [volume.InlineLimit]byte // for the bytes of inline extents
}

var readings sync.Pool

func newReading() *reading {
	if rd, ok := readings.Get().(*reading); ok {
		return rd
	}
	rd := new(reading)
	rd.release = rd.free
	return rd
}

// free releases the reading's cache references and returns it to the pool.
func (rd *reading) free() {
	rd.reset()
	rd.trace = nil
	readings.Put(rd)
}

// start schedules a load. The last one is left for the reader's own goroutine.
func (rd *reading) start(load func()) {
	if rd.last != nil {
		rd.loads.Go(rd.last)
	}
	rd.last = load
}

func (rd *reading) reset() {
	for i := range rd.parts {
		rd.parts[i].Ref().Release()
	}
	clear(rd.parts)
	clear(rd.segs)
	clear(rd.over)
	clear(rd.bufs)
	rd.holes = rd.holes[:0]
	rd.parts, rd.segs, rd.over, rd.bufs = rd.parts[:0], rd.segs[:0], rd.over[:0], rd.bufs[:0]
}

// Read implements FS. It returns at most MaxRead bytes.
func (s *System) Read(r *Request, f File, off uint64, n int) (Data, error) {
	if f == Root || n < 0 || off > cluster.MaxFileSize {
		_, _, err := s.regularMount(r, f) // its errors take precedence
		return Data{}, cmp.Or[error](err, cluster.EINVAL)
	}
	m, err := s.mount(f)
	if err != nil {
		return Data{}, err
	}
	n = min(n, MaxRead)
	rd := newReading()
	rd.trace = r.trace
	for try := 0; ; try++ {
		d, err := m.read(r, rd, f, off, n)
		if err == nil {
			return d, nil
		}
		rd.reset()
		if !errors.Is(err, cluster.ENOBLOB) {
			rd.free()
			return Data{}, err
		}
		// No member has the blob, so the extents were stale: the file was overwritten and the
		// blob deleted.
		if try == remaps {
			rd.free()
			s.cfg.Logger.Error("failed to read file: data is missing or corrupt; run hawser check --data", "volume", m.Name, "inode", f.Ino, "offset", off, "err", err)
			return Data{}, fmt.Errorf("vfs: reading inode %d: %v: %w", f.Ino, err, cluster.EIO)
		}
		r.on(m.ID).strict = false
		if err := m.strict(r); err != nil {
			rd.free()
			return Data{}, err
		}
	}
}

// read is one attempt of Read.
func (m *mount) read(r *Request, rd *reading, f File, off uint64, n int) (Data, error) {
	if !f.Live() {
		return m.readSnapshot(r, rd, f, off, n)
	}
	end := off + uint64(n)
	// Read the dirty data first. It leaves the buffer only after it is in the stored state.
	dirtyEnd := uint64(0)
	if h := m.dirty.get(f.Ino, false); h != nil {
		rd.over, dirtyEnd = h.snapshot(rd.over, off, end)
		m.dirty.put(h)
	}
	a, err := m.inodeForRead(r, f)
	if err == nil {
		err = isRegular(&a)
	}
	if err != nil {
		return Data{}, err
	}
	if a, err = m.mapOf(rd, f, a, off, end); err != nil {
		return Data{}, err
	}
	size := max(a.Size, dirtyEnd)
	if off >= size {
		m.touch(&a)
		rd.free()
		return Data{EOF: true}, nil
	}
	end = min(end, size)
	segs := compose(rd.segs, rd.over)
	b := exact
	if !r.striped {
		b = m.noteRead(f, m.windowFor(&a, segs), off, end, size)
	}
	if err := m.fetch(r.ctx, rd, segs, off, end, b); err != nil {
		return Data{}, err
	}
	m.touch(&a)
	return Data{Bufs: rd.bufs, N: int(end - off), EOF: end == size, Holes: rd.holes, Release: rd.release}, nil
}

// mapOf fills rd.segs with the stored extents of [off, end), and returns the attributes from the
// same state. a holds recently read attributes. It returns ENOBLOB if an extent names a blob
// that is gone.
func (m *mount) mapOf(rd *reading, f File, a Attr, off, end uint64) (Attr, error) {
	// If the change attribute is still the same afterwards, the extents are consistent.
	for range settles {
		if m.switching(&a) {
			return Attr{}, cluster.EAGAIN
		}
		rd.segs = storedIn(rd.inline[:], m.View, rd.segs[:0], f.Ino, off, min(end, a.Size))
		located := m.acquireCached(rd) || locate(m.View, rd.segs)
		now, ok := m.peek(f)
		if !ok {
			return Attr{}, cluster.ESTALE
		}
		if now.Change == a.Change {
			if !located {
				return Attr{}, cluster.ENOBLOB
			}
			return now, nil
		}
		a = now
	}
	// The file keeps changing, so read from a snapshot of the state.
	if _, mirror := m.View.Mirror(); mirror || m.Snapshot == nil {
		return Attr{}, cluster.EAGAIN
	}
	snap := m.Snapshot()
	if snap == nil {
		return Attr{}, cluster.EAGAIN
	}
	view := volume.View{Reader: snap}
	a, ok := view.Inode(f.Ino)
	located := false
	if ok {
		rd.segs = stored(view, rd.segs[:0], f.Ino, off, min(end, a.Size))
		located = locate(view, rd.segs)
	}
	switch err := snap.Close(); {
	case err != nil:
		return Attr{}, again("reading a snapshot", err)
	case !ok:
		return Attr{}, cluster.ESTALE
	case !located:
		return Attr{}, cluster.ENOBLOB
	}
	return a, nil
}

// acquireCached reports whether the read is of one extent that the cache has, and if so
// acquires its parts. Its blob then need not be located.
func (m *mount) acquireCached(rd *reading) bool {
	if len(rd.segs) != 1 || len(rd.over) > 0 || rd.segs[0].blob == 0 {
		return false
	}
	s, first := &rd.segs[0], len(rd.parts)
	parts, ok := m.sys.cache.Lookup(rd.parts, blobcache.Key{Group: m.ID, Blob: s.blob}, s.blobOff, s.n)
	if ok {
		rd.parts, s.parts = parts, parts[first:]
	}
	return ok
}

// fetch fills rd.bufs with the bytes of [off, end), which segs describe.
func (m *mount) fetch(ctx context.Context, rd *reading, segs []segment, off, end uint64, b breadth) error {
	// Load all missing parts in parallel, the last one in this goroutine.
	defer rd.loads.Wait()
	for i := range segs {
		if s := &segs[i]; s.blob != 0 && s.parts == nil {
			first := len(rd.parts)
			if s.object != nil {
				rd.parts = m.acquireRemote(rd.parts, s, b)
			} else {
				rd.parts = m.sys.cache.Acquire(rd.parts, blobcache.Key{Group: m.ID, Blob: s.blob}, s.blobLen, s.blobOff, s.n,
					m.widen(s, b), m.loader(s), rd.start)
			}
			s.parts = rd.parts[first:]
		}
	}
	if rd.traceLoads(segs) {
		defer rd.endLoads(segs)
	}
	if load := rd.last; load != nil {
		rd.last = nil
		load()
	}
	at := off
	for i := range segs {
		s := &segs[i]
		rd.zero(at, s.off-at)
		at = s.end()
		if s.blob == 0 {
			rd.bufs = append(rd.bufs, s.bytes)
			continue
		}
		got := 0
		for j := range s.parts {
			b, err := m.await(ctx, s, &s.parts[j])
			if err != nil {
				return m.readError(s, err)
			}
			got += len(b)
			rd.bufs = append(rd.bufs, b)
		}
		if got != int(s.n) {
			return m.readError(s, cluster.EIO)
		}
	}
	rd.zero(at, end-at)
	return nil
}

// zero appends n zeros, for a hole at off.
func (rd *reading) zero(off, n uint64) {
	if n > 0 {
		rd.holes = append(rd.holes, Hole{off, n})
	}
	for n > 0 {
		k := min(n, uint64(len(zeros)))
		rd.bufs = append(rd.bufs, zeros[:k:k])
		n -= k
	}
}

func (m *mount) readError(s *segment, err error) error {
	if e, ok := errors.AsType[cluster.Errno](err); ok && (e == cluster.ENOBLOB || e == cluster.EIO) {
		return fmt.Errorf("vfs: blob %v of volume %s: %w", s.blob, m.Name, e)
	}
	return again("reading data", err)
}

// loader returns the function that loads parts of s's blob.
func (m *mount) loader(s *segment) blobcache.Load {
	if s.object != nil {
		return m.objectLoader(s)
	}
	c := placement.Coded{Blob: s.stored, Len: s.blobLen, Code: s.code, Members: s.members}
	return func(ctx context.Context, dst []byte, off uint32) error {
		// A Placement has its own timeouts, and a local read is cheaper without a timer.
		if _, ok := m.sys.cfg.Blobs.(*placement.Placement); !ok {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, loadTimeout)
			defer cancel()
		}
		return placement.Fill(ctx, m.sys.cfg.Blobs, m.ID, c, off, dst)
	}
}
