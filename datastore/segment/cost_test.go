package segment

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// putLarge stores n different blobs of the largest size, and returns their contents.
func putLarge(t *testing.T, s *Store, n int) (blobs [][]byte) {
	t.Helper()
	for i := range n {
		data := make([]byte, MaxPayload)
		_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(data)
		if err := s.Put(bg, key(i), Meta{}, checksum.Sums(nil).Append(data), data); err != nil {
			t.Fatal(err)
		}
		blobs = append(blobs, data)
	}
	return blobs
}

// countingReads returns a file system in memory that counts the reads of segments.
func countingReads(reads *atomic.Int64) vfs.FS {
	return faulty(vfs.NewMem(), func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, segPrefix) {
			reads.Add(1)
		}
		return nil
	})
}

// TestReadsPerColdFile reads one small file from each of many blobs of 128 files, as a migration
// packs them, after the store has restarted. No head is cached, but each file must take one read.
func TestReadsPerColdFile(t *testing.T) {
	const files, size = 128, 1100
	var reads atomic.Int64
	fs, data := countingReads(&reads), make([]byte, files*size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	large := func(o *Options) { o.SegmentSize = 32 << 20 }
	s := open(t, fs, large)
	for i := range files {
		if err := s.Put(bg, key(i), Meta{}, checksum.Sums(nil).Append(data), data); err != nil {
			t.Fatal(err)
		}
	}
	mustClose(t, s)
	s = open(t, fs, large)
	defer mustClose(t, s)
	reads.Store(0)
	for i := range files {
		if got, err := s.Get(bg, key(i), uint32(i*size), size, nil); err != nil || !bytes.Equal(got, data[i*size:][:size]) {
			t.Fatalf("file %d: wrong bytes, or error %v", i, err)
		}
	}
	if got := float64(reads.Load()) / files; got < 1 || got > 1.05 {
		t.Errorf("a file takes %.2f reads, want 1 to 1.05", got)
	}
}

// TestReadsPerPackedFile reads small ranges of large blobs at random, as a shuffled epoch reads
// packed files. It counts the reads of segments, and checks that the cache of heads keeps its limit.
func TestReadsPerPackedFile(t *testing.T) {
	var reads atomic.Int64
	fs := countingReads(&reads)
	s := open(t, fs, func(o *Options) { o.SegmentSize = 32 << 20 })
	defer mustClose(t, s)
	blobs, rng := putLarge(t, s, 5), rand.New(rand.NewPCG(1, 2))
	readsPerFile := func() float64 {
		const files, size = 100, 1100
		reads.Store(0)
		for range files {
			i, off := rng.IntN(len(blobs)), rng.IntN(MaxPayload-size)
			if got, err := s.Get(bg, key(i), uint32(off), size, nil); err != nil || !bytes.Equal(got, blobs[i][off:][:size]) {
				t.Fatalf("blob %d at %d: wrong bytes, or error %v", i, off, err)
			}
		}
		return float64(reads.Load()) / files
	}
	if got := readsPerFile(); got < 1 || got > 1.2 {
		t.Errorf("a file takes %.2f reads, want 1 to 1.2", got)
	}
	s.heads = headCache{limit: 12 << 10}
	readsPerFile()
	if n := len(s.heads.heads); n != 2 || s.heads.bytes > s.heads.limit {
		t.Errorf("%d heads take %d bytes, want 2 within %d", n, s.heads.bytes, s.heads.limit)
	}
}

// onWatchedFileSystem opens a store with the production's way of reading on the machine's file
// system. It returns the store, its one blob, and its segment.
func onWatchedFileSystem(t *testing.T) (*Store, []byte, *os.File) {
	s, err := Open(t.TempDir(), Options{Manual: true, SegmentSize: 16 << 20, Reserve: 1, Timeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mustClose(t, s) })
	data := putLarge(t, s, 1)[0]
	f, err := os.OpenFile(s.segmentPath(1), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return s, data, f
}

// TestCachedHeadHidesNoDamage damages a record whose head is cached. A read of the damaged data must
// fail, and so must the scrubber's read if only the head on the disk is damaged.
func TestCachedHeadHidesNoDamage(t *testing.T) {
	const off = 5 * checksum.Block
	for name, c := range map[string]struct {
		at     int64 // in the record
		off, n uint32
	}{
		"data": {headLen(MaxPayload) + off, off, 100},
		"head": {headerSize + 100, 0, MaxPayload},
	} {
		s, _, f := onWatchedFileSystem(t)
		if _, err := s.Get(bg, key(0), off, 100, nil); err != nil || len(s.heads.heads) != 1 {
			t.Fatalf("got %v and %d cached heads, want one", err, len(s.heads.heads))
		}
		if _, err := f.WriteAt([]byte("damage"), Align+c.at); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Get(bg, key(0), c.off, c.n, nil); !errors.Is(err, cluster.ECORRUPT) {
			t.Errorf("damaged %s: got %v, want ECORRUPT", name, err)
		}
	}
}

// TestColdReadIsNotCopied reads a blob that is only on the disk. A second copy would need a buffer of
// its size, which the emptied pools would have to allocate. The read must also work without a pipe.
func TestColdReadIsNotCopied(t *testing.T) {
	s, data, f := onWatchedFileSystem(t)
	if _, possible := readCached(int(f.Fd()), [][]byte{{0}}, 0); !possible {
		t.Skip("this file system cannot tell what is cached")
	}
	allocatedByRead := func() uint64 {
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
			t.Fatal(err)
		}
		dst := make([]byte, len(data))
		runtime.GC() // the second collection empties the pools
		runtime.GC()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := s.ReadInto(bg, key(0), 0, dst)
		runtime.ReadMemStats(&after)
		if err != nil || !bytes.Equal(dst, data) {
			t.Fatalf("wrong bytes, or error %v", err)
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	// The kernel may evict a page between the wait and the read, so one good result is enough.
	if got := min(allocatedByRead(), allocatedByRead(), allocatedByRead()); got > MaxPayload/16 {
		t.Errorf("the read allocated %d bytes", got)
	}
	openPipes.Add(maxPipes)
	allocatedByRead()
	if n := openPipes.Add(-maxPipes); n != 0 {
		t.Errorf("%d pipes are still open", n)
	}
}

// TestColdReadFillsOneBuffer reads a cold blob into the store's memory, as for a peer with TLS. That must
// need no second buffer even without a pipe.
func TestColdReadFillsOneBuffer(t *testing.T) {
	s, data, f := onWatchedFileSystem(t)
	openPipes.Add(maxPipes)
	defer openPipes.Add(-maxPipes)
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		t.Fatal(err)
	}
	runtime.GC() // the second collection empties the pools
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	b, err := s.Read(bg, key(0), 0, MaxPayload)
	runtime.ReadMemStats(&after)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Release()
	if !bytes.Equal(b.Data, data) {
		t.Error("wrong bytes")
	}
	if got := after.TotalAlloc - before.TotalAlloc; got > MaxPayload*5/4 {
		t.Errorf("the read allocated %d bytes", got)
	}
}

// TestReadStaysWithinItsBlob reads the first of three large blobs from the disk, whole or in parts,
// locally or for sendfile. The kernel must not read more than a few pages of the others.
func TestReadStaysWithinItsBlob(t *testing.T) {
	s, _, f := onWatchedFileSystem(t)
	putLarge(t, s, 3)
	cachedBytes := func() int {
		var stat unix.Cachestat_t
		if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &stat, 0); err != nil {
			t.Skip("this kernel cannot count cached pages")
		}
		return int(stat.Cache) * unix.Getpagesize()
	}
	for name, read := range map[string]func(off, n uint32) bool{
		"read": func(off, n uint32) bool { return s.ReadInto(bg, key(0), off, make([]byte, n)) == nil },
		"section": func(off, n uint32) bool {
			section, ok := s.Section(bg, key(0), off, n)
			if ok {
				section.Release()
			}
			return ok
		},
	} {
		for _, n := range []uint32{128 << 10, 1 << 20, MaxPayload} {
			if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil || cachedBytes() > MaxPayload/4 {
				t.Skip("this file system keeps its files in memory")
			}
			before := cachedBytes()
			for off := uint32(0); off < MaxPayload; off += n {
				if !read(off, n) {
					t.Fatalf("%s of %d bytes at %d failed", name, n, off)
				}
			}
			if got := cachedBytes() - before; got > MaxPayload+64<<10 {
				t.Errorf("%s in parts of %d bytes: the kernel has read %d bytes for %d", name, n, got, MaxPayload)
			}
		}
	}
}

// emptyPageCache evicts a segment, and returns a function that counts the bytes of a range that the kernel has
// requested from the disk since. A length of 0 means the rest of the segment.
func emptyPageCache(t *testing.T, f *os.File) (requested func(off, n int64) int64) {
	requested = func(off, n int64) int64 {
		var stat unix.Cachestat_t
		if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &stat, 0); err != nil {
			t.Skip("this kernel cannot count cached pages")
		}
		return int64(stat.Cache+stat.Evicted) * int64(unix.Getpagesize())
	}
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil || requested(0, 0) > MaxPayload/4 {
		t.Skip("this file system keeps its files in memory")
	}
	return requested
}

