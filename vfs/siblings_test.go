package vfs_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

const (
	siblingSize = 68 << 10 // too large to be loaded with its neighbours in a blob
	seekTime    = 10 * time.Millisecond
	// firstPlan is the read in a small directory that starts read-ahead, of twice as many files.
	firstPlan = 8
)

// A siblingEnv has a directory of uncached files on a seekingDisk.
type siblingEnv struct {
	*env
	disk  *seekingDisk
	files []vfs.File // sorted by name, which is not the order of their creation
}

func siblingName(i int) string { return fmt.Sprintf("%03d", i) }

func newSiblingEnv(t *testing.T, count, size int, cacheBytes int64) *siblingEnv {
	e := &siblingEnv{disk: new(seekingDisk), files: make([]vfs.File, count)}
	e.env = newEnv(t, strict, func(c *vfs.Config) {
		e.disk.BlobReader, c.Blobs, c.CacheBytes = c.Blobs, e.disk, cacheBytes
		c.TouchEvery, c.ReleaseEvery = time.Minute, time.Hour
	})
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(count) {
		e.files[i] = e.create(siblingName(i))
		e.write(e.files[i], 0, bytes.Repeat([]byte{byte(e.files[i].Ino)}, size))
		e.setMode(e.files[i], 0o644)
	}
	return e
}

func (e *siblingEnv) setMode(f vfs.File, mode uint32) {
	if _, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetMode, Mode: mode}, false); err != nil {
		e.Fatal(err)
	}
}

// readEach reads the first n bytes of files as an ordinary user, without opening them.
func (e *siblingEnv) readEach(files []vfs.File, n int) {
	for _, f := range files {
		for off := 0; off < n; off += siblingSize {
			d, err := e.Read(vfs.NewRequest(e.Context(), vfs.Cred{UID: 7, GID: 7}), f, uint64(off), siblingSize)
			if err != nil {
				e.Error(err)
				return
			}
			if bytes.Count(bytes.Join(d.Bufs, nil), []byte{byte(f.Ino)}) != siblingSize {
				e.Errorf("inode %d has wrong bytes at %d", f.Ino, off)
			}
			d.Release()
			time.Sleep(time.Microsecond) // the background work runs during the round trip
		}
	}
}

// wantLoaded checks how many times siblingSize bytes have been loaded.
func (e *siblingEnv) wantLoaded(want int) {
	e.Helper()
	time.Sleep(2 * seekTime)
	if got := e.disk.bytes.Load(); got != int64(want*siblingSize) {
		e.Errorf("loaded %.1f times %d bytes, want %d times", float64(got)/siblingSize, siblingSize, want)
	}
}

func (e *siblingEnv) listed(dir vfs.File) (files []vfs.File) {
	_, err := e.ReadDir(req(), dir, 0, false, func(d *vfs.Dirent) bool {
		files = append(files, d.File)
		return true
	})
	if err != nil {
		e.Fatal(err)
	}
	return files
}

// TestFilesInOrder reads a cold directory in order. Its readers must rarely wait, and each file must be loaded once.
func TestFilesInOrder(t *testing.T) {
	const count = 90
	for name, parts := range map[string]func(*siblingEnv) [][]vfs.File{
		"sorted":        func(e *siblingEnv) [][]vfs.File { return [][]vfs.File{e.files} },
		"listed":        func(e *siblingEnv) [][]vfs.File { return [][]vfs.File{e.listed(e.root())} },
		"snapshot":      func(e *siblingEnv) [][]vfs.File { return [][]vfs.File{e.listed(e.root().At(e.takeSnapshot("s")))} },
		"three readers": func(e *siblingEnv) [][]vfs.File { return slices.Collect(slices.Chunk(e.files, count/3)) },
	} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newSiblingEnv(t, count, siblingSize, 64<<20)
			var readers sync.WaitGroup
			all := parts(e)
			began := time.Now()
			for _, files := range all {
				readers.Go(func() { e.readEach(files, siblingSize) })
			}
			readers.Wait()
			if waits := time.Since(began) / seekTime; waits > 14 {
				t.Errorf("%d files took %d waits in a row", count, waits)
			}
			e.wantLoaded(count)
		})
	}
}

