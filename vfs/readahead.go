package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// smallFile is the size, in bytes, up to which adaptive read-ahead loads a file whole.
const smallFile = 256 << 10

// A window is the read-ahead setting of a file.
type window struct {
	bytes  uint64 // the most that is read ahead; 0: nothing
	fixed  bool   // it applies in full from the start
	remote bool   // the data is in object storage
}

// window returns the window of files whose class says r.
func (c *Config) window(r cluster.ReadAhead) window {
	switch {
	case c.ReadAhead < 0 || r == cluster.NoReadAhead:
		return window{}
	case r == cluster.AdaptiveReadAhead:
		return window{bytes: uint64(c.ReadAhead)}
	}
	// More would be evicted before it is read.
	return window{bytes: min(r.Bytes(), uint64(max(0, c.CacheBytes/4))), fixed: true}
}

// small reports whether a file of size bytes is loaded whole.
func (w window) small(size uint64) bool { return size <= w.bytes && (w.fixed || size <= smallFile) }

// A breadth says how much a cache miss loads.
type breadth uint8

const (
	exact  breadth = iota // the missing blocks
	packed                // also the files packed after them, if their neighbours were read
	wide                  // to the end of the frame
)

// widen reports whether a miss in s loads the rest of its frame.
func (m *mount) widen(s *segment, b breadth) bool {
	return b == wide || b == packed && m.near.read(m.ID, s.blob, s.blobOff, s.n)
}

// noteRead records a read of [off, end) of a file of size bytes, and starts the
// read-ahead that it calls for. It returns how the read itself is to be loaded.
func (m *mount) noteRead(f File, w window, off, end, size uint64) breadth {
	switch {
	case w.bytes == 0 || off == end:
		return exact
	case off == 0 && w.remote && size <= cluster.MaxBlob:
		m.readAhead(f, 0, size, exact) // one request instead of several in a row
		return exact
	case off == 0 && w.small(size):
		m.preloads.earn()
		m.readAhead(f, end, size, exact)
		return packed
	case off == 0 && end == size:
		return exact
	}
	p, b := m.streams.advance(f.ID(), w, off, end, size), exact
	if p.wide {
		b = wide
	}
	m.readAhead(f, p.from, p.to, b)
	return b
}

// readAhead loads [from, to) of a file into the cache, in the background. It stops
// early if maxBackground loads are in flight.
func (m *mount) readAhead(f File, from, to uint64, b breadth) {
	if from >= to {
		return
	}
	view, err := m.viewOf(f)
	if err != nil {
		return
	}
	var missing []segment
	view.Extents(f.Ino, from, to, func(e *volume.Extent) bool {
		if e.Blob != 0 && !m.sys.cache.Contains(blobcache.Key{Group: m.ID, Blob: e.Blob}, e.BlobOff, e.Len) {
			missing = append(missing, segment{off: e.Off, n: e.Len, blob: e.Blob, blobOff: e.BlobOff})
		}
		return true
	})
	for i := range missing {
		s := &missing[i]
		if !locate(m.View, missing[i:i+1]) {
			return
		}
		if s.object != nil {
			m.prefetchRemote(s)
			continue
		}
		if !m.sys.ahead.TryAcquire(1) {
			return
		}
		m.sys.ahead.Release(1)
		m.sys.cache.Prefetch(blobcache.Key{Group: m.ID, Blob: s.blob}, s.blobLen, s.blobOff, s.n, m.widen(s, b), m.loader(s), m.sys.loadAhead)
	}
}

// loadAhead runs a load in the background. It does so even beyond maxBackground, because
// readers may already be waiting for it.
func (s *System) loadAhead(load func()) {
	counted := s.ahead.TryAcquire(1)
	s.tasks.Go(func() {
		load()
		if counted {
			s.ahead.Release(1)
		}
	})
}
