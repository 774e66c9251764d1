package vfs

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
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
)

var zeros [64 << 10]byte

// A reading owns the memory that the result of one Read refers to.
type reading struct {
	segs  []segment
	parts []blobcache.Part
	bufs  [][]byte
	holes []Hole
	// release is Data.Release, made once for each reading.
	release func()

	trace   *optrace.Trace // valid during Read
	awaited []awaitedPart
	waited  bool // for a gap, which a Read does only once
	cold    bool // the latest fetch has waited for a load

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
	rd.trace, rd.waited = nil, false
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
	clear(rd.bufs)
	rd.holes = rd.holes[:0]
	rd.parts, rd.segs, rd.bufs = rd.parts[:0], rd.segs[:0], rd.bufs[:0]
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

// A fileReader maps a range of a file to its extents, and has their bytes loaded.
type fileReader struct {
	*env
	replica      *replica
	mirror       *mirrorGate
	inodes       *inodeReader
	loader       *blobLoader
	prefetcher   *prefetcher
	touches      *touchSet
	gaps         *gapWaiter
	recentWrites *recentWrites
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
	if f.Control() {
		return m.inodes.controlOf(f).read(r, f, off, n)
	}
	rd := newReading()
	rd.trace = r.trace
	for try := 0; ; try++ {
		d, err := m.reader.read(r, rd, f, off, n)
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
		if err := m.replica.strict(r); err != nil {
			rd.free()
			return Data{}, err
		}
	}
}

// read is one attempt of Read.
func (fr *fileReader) read(r *Request, rd *reading, f File, off uint64, n int) (Data, error) {
	if !f.Live() {
		return fr.readSnapshot(r, rd, f, off, n)
	}
	end := off + uint64(n)
	a, err := fr.inodes.forRead(r, f)
	if err == nil {
		err = isRegular(&a)
	}
	if err != nil {
		return Data{}, err
	}
	if a, err = fr.mapOf(rd, f, a, off, end); err != nil {
		return Data{}, err
	}
	if off >= a.Size {
		fr.touches.add(&a)
		rd.free()
		return Data{EOF: true}, nil
	}
	end = min(end, a.Size)
	if err := fr.fetch(r, rd, f, &a, off, end); err != nil {
		return Data{}, err
	}
	if !rd.waited && fr.awaitGaps(r, &a, rd.holes) {
		rd.waited = true
		rd.reset()
		r.forget(fr.ID)
		return fr.read(r, rd, f, off, n)
	}
	fr.touches.add(&a)
	return Data{Bufs: rd.bufs, N: int(end - off), EOF: end == a.Size, Holes: rd.holes, Release: rd.release}, nil
}

// fetch loads the bytes of rd.segs, which cover [off, end), and reads ahead.
func (fr *fileReader) fetch(r *Request, rd *reading, f File, a *Attr, off, end uint64) error {
	b := fr.prefetcher.note(r, f, a, rd.segs, off, end, a.Size)
	err := fr.loader.fetch(r, rd, rd.segs, off, end, b)
	if err == nil && rd.cold {
		fr.prefetcher.noteWait(r, f, a, rd.segs, off, end, a.Size)
	}
	return err
}

// mapOf fills rd.segs with the stored extents of [off, end), and returns the attributes from the
// same state. a holds recently read attributes. It returns ENOBLOB if an extent names a blob
// that is gone.
func (fr *fileReader) mapOf(rd *reading, f File, a Attr, off, end uint64) (Attr, error) {
	// If the change attribute is still the same afterwards, the extents are consistent.
	for range settles {
		if fr.mirror.switching(&a) {
			return Attr{}, cluster.EAGAIN
		}
		rd.segs = stored(rd.inline[:], fr.View, rd.segs[:0], f.Ino, off, min(end, a.Size))
		located := fr.loader.acquireCached(rd) || locate(fr.View, rd.segs)
		now, ok := fr.replica.peek(f)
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
	if _, mirror := fr.View.Mirror(); mirror {
		return Attr{}, cluster.EAGAIN
	}
	snap := fr.Machine.Snapshot()
	if snap == nil {
		return Attr{}, cluster.EAGAIN
	}
	view := volume.View{Reader: snap}
	a, ok := view.Inode(f.Ino)
	located := false
	if ok {
		rd.segs = stored(nil, view, rd.segs[:0], f.Ino, off, min(end, a.Size))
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

// readSnapshot is read for a file that is not live.
func (fr *fileReader) readSnapshot(r *Request, rd *reading, f File, off uint64, n int) (Data, error) {
	a, err := fr.inodes.regular(r, f)
	if err != nil {
		return Data{}, err
	}
	if off >= a.Size {
		rd.free()
		return Data{EOF: true}, nil
	}
	view, err := fr.replica.viewOf(f)
	if err != nil {
		return Data{}, err
	}
	end := min(off+uint64(n), a.Size)
	rd.segs = stored(rd.inline[:], view, rd.segs[:0], f.Ino, off, end)
	if !fr.loader.acquireCached(rd) && !locate(fr.View, rd.segs) {
		err = cluster.ENOBLOB
	}
	if err := fr.replica.confirm(f, err); err != nil { // swept extents would read as holes
		return Data{}, err
	}
	if err := fr.fetch(r, rd, f, &a, off, end); err != nil {
		return Data{}, err
	}
	return Data{Bufs: rd.bufs, N: int(end - off), EOF: end == a.Size, Holes: rd.holes, Release: rd.release}, nil
}
