package vfs

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// smallFile is the size, in bytes, up to which adaptive read-ahead loads a file whole.
const smallFile = 256 << 10

// A window is the read-ahead setting of a file.
type window struct {
	bytes  uint64 // the most that is read ahead of a reader that does not wait; 0: nothing
	fixed  bool   // it applies in full from the start
	remote bool   // the data is in object storage
	shared uint64 // the most that is read ahead of a crowd of readers together
}

// window returns the window of files whose class says r, with a cache of cacheBytes.
func (c *Config) window(r cluster.ReadAhead, cacheBytes int64) window {
	shared := uint64(max(0, cacheBytes/2))
	switch {
	case c.ReadAhead < 0 || r == cluster.NoReadAhead:
		return window{}
	case r == cluster.AdaptiveReadAhead:
		return window{bytes: uint64(c.ReadAhead), shared: shared}
	}
	// More would be evicted before it is read.
	return window{bytes: min(r.Bytes(), uint64(max(0, cacheBytes/4))), fixed: true, shared: shared}
}

// small reports whether a file of size bytes is loaded whole.
func (w window) small(size uint64) bool { return size <= w.bytes && (w.fixed || size <= smallFile) }

// A breadth says how much a cache miss loads.
type breadth uint8

const (
	exact  breadth = iota // the missing blocks
	packed                // also the files packed after them, if their neighbours were read
	wide                  // to the end of the frame
	whole                 // as wide, but from hard disks to the end of the blob
)

// A prefetcher recognizes how a volume's files are being read, and loads what will be read next.
//
// Adaptive read-ahead grows to 8 MiB for a sequential reader, and loads whole blobs of up to 4 MiB from hard
// disks. If the reader still waits, the window grows up to fourfold, within a quarter of cache.data and half of
// each source's queue.
type prefetcher struct {
	*env
	replica *replica
	loader  *blobLoader
	cache   *blobcache.Cache

	streams  streamTable
	preloads preloadBudget

	siblings     *siblingState
	siblingTasks budget
}

const (
	// maxLargeWindow bounds largeWindow, in bytes.
	maxLargeWindow = 64 << 20
	// maxSpareMemory bounds what hasSpareMemory asks of one shard of the cache, in bytes.
	maxSpareMemory = 32 << 20
)

// largeWindow returns the window for remote blobs and for the files of a directory, in bytes.
func (pf *prefetcher) largeWindow() int64 { return min(max(0, pf.cache.Limit()/16), maxLargeWindow) }

// hasSpareMemory reports whether the cache can keep a segment until it is read, and still has room
// for the ordinary windows of streams.
func (pf *prefetcher) hasSpareMemory(s *segment) bool {
	spare := uint32(min(max(0, pf.cache.Limit()/8), maxSpareMemory))
	return pf.cache.CanProtect(pf.cacheKey(s.blob), s.blobOff, s.n+spare)
}

// windowFor returns the read-ahead window for a read of segs. A remote's latency needs a larger one.
func (pf *prefetcher) windowFor(a *Attr, segs []segment) window {
	w := pf.cfg.window(a.Class.ReadAhead, pf.cache.Limit())
	if w.bytes == 0 || len(segs) == 0 {
		return w
	}
	// Cached reads of ordinary files must not pay for a lookup.
	s := &segs[0]
	w.remote = (s.object != nil || a.Class.Remote != 0 || volume.WasImported(s.blob)) && pf.loader.remoteOf(s) != 0
	if w.remote && !w.fixed {
		w.bytes = max(w.bytes, uint64(pf.largeWindow()))
	}
	return w
}

// note records a request's read of [off, end) of a file with the attributes a, which segs describe.
// It returns how the read is to be loaded.
func (pf *prefetcher) note(r *Request, f File, a *Attr, segs []segment, off, end, size uint64) breadth {
	w := pf.windowFor(a, segs)
	if !r.striped {
		pf.noteSibling(r, f, off, end, size)
		return pf.noteRead(r.user(), f, w, off, end, size)
	}
	if w.remote && off < end {
		pf.noteStripedRead(r.user(), f, w, off, end, size)
	}
	return exact
}

// noteWait records that a read which was passed to note has had to wait for its data.
func (pf *prefetcher) noteWait(r *Request, f File, a *Attr, segs []segment, off, end, size uint64) {
	switch w := pf.cfg.window(a.Class.ReadAhead, pf.cache.Limit()); {
	case w.bytes == 0 || r.striped:
	case off == 0:
		pf.noteSiblingWait(r, f, size)
		pf.noteSealedWait(r, f, a, segs)
	case !w.fixed:
		pf.streams.waited(f.ID(), off, end)
	}
}

