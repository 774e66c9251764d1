package vfs_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs"
)

// A meteredReader counts the bytes that are loaded from stores.
type meteredReader struct {
	vfs.BlobReader
	bytes atomic.Int64
}

func (m *meteredReader) FillFrom(ctx context.Context, source cluster.StoreID, g cluster.GroupID, c placement.Coded, off uint32, dst []byte) error {
	m.bytes.Add(int64(len(dst)))
	return m.BlobReader.FillFrom(ctx, source, g, c, off, dst)
}

// meteredEnv returns an env, and a function that stops it and returns the bytes it loaded.
func meteredEnv(t *testing.T, r cluster.ReadAhead) (e *env, loaded func() int) {
	m := new(meteredReader)
	e = newEnv(t, cluster.Class{Copies: 1, ReadAhead: r}, func(c *vfs.Config) {
		m.BlobReader, c.Blobs, c.CacheBytes = c.Blobs, m, 256<<20
	})
	return e, func() int {
		e.stop()
		return int(m.bytes.Load())
	}
}

// randomFile creates a file with one blob for every blobSize bytes.
func (e *env) randomFile(name string, size, blobSize int) (vfs.File, []byte) {
	f, data := e.create(name), make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(data)
	for off := 0; off < size; off += blobSize {
		e.write(f, uint64(off), data[off:min(size, off+blobSize)])
	}
	return f, data
}

func (e *env) preload(f vfs.File) {
	a, err := e.Getattr(req(), f)
	if err != nil {
		e.Fatal(err)
	}
	e.Preload(f, a)
}

func TestReadAheadByClass(t *testing.T) {
	const k = 1 << 10
	for _, c := range []struct {
		name, class string
		size        int
		open        bool
		reads       []int // offsets of 4 KiB reads
		want        int   // bytes loaded
	}{
		{"open small", "adaptive", 100 * k, true, nil, 100 * k},
		{"open and read small", "adaptive", 100 * k, true, []int{0, 40 * k}, 100 * k},
		{"read small", "adaptive", 100 * k, false, []int{0}, 100 * k},
		{"read inside small", "adaptive", 100 * k, false, []int{40 * k}, 4 * k},
		{"open large", "adaptive", 300 * k, true, nil, 0},
		{"sequential", "adaptive", 300 * k, false, []int{0, 4 * k}, 24 * k},
		{"sequential", "none", 100 * k, true, []int{0, 4 * k, 8 * k}, 12 * k},
		{"open", "1MiB", 300 * k, true, nil, 300 * k},
		{"first read", "1MiB", 3072 * k, true, []int{0}, 2048 * k},
		{"random", "1MiB", 3072 * k, true, []int{2000 * k, 400 * k}, 8 * k},
	} {
		t.Run(c.class+" "+c.name, func(t *testing.T) {
			class, err := cluster.ParseReadAhead(c.class)
			if err != nil {
				t.Fatal(err)
			}
			e, loaded := meteredEnv(t, class)
			f, data := e.randomFile("f", c.size, 1<<20)
			if c.open {
				e.preload(f)
			}
			for _, off := range c.reads {
				if !bytes.Equal(e.read(f, uint64(off), 4*k), data[off:off+4*k]) {
					t.Errorf("wrong data at %d", off)
				}
			}
			if got := loaded(); got != c.want {
				t.Errorf("loaded %d bytes, want %d", got, c.want)
			}
		})
	}
}

func TestPreloadPausesWithoutReads(t *testing.T) {
	e, loaded := meteredEnv(t, cluster.AdaptiveReadAhead)
	var files [3]vfs.File
	for i := range files {
		files[i], _ = e.randomFile(fmt.Sprint(i), 20<<10<<i, 1<<20)
	}
	for range 100 {
		e.preload(files[0])
	}
	e.preload(files[1])
	e.read(files[0], 0, 20<<10)
	e.preload(files[2])
	if got, want := loaded(), (20+80)<<10; got != want {
		t.Errorf("loaded %d bytes, want %d: the first and last file", got, want)
	}
}

// TestGlanceKeepsWhatIsRead looks at many files beside a dataset that is being read and takes most of the cache.
func TestGlanceKeepsWhatIsRead(t *testing.T) {
	const k, hotFiles = 1 << 10, 24
	for name, c := range map[string]struct {
		class string
		size  int
		reads int // of 128 KiB each
	}{"open": {"1MiB", 1024 * k, 0}, "fixed": {"1MiB", 2048 * k, 1}, "adaptive": {"adaptive", 2048 * k, 3}} {
		t.Run(name, func(t *testing.T) {
			class, err := cluster.ParseReadAhead(c.class)
			if err != nil {
				t.Fatal(err)
			}
			e := newEnv(t, cluster.Class{Copies: 1, ReadAhead: class}, func(c *vfs.Config) { c.CacheBytes = 32 << 20 })
			var hot []vfs.File
			for i := range hotFiles {
				f, _ := e.randomFile(fmt.Sprint("hot", i), 1024*k, 1<<20)
				hot = append(hot, f)
			}
			epoch := func() (loads uint64) {
				before, _ := e.Cache().Usage()
				for _, f := range hot {
					e.read(f, 0, 1024*k)
				}
				after, _ := e.Cache().Usage()
				return after.Misses + after.Prefetches - before.Misses - before.Prefetches
			}
			epoch()
			epoch()
			for i := range 20 {
				f, _ := e.randomFile(fmt.Sprint("other", i), c.size, 1<<20)
				e.preload(f)
				for n := range uint64(c.reads) {
					e.read(f, n*128*k, 128*k)
				}
			}
			if loads := epoch(); loads != 0 {
				t.Errorf("%d of the %d files that are being read were loaded again", loads, hotFiles)
			}
		})
	}
}

// TestLargeLocalFileIsCachedAtSecondRead reads a large file three times, on the node that stores it and on another.
func TestLargeLocalFileIsCachedAtSecondRead(t *testing.T) {
	const head, tail = 64, 32 // MiB
	for node, want := range map[cluster.NodeID]int64{"a": head + tail, "b": head + 2} {
		e := newEnv(t, strict, func(c *vfs.Config) { c.Node, c.Locator, c.CacheBytes, c.ReadAhead = node, storesOfB{}, 120<<20, -1 })
		f, data := e.randomFile("f", (head+tail)<<20, cluster.MaxBlob)
		readAll := func() {
			for off := 0; off < len(data); off += mebibyte {
				if !bytes.Equal(e.read(f, uint64(off), mebibyte), data[off:][:mebibyte]) {
					t.Fatalf("node %s returns wrong bytes at %d", node, off)
				}
			}
		}
		readAll()
		if got := e.cachedBytes() >> 20; got != want {
			t.Errorf("node %s caches %d MiB after the first read, want %d", node, got, want)
		}
		readAll()
		before := e.blobs.gets
		readAll()
		if got := e.blobs.gets - before; got != 0 {
			t.Errorf("the third read of node %s asked the stores %d times", node, got)
		}
	}
}
