package diskcache

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const (
	blobSize = 4*block - 100
	blobCost = 4 * block
)

// A rig is a cache on real files with injectable faults. It runs in a synctest bubble,
// where file I/O takes no time.
type rig struct {
	*Cache
	t    *testing.T
	disk *faultyDisk
}

type faultyDisk struct {
	*files
	slow, broken, full atomic.Bool
}

func (d *faultyDisk) fault() error {
	if d.slow.Load() {
		time.Sleep(time.Hour)
	}
	if d.broken.Load() {
		return syscall.EIO
	}
	return nil
}

func (d *faultyDisk) read(r cacheindex.Range, off uint32, dst []byte) error {
	return errors.Join(d.fault(), d.files.read(r, off, dst))
}

func (d *faultyDisk) write(r cacheindex.Range, p []byte) error {
	return errors.Join(d.fault(), d.files.write(r, p))
}

func (d *faultyDisk) nearlyFull() bool { return d.full.Load() }

func open(t *testing.T, dir, clusterID string, blobs int64) rig {
	c := New(Config{
		Dir: dir, NodeDir: dir, Size: blobs * blobCost, IndexMemory: 200 * entryMemory,
		Faults: &problem.Faults{}, Logger: slog.New(slog.DiscardHandler),
	})
	r := rig{c, t, &faultyDisk{files: newFiles(c.cfg, clusterID)}}
	c.start(r.disk)
	t.Cleanup(c.Close)
	synctest.Wait()
	return r
}

func key(blob int) blobcache.Key { return blobcache.Key{Group: 1, Blob: cluster.BlobID(blob)} }

func content(blob int) []byte {
	return bytes.Repeat([]byte{byte(blob), byte(blob >> 8), 7, 8, 9}, block)[:blobSize]
}

func (r rig) file(blob int) string { return r.disk.path(rangeOf(key(blob), 0, blobSize)) }

// hit reads a blob and offers it after a miss.
func (r rig) hit(blob int) bool {
	r.t.Helper()
	got := make([]byte, blobSize)
	ok := r.Get(key(blob), 0, got)
	if !ok {
		r.Offer(key(blob), 0, content(blob))
		synctest.Wait()
	} else if !bytes.Equal(got, content(blob)) {
		r.t.Errorf("blob %d has the wrong content", blob)
	}
	return ok
}

func (r rig) wantHits(blobs, want int) {
	r.t.Helper()
	got := 0
	for blob := range blobs {
		if r.hit(blob) {
			got++
		}
	}
	if got != want {
		r.t.Errorf("got %d hits, want %d", got, want)
	}
}

func (r rig) want(files, faults int) {
	r.t.Helper()
	got, _ := filepath.Glob(r.disk.root + "/*/*")
	if list := r.cfg.Faults.List(); len(got) != files || len(list) != faults {
		r.t.Errorf("got %d files and faults %q, want %d and %d", len(got), list, files, faults)
	}
}

func (r rig) warm(blob int, until time.Time) {
	r.t.Helper()
	must(r.t, r.Warm(r.t.Context(), key(blob), 0, blobSize, blobcache.Keep{PinUntil: until}, func(_ context.Context, dst []byte, _ uint32) error {
		copy(dst, content(blob))
		return nil
	}))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func inBubble(t *testing.T, test func(t *testing.T, dir string)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		// Move the bubble's clock past the real one, which sets modification times.
		info, err := os.Stat(dir)
		must(t, err)
		time.Sleep(time.Until(info.ModTime()) + 24*time.Hour)
		test(t, dir)
	})
}

func TestRestart(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 10)
		r.wantHits(8, 0)
		second := open(t, dir, "b", 10)
		second.want(8, 1) // locked out
		second.Close()
		r.Close()

		r = open(t, dir, "a", 10)
		r.wantHits(8, 8)
		if got := make([]byte, block); !r.Get(key(1), 2*block, got) || !bytes.Equal(got, content(1)[2*block:3*block]) {
			t.Error("failed to read one block of a range")
		}
		r.Close()

		r = open(t, dir, "a", 5)
		r.want(5, 0)
		r.Close()

		must(t, os.WriteFile(r.disk.bucket(1)+"/notes.txt", nil, 0o600))
		r = open(t, dir, "b", 10)
		r.want(1, 0)
		r.wantHits(8, 0)
	})
}

