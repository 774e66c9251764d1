package vfs_test

import (
	"bytes"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
)

// TestReadIsOfOneState: a read while a file is emptied and written again sees
// it empty or written, never the size of one and the bytes of the other.
func TestReadIsOfOneState(t *testing.T) {
	for _, size := range []int{5000, 50_000} {
		e := newEnv(t, strict, nil)
		f := e.create("f")
		done := make(chan struct{})
		go func() {
			defer close(done)
			p := fill('x', size)
			for range testtier.Pick(50, 500) {
				if _, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetSize}, true); err != nil {
					t.Error(err)
				}
				if _, err := e.Write(req(), f, 0, p); err != nil {
					t.Error(err)
				}
			}
		}()
		for writing := true; writing; {
			select {
			case <-done:
				writing = false
			default:
			}
			got := e.read(f, 0, 2*size)
			if len(got) != 0 && !bytes.Equal(got, fill('x', size)) {
				t.Errorf("%d bytes, beginning with %q", len(got), got[:1])
				break
			}
		}
		<-done
	}
}

// TestRelaxedMiss: a name is not said to be missing because this node is behind.
func TestRelaxedMiss(t *testing.T) { bubble.Test(t, testRelaxedMiss) }

func testRelaxedMiss(t *testing.T) {
	g := newGroup(t, relaxed, 50*time.Millisecond)
	e := open(t, g, &blobs{group: g, data: map[cluster.BlobID][]byte{}}, func(c *vfs.Config) { c.Stale = time.Hour })
	e.create("first")
	for _, name := range []string{"a", "b", "c"} {
		// Another front-end makes it.
		g.do(t, volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 1})
		if _, _, err := e.Lookup(req(), e.root(), name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestFencedCreate: a command that was refused because its writer is fenced is
// not executed again by another one.
func TestFencedCreate(t *testing.T) {
	e := newEnv(t, strict, nil)
	e.create("x")
	e.group.faults(func(cmd []byte) fault {
		env, _, err := fsm.ParseCommand(cmd)
		if err == nil && env.Kind == volume.KindCreate {
			e.group.faults(func([]byte) fault { return none })
			e.group.do(t, &fsm.FenceWriter{Writer: env.Writer})
		}
		return none
	})
	_, err := e.Create(req(), e.root(), "y", vfs.CreateArgs{Type: cluster.TypeRegular})
	if !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("create: %v", err)
	}
	if _, _, err := e.Lookup(req(), e.root(), "y"); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("lookup: %v", err)
	}
	e.create("y")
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
	e.write(f, 0, fill(1, size))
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
