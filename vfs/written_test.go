package vfs_test

import (
	"bytes"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

func cachingWrites(c *vfs.Config) { c.CacheWrites, c.CacheBytes = true, 64<<20 }

func (e *env) cachedBytes() int64 {
	memory, _ := e.Cache().Usage()
	return memory.Bytes
}

func TestWrittenFileIsReadFromCache(t *testing.T) {
	e := newEnv(t, strict, cachingWrites)
	f, data := e.randomFile("f", 3<<20, 3<<19)
	want := bytes.Clone(data)
	clear(data) // the front-end reuses a request's buffer
	e.wantContent(f, want)
	if e.blobs.gets != 0 {
		t.Errorf("the stores were read %d times", e.blobs.gets)
	}
}

func TestWriteIsCachedFromOneFrame(t *testing.T) {
	e := newEnv(t, strict, cachingWrites)
	f := e.create("f")
	for _, size := range []int{blobcache.Frame - 1, blobcache.Frame} {
		e.write(f, 0, fill('a', size))
		if cached := e.cachedBytes() > 0; cached != (size == blobcache.Frame) {
			t.Errorf("a write of %d bytes is cached: %v", size, cached)
		}
	}
}

// TestCachedWriteIsReplacedElsewhere has a second node overwrite, truncate and remove what the first has cached.
func TestCachedWriteIsReplacedElsewhere(t *testing.T) {
	a := newEnv(t, strict, cachingWrites)
	b := open(t, a.group, a.blobs, func(c *vfs.Config) {
		cachingWrites(c)
		c.Node = "b"
	})
	f, want := a.randomFile("f", 3<<20, 1<<20)
	for _, w := range []struct{ off, n int }{{1 << 20, 1 << 20}, {5000, 100}, {1<<20 + 70_000, 1<<20 + 4321}} {
		data := bytes.Repeat([]byte{byte(w.n >> 4)}, w.n)
		b.write(f, uint64(w.off), data)
		copy(want[w.off:], data)
		a.wantContent(f, want)
		b.wantContent(f, want)
	}

	for _, size := range []uint64{1 << 19, 3 << 20} {
		if _, err := b.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetSize, Size: size}, false); err != nil {
			t.Fatal(err)
		}
	}
	clear(want[1<<19:])
	a.wantContent(f, want)

	if _, err := b.Remove(req(), b.root(), "f"); err != nil {
		t.Fatal(err)
	}
	a.eventually("both caches drop the file", func() bool { return a.cachedBytes()+b.cachedBytes() == 0 })
}

// TestFailedWriteIsNotCached fails one write at the stores, and another at its commit.
func TestFailedWriteIsNotCached(t *testing.T) {
	e := newEnv(t, strict, cachingWrites)
	f, want := e.randomFile("f", blobcache.Frame, blobcache.Frame)
	before, other := e.cachedBytes(), make([]byte, blobcache.Frame)

	e.blobs.fail = func() error { return cluster.ENOSPC }
	e.wantErrno(errOf(e.Write(req(), f, 0, other)), cluster.ENOSPC)
	e.blobs.fail = nil

	gone := e.create("gone")
	e.before(volume.KindCommitExtents, func() {
		if _, err := e.Remove(req(), e.root(), "gone"); err != nil {
			t.Error(err)
		}
		e.eventually("the file is freed", func() bool {
			_, exists := e.view().Inode(gone.Ino)
			return !exists
		})
	})
	e.wantErrno(errOf(e.Write(req(), gone, 0, other)), cluster.ESTALE)

	if got := e.cachedBytes(); got != before {
		t.Errorf("the cache has %d bytes, and had %d before the failed writes", got, before)
	}
	e.wantContent(f, want)
}

// TestWriteWithLayoutIsNotCached checks that a data server pays for no copy that the client would read elsewhere.
func TestWriteWithLayoutIsNotCached(t *testing.T) {
	e := newEnv(t, strict, cachingWrites)
	f, r := e.create("f"), req()
	e.wantErrno(e.PutState(req(), f, vfs.State{Client: 1, Access: volume.ShareWrite}), cluster.OK)
	layout, err := e.GrantLayout(req(), f, 1)
	e.wantErrno(err, cluster.OK)
	r.SetLayout(layout)
	if _, err := e.Write(r, f, 0, make([]byte, blobcache.Frame)); err != nil {
		t.Fatal(err)
	}
	if got := e.cachedBytes(); got != 0 {
		t.Errorf("the cache has %d bytes", got)
	}
}