// copyOf returns a copy of a directory that keeps the files' modes.
func copyOf(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	must(t, os.CopyFS(to, os.DirFS(dir)))
	paths, _ := filepath.Glob(to + "/*/*/*")
	for _, path := range paths {
		info, err := os.Stat(dir + path[len(to):])
		must(t, err)
		must(t, os.Chmod(path, info.Mode()))
	}
	return to
}

// TestRestoredNode combines the cache of each moment, as a crash would leave it, with the node's directory of that moment
// or of an earlier one. The cache must serve no blob that it got after the node's moment, because its id may be reused.
func TestRestoredNode(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 10)
		moments := []string{copyOf(t, dir)}
		for blob := range 3 {
			r.hit(blob)
			moments = append(moments, copyOf(t, dir))
			synctest.Sleep(confirmEvery)
			moments = append(moments, copyOf(t, dir))
		}
		for cache := range moments {
			// A node that is two moments ahead has crashed between the writes of a confirmation.
			for node := range min(cache+3, len(moments)) {
				dir := copyOf(t, moments[cache])
				previous, latest, err := readHistory(moments[node])
				must(t, errors.Join(err, writeHistory(dir, previous, latest)))
				kept := cache / 2 // the confirmed blobs
				if node/2 < kept {
					kept = 0
				}
				r := open(t, dir, "a", 10)
				r.want(kept, 0)
				r.wantHits(3, kept)
				r.Close()
				r = open(t, dir, "a", 10)
				r.wantHits(3, 3)
				r.Close()
			}
		}
	})
}

func TestDamageIsAMiss(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 10)
		r.wantHits(6, 0)
		synctest.Sleep(confirmEvery) // the files become writable
		p, err := os.ReadFile(r.file(0))
		must(t, err)
		must(t, os.WriteFile(r.file(1), p, 0o600))
		p[blobSize-1] ^= 1
		must(t, os.WriteFile(r.file(0), p, 0o600))
		must(t, os.WriteFile(r.file(2), make([]byte, len(p)), 0o600))
		must(t, os.Truncate(r.file(3), block))
		must(t, os.RemoveAll(filepath.Dir(r.file(4))))
		r.wantHits(6, 1)
		r.wantHits(6, 6)
		if got := r.Usage().Errors; got != 5 {
			t.Errorf("got %d errors, want 5", got)
		}
	})
}

func TestFailingDisk(t *testing.T) {
	for _, full := range []bool{false, true} {
		inBubble(t, func(t *testing.T, dir string) {
			r := open(t, dir, "a", 10)
			r.disk.full.Store(full)
			r.disk.broken.Store(!full)
			r.wantHits(5, 0)
			r.want(0, 1)
			r.disk.full.Store(false)
			r.disk.broken.Store(false)
			time.Sleep(retryAfter)
			r.wantHits(5, 0)
			r.want(5, 0)
			r.disk.broken.Store(true)
			r.wantHits(5, 0)
			r.want(3, 1)
		})
	}
}

// TestIdleCacheForgetsFailure fails the disk. The problem must last while further attempts fail, and end on an idle node.
func TestIdleCacheForgetsFailure(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 10)
		r.disk.broken.Store(true)
		for range 3 {
			r.wantHits(maxFailures, 0)
			time.Sleep(forgetAfter - time.Second)
			r.want(0, 1)
		}
		time.Sleep(2 * time.Second)
		r.want(0, 0)
	})
}

func TestHungDisk(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 10)
		r.wantHits(8, 0)
		r.disk.slow.Store(true)
		start, dst := time.Now(), make([]byte, blobSize)
		r.hit(100) // blocks the writer
		r.Get(key(1), 0, dst)
		r.wantHits(8, 0)
		r.Close()
		if got, want := time.Since(start), maxFailures*readTimeout+closeTimeout; got != want {
			t.Errorf("waited %v for the disk, want %v", got, want)
		}
		time.Sleep(2 * time.Hour)
		if !bytes.Equal(dst, make([]byte, blobSize)) {
			t.Error("a read changed the caller's buffer after its timeout")
		}
	})
}

