package vfs_test

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs"
)

// A hookedPlacer lets a test take over the puts of dirty data.
type hookedPlacer struct {
	*blobs
	// hook, if set, gets the data of each put and the duty to release it. Nothing is stored then.
	hook atomic.Pointer[func(data [][]byte, release func()) error]
}

func (p *hookedPlacer) PutOwned(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placement.Placed, []cluster.BlobID, error) {
	hook := p.hook.Load()
	if hook == nil {
		return p.blobs.PutOwned(ctx, g, copies, alloc, data, release)
	}
	n := 0
	for _, part := range data {
		n += len(part)
	}
	if err := (*hook)(data, release); err != nil {
		return placement.Placed{}, nil, err
	}
	placed, abandoned, err := p.blobs.Put(ctx, g, copies, alloc, [][]byte{{0}})
	placed.Len = uint32(n)
	return placed, abandoned, err
}

func (p *hookedPlacer) set(hook func(data [][]byte, release func()) error) { p.hook.Store(&hook) }

func newHookedEnv(t *testing.T) (*env, *hookedPlacer) {
	p := new(hookedPlacer)
	return newEnv(t, relaxed, func(c *vfs.Config) { p.blobs, c.Placer = c.Placer.(*blobs), p }), p
}

const mebibyte = 1 << 20

// fill makes unstable writes of a mebibyte each, in which every byte is b.
func (e *env) fill(f vfs.File, writes int, b byte) {
	data := bytes.Repeat([]byte{b}, mebibyte)
	for i := range uint64(writes) {
		e.write(f, i*mebibyte, data, vfs.Unstable)
	}
}

func (e *env) mustCommit(f vfs.File) {
	e.Helper()
	if _, err := e.Commit(req(), f); err != nil {
		e.Fatal(err)
	}
}

// TestRelaxedWriteAllocations counts the bytes that a stream of unstable writes allocates, once
// the first flush has filled the pool.
func TestRelaxedWriteAllocations(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector makes pools drop buffers")
	}
	e, placer := newHookedEnv(t)
	placer.set(func(_ [][]byte, release func()) error {
		release()
		return nil
	})
	f := e.create("f")
	e.fill(f, 64, 1)
	const writes = 512
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	e.fill(e.create("g"), writes, 2)
	runtime.ReadMemStats(&after)
	perByte := float64(after.TotalAlloc-before.TotalAlloc) / (writes * mebibyte)
	t.Logf("%.3f bytes allocated per byte", perByte)
	if perByte > 0.3 {
		t.Error("want at most 0.3")
	}
}

// TestDirtyMemoryOutlastsItsUsers lets a read, a put or a repeated flush use dirty data after a flush
// has ended. Writes to another file, which take buffers from the pool, must not change that data.
func TestDirtyMemoryOutlastsItsUsers(t *testing.T) {
	read := func(e *env, f vfs.File) [][]byte {
		d, err := e.Read(req(), f, 0, 2*mebibyte)
		if err != nil {
			e.Error(err)
			return nil
		}
		e.Cleanup(d.Release)
		return d.Bufs
	}
	slowPut := func(writes int) func(*env, *hookedPlacer, vfs.File) [][]byte {
		return func(e *env, p *hookedPlacer, f vfs.File) (held [][]byte) {
			p.set(func(data [][]byte, release func()) error {
				held = data
				e.Cleanup(release)
				return nil
			})
			e.fill(f, writes, 1)
			e.mustCommit(f)
			return held
		}
	}
	for name, use := range map[string]func(*env, *hookedPlacer, vfs.File) [][]byte{
		"read before the flush": func(e *env, _ *hookedPlacer, f vfs.File) [][]byte {
			e.fill(f, 2, 1)
			held := read(e, f)
			e.mustCommit(f)
			return held
		},
		"read during the flush": func(e *env, p *hookedPlacer, f vfs.File) (held [][]byte) {
			p.set(func(_ [][]byte, release func()) error {
				held = read(e, f)
				release()
				return nil
			})
			e.fill(f, 2, 1)
			e.mustCommit(f)
			return held
		},
		"put of the flush": slowPut(2),
		"streamed put":     slowPut(4),
		"repeated flush": func(e *env, p *hookedPlacer, f vfs.File) [][]byte {
			p.set(func(_ [][]byte, release func()) error {
				release()
				return cluster.EAGAIN
			})
			e.fill(f, 2, 1)
			_, err := e.Commit(req(), f)
			e.wantErrno(err, cluster.EAGAIN)
			return read(e, f)
		},
	} {
		t.Run(name, func(t *testing.T) {
			e, placer := newHookedEnv(t)
			held := use(e, placer, e.create("f"))
			placer.hook.Store(nil)
			for i := range 64 { // the pool may have buffers of earlier tests
				e.fill(e.create(fmt.Sprint("other", i)), 1, 2)
			}
			if data := bytes.Join(held, nil); len(data) == 0 || bytes.Count(data, []byte{1}) != len(data) {
				t.Errorf("%d of %d bytes are intact", bytes.Count(data, []byte{1}), len(data))
			}
		})
	}
}

