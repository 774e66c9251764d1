package syncwrite

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// needRings skips the test on a system that forbids io_uring, and gives it an empty pool.
func needRings(t *testing.T) {
	t.Helper()
	r, err := newRing()
	if errors.Is(err, unix.EPERM) || errors.Is(err, errors.ErrUnsupported) {
		t.Skip("this system forbids io_uring")
	}
	must(t, err)
	r.close()
	t.Cleanup(func() {
		for _, r := range rings.idle {
			r.close()
		}
		rings.idle, rings.tried = nil, 0
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// TestWriteLeavesNothingDirty asks the page cache whether the written pages have reached the disk.
func TestWriteLeavesNothingDirty(t *testing.T) {
	needRings(t)
	f, data := open(t, filepath.Join(t.TempDir(), "f")), bytes.Repeat([]byte("data"), 5000)
	unsynced := func() uint64 {
		var pages unix.Cachestat_t
		_ = unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &pages, 0) // the control below meets an error
		return pages.Dirty + pages.Writeback
	}
	_, err := f.WriteAt(data, 100)
	must(t, err)
	if unsynced() == 0 {
		t.Skip("this file system cannot say which pages are dirty")
	}
	for _, slow := range []bool{true, false, true} {
		w := Writer{slow: slow}
		blocked, err := w.WriteAt(f, data, 100)
		if err != nil || blocked == slow || unsynced() != 0 {
			t.Errorf("slow %v: got %v, blocked %v and %d unsynced pages", slow, err, blocked, unsynced())
		}
	}
}

// TestMoreWritersThanRings checks the contents of files that are written at once, by threads that end.
func TestMoreWritersThanRings(t *testing.T) {
	needRings(t)
	var writers sync.WaitGroup
	for i := range 2 * maxRings {
		f := open(t, filepath.Join(t.TempDir(), "f"))
		writers.Go(func() {
			random, want := rand.NewChaCha8([32]byte{byte(i)}), []byte(nil)
			for size := 1; size < 100_000; size *= 7 {
				piece, w := make([]byte, size), Writer{slow: true}
				_, _ = random.Read(piece)
				go runtime.LockOSThread() // ends some thread, perhaps one that has submitted a write
				if _, err := w.WriteAt(f, piece, int64(len(want))); err != nil {
					t.Error(err)
				}
				want = append(want, piece...)
				clear(piece)
			}
			if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, want) {
				t.Errorf("file %d has other contents: %v", i, err)
			}
		})
	}
	writers.Wait()
	if n := len(rings.idle); n == 0 || n > maxRings || n != rings.tried {
		t.Errorf("%d of %d rings are idle", n, rings.tried)
	}
}

// TestHungWriteStopsNothingElse fills a pipe, which stands for a disk that hangs. A collection needs every processor.
func TestHungWriteStopsNothingElse(t *testing.T) {
	needRings(t)
	var ends [2]int
	must(t, unix.Pipe(ends[:]))
	r, w := os.NewFile(uintptr(ends[0]), "r"), os.NewFile(uintptr(ends[1]), "w")
	defer r.Close()
	defer w.Close()
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	must(t, err)
	_, err = w.Write(make([]byte, size))
	must(t, err)
	result := make(chan error, 1)
	go func() {
		// The kernel may cancel a request, as when the thread that submitted it ends.
		err := errNotWritten
		for tries := 0; tries < 100 && errors.Is(err, errNotWritten); tries++ {
			err = writeInRing(w, []byte("x"), 0)
		}
		result <- err
	}()
	for range 10 {
		runtime.GC()
	}
	if len(result) > 0 {
		t.Fatalf("the write has ended although the pipe is full: %v", <-result)
	}
	_, err = io.ReadFull(r, make([]byte, size))
	must(t, errors.Join(err, <-result))
	_, err = io.ReadFull(r, make([]byte, 1))
	must(t, err)
}

func TestDiskErrorIsReturned(t *testing.T) {
	needRings(t)
	w := Writer{slow: true}
	if blocked, err := w.WriteAt(open(t, "/dev/full"), []byte("x"), 0); blocked || !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v and blocked %v, want ENOSPC from the ring", err, blocked)
	}
}

// TestShortWriteIsRepeated lets a limit on the size of files cut a write short. That must not count as a success.
func TestShortWriteIsRepeated(t *testing.T) {
	needRings(t)
	f := open(t, filepath.Join(t.TempDir(), "f"))
	var limit unix.Rlimit
	must(t, unix.Getrlimit(unix.RLIMIT_FSIZE, &limit))
	const size = 1 << 30 // the test's own output stays below it
	must(t, unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: size, Max: limit.Max}))
	w := Writer{slow: true}
	blocked, err := w.WriteAt(f, make([]byte, 200), size-100)
	must(t, unix.Setrlimit(unix.RLIMIT_FSIZE, &limit))
	if !blocked || !errors.Is(err, unix.EFBIG) {
		t.Errorf("got %v and blocked %v, want EFBIG from an ordinary call", err, blocked)
	}
}