// noteSealedWait tells the Controller that a read of the start of a file has waited, if the file is small and sealed.
func (pf *prefetcher) noteSealedWait(r *Request, f File, a *Attr, segs []segment) {
	if a.Seal == 0 || a.Size > maxSibling || !f.Live() {
		return
	}
	w := pf.windowFor(a, segs)
	seal, ok := pf.View.Seal(a.Seal)
	if !ok || (w.remote && !w.fixed) {
		return
	}
	dir := File{Volume: pf.ID, Ino: seal.Dir}
	if top, ok := pf.View.Inode(r.export.Ino); ok && top.Seal == a.Seal { // the client sees only that part of the tree
		dir.Ino = top.Ino
	}
	pf.cfg.Control.NoteMiss(ControlCall{Cred: r.cred, Dir: dir, Payer: r.control.Payer}, a, seal.Bytes)
}

// noteStripedRead is noteRead for remote data at a data server. That sees only the reads of the blobs whose
// home it is. A sequential read within one of them makes it load its own blobs in the whole window.
func (pf *prefetcher) noteStripedRead(user ioqueue.User, f File, w window, off, end, size uint64) {
	if p := pf.streams.advance(f.ID(), w, off, end, size); p.from >= p.to {
		return
	}
	to := min(size, (end+w.bytes+cluster.MaxBlob-1)/cluster.MaxBlob*cluster.MaxBlob)
	own := slices.DeleteFunc(pf.missing(f, end, to), func(s segment) bool {
		return pf.cfg.Homes.Elsewhere(blobcache.Key{Group: pf.ID, Blob: s.blob}) != ""
	})
	pf.load(user, own, exact)
}

// noteRead records a read of [off, end) of a file of size bytes, and starts the
// read-ahead that it calls for. It returns how the read itself is to be loaded.
func (pf *prefetcher) noteRead(user ioqueue.User, f File, w window, off, end, size uint64) breadth {
	switch {
	case w.bytes == 0 || off == end:
		return exact
	case off == 0 && w.remote && size <= cluster.MaxBlob:
		pf.readAhead(user, f, 0, size, exact) // one request instead of several in a row
		return exact
	case off == 0 && w.small(size):
		pf.preloads.earn()
		pf.readAhead(user, f, end, size, exact)
		return packed
	case off == 0 && end == size:
		return exact
	}
	p, b := pf.streams.advance(f.ID(), w, off, end, size), exact
	switch {
	case p.guess && !pf.cache.CanGuess(uint64(f.Ino)):
		return exact
	case p.whole:
		b = whole
	case p.wide:
		b = wide
	}
	pf.readAhead(user, f, p.from, p.to, b)
	pf.loadExtra(user, pf.missing(f, p.extraFrom, p.extraTo), b)
	return b
}

// loadExtra is load for the part by which a window has grown. It leaves half of each source's queue to other
// readers. The ordinary window later loads what loadExtra has skipped.
func (pf *prefetcher) loadExtra(user ioqueue.User, missing []segment, b breadth) {
	if !locate(pf.View, missing) {
		return
	}
	for i, s := range missing {
		source, cost := pf.loader.estimate(&s)
		if cost.Reads > 0 && pf.hasSpareMemory(&s) && pf.loader.queues.of(source).HalfFree(cost) {
			pf.load(user, missing[i:i+1], b)
		}
	}
}

// readAhead loads [from, to) of a file into the cache, in the background. It skips what a busy source holds.
func (pf *prefetcher) readAhead(user ioqueue.User, f File, from, to uint64, b breadth) {
	pf.load(user, pf.missing(f, from, to), b)
}

// missing returns the segments of [from, to) of a file that are not in memory.
func (pf *prefetcher) missing(f File, from, to uint64) (missing []segment) {
	if from >= to {
		return nil
	}
	view, err := pf.replica.viewOf(f)
	if err != nil {
		return nil
	}
	view.Extents(f.Ino, from, to, func(e *volume.Extent) bool {
		if e.Blob != 0 && !pf.cache.Contains(pf.cacheKey(e.Blob), e.BlobOff, e.Len) {
			missing = append(missing, segment{off: e.Off, n: e.Len, blob: e.Blob, blobOff: e.BlobOff})
		}
		return true
	})
	return missing
}

// load is readAhead for the result of missing.
func (pf *prefetcher) load(user ioqueue.User, missing []segment, b breadth) {
	for i := range missing {
		s := &missing[i]
		if !locate(pf.View, missing[i:i+1]) {
			return
		}
		if s.object != nil {
			pf.loader.prefetchRemote(user, s)
			continue
		}
		if b == whole && pf.loader.onHardDisks(s) {
			if i == len(missing)-1 { // the others end with their extents
				*s = pf.loader.extended(*s)
			}
			pf.loader.prefetchSpan(user, s)
			continue
		}
		s.wide = pf.loader.widen(s, b)
		if t, ok := pf.loader.tryAdmit(s); ok {
			key := pf.cacheKey(s.blob)
			pf.loader.cacheFor(s).Prefetch(key, s.blobLen, s.blobOff, s.n, s.wide, pf.loader.loadFunc(user, s), t.starter(pf.tasks.Go))
			t.release()
		}
	}
}
