package segment

import (
	"errors"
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
	for n := 0; len(s.segs) < maxCachedFiles+10; n++ {
		mustPut(t, s, n)
		blobs = append(blobs, n)
	}
	atMost("writing", 2)
	mustClose(t, s)
	salvage, err := OpenSalvage(fs, "/disk", nil)
	if err != nil {
		t.Fatal(err)
	}
	atMost("OpenSalvage", maxCachedFiles)
	if err := salvage.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, fs)
	atMost("Open", 2)
	mustHave(t, s, blobs...)
	atMost("reading", maxCachedFiles+2)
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