// TestContains checks that the cache offers only what it holds, and nothing while its reads are suspended.
func TestContains(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 10)
		r.wantHits(1+maxFailures, 0)
		if !r.Contains(key(0), block, block) || r.Contains(key(0), 0, blobSize+1) || r.Contains(key(9), 0, 1) {
			t.Error("Contains disagrees with the cached ranges")
		}
		r.disk.broken.Store(true)
		for blob := range maxFailures {
			r.Get(key(1+blob), 0, make([]byte, blobSize))
		}
		if r.Contains(key(0), block, block) {
			t.Error("a failing disk is still offered")
		}
	})
}

func TestMissingDirectory(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir+"/ssd", "a", 10)
		r.wantHits(2, 0)
		r.want(0, 1)
		must(t, os.Mkdir(dir+"/ssd", 0o700))
		time.Sleep(2 * retryAfter)
		r.want(2, 0)
	})
}

func TestIndexIsBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 1000)
		r.wantHits(220, 0)
		r.want(199, 0)
	})
}

func TestShuffledEpochs(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 100)
		rng := rand.New(rand.NewPCG(1, 1))
		for epoch := 1; epoch <= 5; epoch++ {
			if epoch == 4 {
				r.Close()
				r = open(t, dir, "a", 100)
			}
			before := r.Usage().Hits
			for _, blob := range rng.Perm(200) {
				r.hit(blob)
			}
			got := r.Usage().Hits - before
			if t.Logf("epoch %d: %d of 200", epoch, got); epoch > 1 && got < 90 {
				t.Errorf("epoch %d: got %d hits, want at least 90", epoch, got)
			}
		}
		r.want(100, 0)
	})
}

func TestPinsSurviveRestart(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		r := open(t, dir, "a", 10)
		for blob := range 3 {
			r.warm(blob, time.Now().Add(time.Duration(3-blob)*time.Hour))
		}
		wantPinned := func(n int) {
			t.Helper()
			r.Close()
			r = open(t, dir, "a", 10)
			for blob := range 20 {
				r.warm(100+blob, time.Time{})
			}
			r.wantHits(n+1, n)
		}
		wantPinned(3)
		time.Sleep(time.Hour)
		wantPinned(2)
		must(t, r.Unpin(t.Context(), key(1), 0))
		wantPinned(1)
		must(t, r.UnpinAll(t.Context()))
		wantPinned(0)
	})
}

// TestResize checks that a smaller size removes files, and that a larger one keeps more.
func TestResize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, t.TempDir(), "c", 8)
		r.wantHits(8, 0)
		r.Resize(3*blobCost, 200*entryMemory)
		synctest.Wait()
		r.want(3, 0)
		r.Resize(12*blobCost, 200*entryMemory)
		synctest.Wait()
		r.wantHits(12, 3)
		r.wantHits(12, 12)
	})
}

// TestGuesses checks that guesses get only the room that readers leave, and are not fetched if there is none.
func TestGuesses(t *testing.T) {
	for _, tc := range []struct{ read, wantLoads, wantKept int }{{8, 20, 4}, {14, 20, 2}, {16, 0, 0}} {
		inBubble(t, func(t *testing.T, dir string) {
			r := open(t, dir, "a", 16)
			r.wantHits(tc.read, 0)
			loads := 0
			for blob := 100; blob < 120; blob++ {
				must(t, r.Warm(t.Context(), key(blob), 0, blobSize, blobcache.Keep{Guess: true}, func(_ context.Context, dst []byte, _ uint32) error {
					loads++
					copy(dst, content(blob))
					return nil
				}))
			}
			if loads != tc.wantLoads {
				t.Errorf("%+v: %d guesses were loaded", tc, loads)
			}
			r.want(tc.read+tc.wantKept, 0)
			r.wantHits(tc.read, tc.read)
			if got := r.hit(119); got != (tc.wantKept > 0) {
				t.Errorf("%+v: the latest guess hits: %v", tc, got)
			}
		})
	}
}
