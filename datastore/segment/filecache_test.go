package segment

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
)

// A countingFS counts the open segment files.
type countingFS struct {
	vfs.FS
	open atomic.Int64
}

type countedFile struct {
	vfs.File
	open *atomic.Int64
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

func (fs *countingFS) count(name string, f vfs.File) vfs.File {
	if f == nil || !isStoreFile(fs.PathBase(name)) {
		return f
	}
	fs.open.Add(1)
	return countedFile{f, &fs.open}
}

func (fs *countingFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	return fs.count(name, f), err
}

func (fs *countingFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, opts...)
	return fs.count(name, f), err
}

func TestOpenFilesBounded(t *testing.T) {
	fs := &countingFS{FS: vfs.NewMem()}
	atMost := func(step string, want int64) {
		t.Helper()
		if got := fs.open.Load(); got > want {
			t.Errorf("after %s: %d open segments, want at most %d", step, got, want)
		}
	}
	s := open(t, fs, func(o *Options) { o.SegmentSize = 9 * Align })
	var blobs []int
	for n := 0; len(s.segs) < minCachedFiles+10; n++ {
		mustPut(t, s, n)
		blobs = append(blobs, n)
	}
	atMost("writing", 2)
	mustClose(t, s)
	salvage, err := OpenSalvage(fs, "/disk", nil)
	if err != nil {
		t.Fatal(err)
	}
	atMost("OpenSalvage", minCachedFiles)
	if err := salvage.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, fs)
	atMost("Open", 2)
	mustHave(t, s, blobs...)
	atMost("reading", minCachedFiles+2)
	mustDelete(t, s, blobs...)
	mustReclaim(t, s)
	atMost("Reclaim", 3)
	mustClose(t, s)
	atMost("Close", 0)
}

func TestOutOfDescriptorsIsNotCorruption(t *testing.T) {
	var exhausted atomic.Bool
	s := open(t, faulty(vfs.NewMem(), func(op errorfs.Op) error {
		if exhausted.Load() && op.Kind == errorfs.OpOpen {
			return syscall.EMFILE
		}
		return nil
	}))
	defer mustClose(t, s)
	mustPut(t, s, 1)
	exhausted.Store(true)
	if _, err := s.Get(bg, key(1), 0, 1, nil); !errors.Is(err, cluster.EAGAIN) || s.Counters().Damaged != 0 {
		t.Errorf("got %v and %d corrupt reads, want EAGAIN and none", err, s.Counters().Damaged)
	}
	exhausted.Store(false)
	mustPut(t, s, 2)
	mustHave(t, s, 1, 2)
}

// TestOpenFilesFollowLimit reads more segments than minCachedFiles from a real disk. They must all
// stay open if the descriptor limit is high, and not if it is low.
func TestOpenFilesFollowLimit(t *testing.T) {
	var original syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &original); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &original)
	const files = minCachedFiles + 10
	name := filepath.Join(t.TempDir(), "segment")
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ limit, want int }{{1024, minCachedFiles}, {128 * files, files}} {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: uint64(c.limit), Max: original.Max}); err != nil {
			t.Skip(err)
		}
		cache := newFileCache(vfs.Default, func(uint32) string { return name })
		for no := range uint32(files) {
			f, err := cache.get(no)
			if err != nil {
				t.Fatal(err)
			}
			f.drop()
		}
		if got := len(cache.files); got != c.want {
			t.Errorf("with %d descriptors, %d files stay open, want %d", c.limit, got, c.want)
		}
		cache.clear()
	}
}
