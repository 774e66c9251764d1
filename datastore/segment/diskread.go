package segment

import (
	"errors"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/internal/stall"
)

// Clients read their own node's stores on the goroutine of their request, and must get to another
// copy if the disk hangs. A read therefore takes what the page cache has without waiting, and
// leaves the rest to the store's read activity. For a large read into the caller's memory, the activity
// only waits until the page cache has the rest too (pagecache.go).

// readCached reads into parts for as long as no wait is needed, and returns the number of bytes.
// possible is false if the file system cannot read in that way.
func readCached(fd int, parts [][]byte, off int64) (n int, possible bool) {
	if fd < 0 {
		return 0, false
	}
	n, err := unix.Preadv2(fd, parts, off, unix.RWF_NOWAIT) // the ordinary read that follows reports errors
	return max(n, 0), err == nil || err == unix.EAGAIN
}

// readSegment fills a and then b from a segment. b may be empty.
func (s *Store) readSegment(f *file, a, b []byte, off int64) error {
	takeCached := func() (possible bool) {
		n, possible := readCached(f.fd, [][]byte{a, b}, off)
		a, b, off = a[min(n, len(a)):], b[max(0, n-len(a)):], off+int64(n)
		return possible
	}
	possible := takeCached()
	if n := len(a) + len(b); possible && n >= smallRead && s.awaitPages(f, off, off, n) {
		takeCached()
	}
	if len(a)+len(b) == 0 {
		return nil
	}
	rest := bufpool.Get(len(a) + len(b)) // the read activity must not use the caller's memory
	err := s.readDetached(f, rest.B, off)
	if errors.Is(err, errUnresponsive) {
		return err
	}
	n := copy(a, rest.B)
	copy(b, rest.B[n:])
	rest.Release()
	return err
}

// readOwn fills a buffer of the store from a segment. Like readDetached, it may keep the buffer.
func (s *Store) readOwn(f *file, p []byte, off int64) error {
	n, _ := readCached(f.fd, [][]byte{p}, off)
	if n == len(p) {
		return nil
	}
	return s.readDetached(f, p[n:], off+int64(n))
}

// readDetached fills p in the read activity. After errUnresponsive, the disk may still write to p, so the
// caller must leave that memory to the garbage collector.
func (s *Store) readDetached(f *file, p []byte, off int64) error {
	f.hold()
	return s.reads.run(operation{bytes: int64(len(p)), refused: f.drop, do: func() error {
		defer f.drop()
		if len(p) > shortStep && f.random.Load() {
			f.requestPages(off, len(p))
		}
		return f.readFull(p, off)
	}})
}

// segmentToRead returns a segment's file. The caller drops it.
func (s *Store) segmentToRead(no uint32) (*file, error) {
	if f, _ := s.files.held(no); f != nil {
		return f, nil
	}
	var f *file
	err := s.reads.run(operation{
		cached: true,
		do: func() (err error) {
			f, err = s.files.get(no)
			return err
		},
		abandoned: func() {
			if f != nil {
				f.drop()
			}
		},
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// indexFS makes the reads of the index's tables part of the store's read activity.
type indexFS struct {
	vfs.FS
	store *Store
}

// Open implements vfs.FS.
func (x indexFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := x.FS.Open(name, opts...)
	if isDiskError(err) {
		x.store.indexing.DelayRetry()
	}
	if err != nil || !x.store.reads.watched || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return indexTable{newFile(f), x.store}, nil
}

// Unwrap implements vfs.FS.
func (x indexFS) Unwrap() vfs.FS { return x.FS }

// An indexTable stays open until its abandoned reads have ended.
type indexTable struct {
	*file
	store *Store
}

// Close implements vfs.File.
func (t indexTable) Close() error {
	t.drop()
	return nil
}

// ReadAt implements vfs.File. Nobody waits for the reads of a load, so they are never given up.
func (t indexTable) ReadAt(p []byte, off int64) (int, error) {
	if !t.store.state().loaded() {
		n, err := t.File.ReadAt(p, off)
		if err == nil {
			t.store.opts.Progress.advance()
		}
		if isDiskError(err) {
			t.store.indexing.DelayRetry()
		}
		return n, err
	}
	cached, possible := readCached(t.fd, [][]byte{p}, off)
	if cached == len(p) {
		return len(p), nil
	}
	own, n := make([]byte, len(p)), 0
	t.hold()
	err := t.store.reads.run(operation{perhapsCached: !possible, refused: t.drop, do: func() (err error) {
		defer t.drop()
		n, err = t.File.ReadAt(own, off)
		return err
	}})
	if errors.Is(err, errUnresponsive) || isDiskError(err) {
		t.store.indexing.DelayRetry()
		return 0, err
	}
	return copy(p, own[:n]), err
}

// lookupToApply is a lookup for a record that is in the log. It outlasts a hang of the disk,
// because the record must reach the index.
func (s *Store) lookupToApply(key cluster.BlobKey) (Info, location, error) {
	for {
		info, loc, err := s.idx.lookup(key)
		if !errors.Is(err, errUnresponsive) {
			return info, loc, err
		}
		time.Sleep(stall.Interval)
	}
}