// pooledWrite is the length of a write that gets a pooled buffer, and is too long to be stored inline.
const pooledWrite = 32 << 10

// borrow reads a byte of f, and returns the function that ends the read.
func (e *env) borrow(f vfs.File, off uint64) (release func()) {
	e.Helper()
	d, err := e.Read(req(), f, off, 1)
	if err != nil {
		e.Error(err)
		return func() {}
	}
	return d.Release
}

func (e *env) wantRecycled(buffers []*bufpool.Buffer, want bool) {
	e.Helper()
	if len(buffers) == 0 {
		e.Error("the writes have no pooled buffers")
	}
	for _, buf := range buffers {
		recycled := buf.B == nil
		if recycled != want {
			e.Errorf("got recycled %v, want %v", recycled, want)
		}
	}
}

// TestFlushRecyclesUnlessLent writes twice to a file that begins with a hole. The flush must return both buffers to the
// pool, unless a read or a put still uses the data.
func TestFlushRecyclesUnlessLent(t *testing.T) {
	const hole, data = 0, pooledWrite
	for name, c := range map[string]struct {
		between  func(*env, vfs.File)
		put      func(e *env, f vfs.File, release func())
		recycled bool
	}{
		"unused":         {recycled: true},
		"finished read":  {between: func(e *env, f vfs.File) { e.borrow(f, data)() }, recycled: true},
		"read of a hole": {between: func(e *env, f vfs.File) { e.Cleanup(e.borrow(f, hole)) }, recycled: true},
		"slow read":      {between: func(e *env, f vfs.File) { e.Cleanup(e.borrow(f, data)) }},
		"slow put":       {put: func(e *env, _ vfs.File, release func()) { e.Cleanup(release) }},
		"slow read during the flush": {put: func(e *env, f vfs.File, release func()) {
			e.Cleanup(e.borrow(f, data))
			release()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			e, placer := newHookedEnv(t)
			f := e.create("f")
			e.write(f, data, fill(1, pooledWrite), vfs.Unstable)
			if c.between != nil {
				c.between(e, f)
			}
			e.write(f, data+pooledWrite, fill(2, pooledWrite), vfs.Unstable)
			if c.put != nil {
				placer.set(func(_ [][]byte, release func()) error {
					c.put(e, f, release)
					return nil
				})
			}
			buffers := e.DirtyBuffers(f)
			e.mustCommit(f)
			e.wantRecycled(buffers, c.recycled)
		})
	}
}

// TestWritesDuringFlushHaveTheirOwnLoans writes while a flush is in progress, and may keep reading that write. Such a read
// must hold back the buffers of the next flush, and not those of the first.
func TestWritesDuringFlushHaveTheirOwnLoans(t *testing.T) {
	for _, reading := range []bool{false, true} {
		e, placer := newInterruptedEnv(t, relaxed)
		f := e.create("f")
		e.write(f, 0, fill(1, pooledWrite), vfs.Unstable)
		placer.interrupt(func() error {
			e.write(f, pooledWrite, fill(2, pooledWrite), vfs.Unstable)
			if reading {
				t.Cleanup(e.borrow(f, pooledWrite))
			}
			return nil
		})
		for _, recycled := range []bool{true, !reading} {
			buffers := e.DirtyBuffers(f)
			e.mustCommit(f)
			e.wantRecycled(buffers, recycled)
		}
	}
}

// TestReadsReuseEvictedBuffers reads a file again and again through a cache that keeps nothing. Each released read must
// return its buffers, so that the next one need not allocate.
func TestReadsReuseEvictedBuffers(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector makes pools drop buffers")
	}
	const size, reads = 128 << 10, 64
	e := newEnv(t, strict, func(c *vfs.Config) { c.CacheBytes = 1 })
	f := e.create("f")
	e.write(f, 0, fill(1, size), vfs.FileSync)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range reads {
		d, err := e.Read(req(), f, 0, size)
		if err != nil {
			t.Fatal(err)
		}
		d.Release()
	}
	runtime.ReadMemStats(&after)
	perByte := float64(after.TotalAlloc-before.TotalAlloc) / (reads * size)
	if perByte > 0.5 {
		t.Errorf("%.3f bytes allocated per byte, want at most 0.5", perByte)
	}
}