// TestHeadIsRequestedWithData waits only for the data of a cold read, at several distances from the record's head.
// The disk must have been asked for the head by then.
func TestHeadIsRequestedWithData(t *testing.T) {
	s, _, segment := onWatchedFileSystem(t)
	info, loc, err := s.idx.lookup(key(0))
	if err != nil {
		t.Fatal(err)
	}
	f, err := s.segmentToRead(loc.seg)
	if err != nil {
		t.Fatal(err)
	}
	defer f.drop()
	if _, possible := f.cached(1 << 40); !possible {
		t.Skip("this file system cannot tell what is cached")
	}
	for _, off := range []uint32{0, maxGap, 2 << 20} {
		requested := emptyPageCache(t, segment)
		r := s.beginRead(ioqueue.Client(1), f, info, loc, off, 110<<10)
		if !s.makeCached(f, r) {
			t.Fatalf("the data at %d was not read", off)
		}
		if got := requested(loc.off, r.headLen); got < r.headLen {
			t.Errorf("the read at %d has requested %d of the head's %d bytes", off, got, r.headLen)
		}
	}
}

// TestClientsReadOnlyTheirBlobs has a client read the first half of some small blobs in order, locally or for
// sendfile. The kernel must not continue into the other half.
func TestClientsReadOnlyTheirBlobs(t *testing.T) {
	const blobs, size = 8, 110 << 10
	s, data, segment := onWatchedFileSystem(t)
	data = data[:size]
	for i := 1; i <= blobs; i++ {
		if err := s.Put(bg, key(i), Meta{}, checksum.Sums(nil).Append(data), data); err != nil {
			t.Fatal(err)
		}
	}
	_, unread, err := s.idx.lookup(key(blobs/2 + 1))
	if err != nil {
		t.Fatal(err)
	}
	ctx := ioqueue.WithUser(bg, ioqueue.Client(1))
	for name, read := range map[string]func(cluster.BlobKey) bool{
		"read": func(k cluster.BlobKey) bool { return s.ReadInto(ctx, k, 0, make([]byte, size)) == nil },
		"section": func(k cluster.BlobKey) bool {
			section, ok := s.Section(ctx, k, 0, size)
			if ok {
				section.Release()
			}
			return ok
		},
	} {
		requested := emptyPageCache(t, segment)
		before := requested(unread.off, 0)
		for i := 1; i <= blobs/2; i++ {
			if !read(key(i)) {
				t.Fatalf("%s of blob %d failed", name, i)
			}
		}
		if got := requested(unread.off, 0) - before; got > int64(unix.Getpagesize()) {
			t.Errorf("%s: the kernel has read %d bytes of other blobs", name, got)
		}
	}
}
