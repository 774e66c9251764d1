package vfs

import (
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// A hard disk that several readers share seeks for each request, and a seek takes longer than the
// transfer of a frame. The loads of a stream therefore take the rest of a blob with one request. The
// stream's own reads do that too, because nothing is read ahead from a busy disk.

// onHardDisks reports whether a located segment is read from one hard disk.
func (l *blobLoader) onHardDisks(s *segment) bool {
	return s.object == nil && s.code.IsZero() && l.cfg.Locator.OnHardDisks(s.members)
}

// extended returns a located segment that continues to the end of its blob, or as far as that is
// missing. It returns s itself if the cache could not keep the further bytes until they are read.
func (l *blobLoader) extended(s segment) segment {
	key, own := l.cacheKey(s.blob), s.blobOff+s.n
	if !l.cache.CanProtect(key, s.blobOff, s.blobLen-s.blobOff) {
		return s
	}
	end := s.blobLen
	for end > own {
		frame := max(own, (end-1)/blobcache.Frame*blobcache.Frame)
		if !l.cache.Contains(key, frame, end-frame) {
			break
		}
		end = frame
	}
	s.n = end - s.blobOff
	return s
}

// loadRest starts to load the last segment of a stream's read with the rest of its blob, if that
// segment is missing and on hard disks. It waits for the read's turn.
func (l *blobLoader) loadRest(r *Request, s *segment) error {
	if !s.unacquired() || !l.onHardDisks(s) || l.cache.Contains(l.cacheKey(s.blob), s.blobOff, s.n) {
		return nil
	}
	rest := []segment{l.extended(*s)}
	if rest[0].n == s.n {
		return nil
	}
	turns, err := l.admit(r, rest)
	if err == nil {
		l.loadSpan(r.user(), &rest[0], turns.at(rest[0].queue))
	}
	return err
}

// prefetchSpan is loadSpan for read-ahead, which skips a busy source.
func (l *blobLoader) prefetchSpan(user ioqueue.User, s *segment) {
	if t, ok := l.tryAdmit(s); ok {
		l.loadSpan(user, s, t)
	}
}

// loadSpan loads a located segment in the background with one request, and then releases the turn.
func (l *blobLoader) loadSpan(user ioqueue.User, s *segment, t *turn) {
	span := newSpanLoader(s, l.loadFunc(user, s))
	l.cacheFor(s).Prefetch(l.cacheKey(s.blob), s.blobLen, s.blobOff, s.n, false, span.fill, span.collect)
	span.run(l.tasks, t)
}