// TestSiblingsThatAreLeftOut changes an indexed directory just before read-ahead starts in it.
func TestSiblingsThatAreLeftOut(t *testing.T) {
	const victim = firstPlan + 2
	for name, c := range map[string]struct {
		change  func(*siblingEnv)
		leftOut int
	}{
		"forbidden file":      {func(e *siblingEnv) { e.setMode(e.files[victim], 0o600) }, 1},
		"forbidden directory": {func(e *siblingEnv) { e.setMode(e.root(), 0o700) }, 2 * firstPlan},
		"large":               {func(e *siblingEnv) { e.write(e.files[victim], cluster.MaxBlob, []byte{1}) }, 1},
		"no read-ahead": {func(e *siblingEnv) {
			e.group.do(e, volume.SetClass{Ino: e.files[victim].Ino, Class: cluster.Class{Copies: 1, ReadAhead: cluster.NoReadAhead}})
		}, 1},
		"moved": {func(e *siblingEnv) {
			other, err := e.Create(req(), e.root(), "other", newDirectory)
			if err == nil {
				_, _, err = e.Rename(req(), e.root(), siblingName(victim), other.File, "f")
			}
			if err != nil {
				e.Fatal(err)
			}
		}, 1},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newSiblingEnv(t, 4*firstPlan, siblingSize, 64<<20)
			e.readEach(e.files[:firstPlan-1], siblingSize)
			c.change(e)
			e.readEach(e.files[firstPlan-1:firstPlan], siblingSize)
			e.wantLoaded(3*firstPlan - c.leftOut)
		})
	}
}

// TestSiblingsStayUnused stops reading early. A purge rule must see no use of the files that were only read ahead.
func TestSiblingsStayUnused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newSiblingEnv(t, 4*firstPlan, siblingSize, 64<<20)
		time.Sleep(10 * time.Second)
		e.readEach(e.files[:firstPlan], siblingSize)
		e.wantLoaded(3 * firstPlan)
		if used, err := e.FilesInUse(1, []cluster.Ino{e.files[firstPlan].Ino}); err != nil || len(used) > 0 {
			t.Errorf("the files in use are %v; error: %v", used, err)
		}
		time.Sleep(time.Minute)
		for i, f := range e.files {
			a, _ := e.view().Inode(f.Ino)
			if touched := a.Atime > a.Btime; touched != (i < firstPlan) {
				t.Errorf("file %d was created at %d and has the access time %d", i, a.Btime, a.Atime)
			}
		}
	})
}

// TestSiblingBytes checks how much is loaded for readers of headers and of whole files, and with a small cache.
func TestSiblingBytes(t *testing.T) {
	const count = 2 * firstPlan
	for name, c := range map[string]struct{ size, read, cache, want int }{ // in units of siblingSize
		"headers":     {4, 1, 1024, count},
		"whole files": {4, 4, 1024, 4 * count},
		"small cache": {1, 1, 3 * 16, firstPlan + 3},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newSiblingEnv(t, count, c.size*siblingSize, int64(c.cache*siblingSize))
			e.readEach(e.files[:firstPlan], c.read*siblingSize)
			e.wantLoaded(c.want)
		})
	}
}

// TestWindowGrowsWhileReaderWaits reads half of a file. The window must grow for a reader that is faster than
// the disk, but leave room in the disk's queue. It must not grow for a slower reader.
func TestWindowGrowsWhileReaderWaits(t *testing.T) {
	const frames, ordinary, halfQueue = 24, 8, 16
	for name, pause := range map[string]time.Duration{"fast": time.Microsecond, "slow": 2 * seekTime} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newSiblingEnv(t, 0, 0, 512<<20)
			f, data := e.randomFile("f", 2*frames*mebibyte, cluster.MaxBlob)
			peak := 0
			for off := 0; off < frames*mebibyte; off += mebibyte {
				time.Sleep(pause)
				if !bytes.Equal(e.read(f, uint64(off), mebibyte), data[off:off+mebibyte]) {
					t.Fatalf("wrong data at %d", off)
				}
				synctest.Wait()
				peak = max(peak, e.ReadQueues()[vfs.Source{Kind: vfs.FromStore, ID: 1}].Running)
			}
			ahead := e.disk.requests.Load() - frames
			if grown := ahead > ordinary; grown != (pause < seekTime) || peak > halfQueue+ordinary {
				t.Errorf("%d MiB are ahead of the reader, and up to %d MiB were in flight", ahead, peak)
			}
		})
	}
}
