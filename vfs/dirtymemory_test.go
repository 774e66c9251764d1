package vfs_test

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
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
