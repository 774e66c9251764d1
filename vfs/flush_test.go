package vfs_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/vfstest"
)

// An interruptedPlacer lets a test act in the middle of a flush.
type interruptedPlacer struct {
	*blobs
	next   atomic.Pointer[func() error]
	stored atomic.Int32 // the puts that were passed on
}

// interrupt runs fn before the next put of dirty data. An error of fn fails that put.
func (p *interruptedPlacer) interrupt(fn func() error) { p.next.Store(&fn) }

func (p *interruptedPlacer) PutOwned(
	ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func(),
) (placement.Placed, []cluster.BlobID, error) {
	if fn := p.next.Swap(nil); fn != nil {
		if err := (*fn)(); err != nil {
			release()
			return placement.Placed{}, nil, err
		}
	}
	p.stored.Add(1)
	return p.blobs.PutOwned(ctx, g, copies, alloc, data, release)
}

func (p *interruptedPlacer) wantStored(t *testing.T, when string, want int32) {
	t.Helper()
	time.Sleep(time.Millisecond) // for the puts in the background
	if p.stored.Load() != want {
		t.Errorf("%s: %d blobs were stored, want %d", when, p.stored.Load(), want)
	}
}

func newInterruptedEnv(t *testing.T, class cluster.Class) (*env, *interruptedPlacer) {
	p := new(interruptedPlacer)
	return newEnv(t, class, func(c *vfs.Config) { p.blobs, c.Placer = c.Placer.(*blobs), p }), p
}

// smallBlobs is a relaxed class whose full blobs have a mebibyte.
var smallBlobs = cluster.Class{Consistency: cluster.Relaxed, Copies: 1, Unit: 1}

func (e *env) wantDirty(when string, f vfs.File, want vfs.DirtyCounts) {
	e.Helper()
	got := e.DirtyCounts(f)
	if got != want {
		e.Errorf("%s: got %+v, want %+v", when, got, want)
	}
}

// TestWritesDuringFlush flushes three writes, while two more overwrite the last of them and extend the file. Reads must
// see all five throughout. The later writes must stay in the buffer, and after a transient error the earlier ones too.
// Only one of the two writers is a user whose writes clear the set-user-id bit.
func TestWritesDuringFlush(t *testing.T) {
	const n = pooledWrite
	var root vfs.Cred
	for name, c := range map[string]struct {
		first, second vfs.Cred
		err           error
		after         vfs.DirtyCounts
	}{
		"user first":           {vfstest.Bob, root, nil, vfs.DirtyCounts{Writes: 2, Charged: 2 * n, Space: 2 * n}},
		"root first":           {root, vfstest.Bob, nil, vfs.DirtyCounts{Writes: 2, Charged: 2 * n, Space: 2 * n, Kill: true}},
		"user first, repeated": {vfstest.Bob, root, cluster.EAGAIN, vfs.DirtyCounts{Writes: 5, Charged: 5 * n, Space: 5 * n, Kill: true}},
		"root first, repeated": {root, vfstest.Bob, cluster.EAGAIN, vfs.DirtyCounts{Writes: 5, Charged: 5 * n, Space: 5 * n, Kill: true}},
	} {
		t.Run(name, func(t *testing.T) {
			e, placer := newInterruptedEnv(t, relaxed)
			f := e.create("f")
			if _, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o4666}, false); err != nil {
				t.Fatal(err)
			}
			write := func(cred vfs.Cred, b byte, blocks ...uint64) {
				for _, block := range blocks {
					if _, _, err := e.Write(vfs.NewRequest(t.Context(), cred), f, block*n, fill(b, n), vfs.Unstable); err != nil {
						t.Error(err)
					}
				}
			}
			want := slices.Concat(fill('a', 2*n), fill('b', 2*n))
			write(c.first, 'a', 0, 1, 2)
			placer.interrupt(func() error {
				e.wantContent(f, fill('a', 3*n))
				write(c.second, 'b', 2, 3)
				e.wantContent(f, want)
				e.wantDirty("during the flush", f, vfs.DirtyCounts{
					Writes: 2, Charged: 5 * n, Taken: 3 * n, Space: 5 * n, Kill: !c.second.Root(), Killing: !c.first.Root(),
				})
				return c.err
			})
			if _, err := e.Commit(req(), f); !errors.Is(err, c.err) {
				t.Fatalf("got %v, want %v", err, c.err)
			}
			e.wantDirty("after the flush", f, c.after)
			e.wantContent(f, want)

			e.mustCommit(f)
			e.wantDirty("after the next flush", f, vfs.DirtyCounts{})
			e.wantContent(f, want)
			stored, _ := e.view().Inode(f.Ino)
			if stored.Mode != 0o666 {
				t.Errorf("got the mode %o, want 666", stored.Mode)
			}
		})
	}
}

// TestFlushIsOneTracedCommand flushes two writes that were made at different times. The flush must store the time of the
// last write, without another command, and the request's trace must show the wait for Raft.
func TestFlushIsOneTracedCommand(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const latency = 5 * time.Nanosecond
		e := newEnv(t, relaxed, nil)
		f := e.create("f")
		for range 2 {
			time.Sleep(time.Millisecond)
			e.write(f, 0, []byte("data"), vfs.Unstable)
		}
		written := now()
		e.group.faults(func([]byte) fault {
			time.Sleep(latency)
			return none
		})
		r, trace := req(), new(optrace.Trace)
		trace.Start(trace.Client)
		r.SetTrace(trace)
		_, err := e.Commit(r, f)
		stored, _ := e.view().Inode(f.Ino)
		if err != nil || stored.Mtime != written || trace.Spent[optrace.Raft] != latency {
			t.Errorf("got %v, the time %d and the phases %v; want %d and %v in Raft", err, stored.Mtime, trace.Spent, written, latency)
		}
	})
}

// TestDataStaysUntilApplied commits dirty data, but fails to wait for the local replica. The data must stay in the buffer,
// because readers might not find it in the stored state.
func TestDataStaysUntilApplied(t *testing.T) {
	e := newEnv(t, relaxed, nil)
	f := e.create("f")
	e.write(f, 0, []byte("data"), vfs.Unstable)
	e.before(volume.KindCommitExtents, sync.OnceFunc(func() { e.group.failWait.Store(true) }))
	_, err := e.Commit(req(), f)
	e.wantErrno(err, cluster.EAGAIN)
	e.wantDirty("after the flush", f, vfs.DirtyCounts{Writes: 1, Charged: 4, Space: 4})
}

// TestFlushAfterLoss loses a file's dirty data, and writes again. A flush must fail while it cannot advance the change
// attribute, and must commit the new data once it can.
func TestFlushAfterLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, placer := newInterruptedEnv(t, relaxed)
		f := e.create("f")
		e.write(f, 0, fill('a', pooledWrite), vfs.Unstable)
		placer.interrupt(func() error { return cluster.EIO })
		_, err := e.Commit(req(), f)
		e.wantErrno(err, cluster.EIO)

		e.write(f, 0, []byte("data"), vfs.Unstable)
		e.before(volume.KindSetAttr, sync.OnceFunc(func() { e.group.failWait.Store(true) }))
		_, err = e.Commit(req(), f)
		e.wantErrno(err, cluster.EAGAIN)

		e.mustCommit(f)
		e.wantDirty("after the flush", f, vfs.DirtyCounts{})
		e.wantContent(f, []byte("data"))
	})
}

// TestFencedFlushIsNotRepeated fences the writer during a flush that then fails with a transient error. The data must be
// discarded, because the client may have written newer data through another front-end.
func TestFencedFlushIsNotRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, placer := newInterruptedEnv(t, relaxed)
		f := e.create("f")
		e.write(f, 0, fill('a', pooledWrite), vfs.Unstable)
		placer.interrupt(func() error {
			writers := e.group.leader.Writers()
			e.group.do(t, &fsm.FenceWriter{Writer: writers[len(writers)-1].ID})
			_, _ = e.Create(req(), e.root(), "g", vfs.CreateArgs{Type: cluster.TypeRegular}) // notices the fence
			return cluster.EAGAIN
		})
		_, err := e.Commit(req(), f)
		e.wantErrno(err, cluster.EAGAIN)
		e.wantDirty("after the flush", f, vfs.DirtyCounts{})
	})
}

// TestFlushOfRemovedFileKeepsVerifier removes a file during its flush. Nobody can miss that data, so clients must not be
// made to resend the data of other files.
func TestFlushOfRemovedFileKeepsVerifier(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, placer := newInterruptedEnv(t, relaxed)
		f, other := e.create("f"), e.create("other")
		before := e.write(f, 0, fill('a', pooledWrite), vfs.Unstable)
		placer.interrupt(func() error {
			e.group.do(t, volume.Remove{Dir: cluster.RootIno, Name: "f"})
			time.Sleep(time.Second) // for the reaper
			return nil
		})
		_, err := e.Commit(req(), f)
		e.wantErrno(err, cluster.ESTALE)
		after := e.write(other, 0, []byte("data"), vfs.Unstable)
		if after != before {
			t.Errorf("the verifier has changed from %x to %x", before, after)
		}
	})
}

// TestRepeatedFlushStoresItsPiecesAgain streams one blob before a flush that fails, and another during it. The failure
// gives up the id of the first blob, so the next flush must store that blob again, but not the second.
func TestRepeatedFlushStoresItsPiecesAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, placer := newInterruptedEnv(t, smallBlobs)
		f := e.create("f")
		e.write(f, 0, fill('a', mebibyte), vfs.Unstable)
		e.write(f, 2*mebibyte, fill('c', pooledWrite), vfs.Unstable)
		placer.wantStored(t, "before the flush", 1)
		placer.interrupt(func() error {
			e.write(f, mebibyte, fill('b', mebibyte), vfs.Unstable)
			return cluster.EAGAIN
		})
		_, err := e.Commit(req(), f)
		e.wantErrno(err, cluster.EAGAIN)
		placer.wantStored(t, "after the failure", 2)
		e.mustCommit(f)
		placer.wantStored(t, "after the next flush", 4)
		e.wantContent(f, slices.Concat(fill('a', mebibyte), fill('b', mebibyte), fill('c', pooledWrite)))
	})
}

// TestFlushKeepsBlobsWhileSpaceReturns lets one of a flush's three blobs wait for space, and then overwrites parts of
// all three. The next flush must store only what is missing. In the end, no blob may hold back the low-water mark,
// also if the space does not return.
func TestFlushKeepsBlobsWhileSpaceReturns(t *testing.T) {
	for _, outcome := range []error{nil, cluster.ENOSPC} {
		bubble.Test(t, func(t *testing.T) {
			e, placer := newInterruptedEnv(t, smallBlobs)
			f, want := e.create("f"), make([]byte, 3*mebibyte+pooledWrite)
			write := func(off uint64, p []byte) {
				e.write(f, off, p, vfs.Unstable)
				copy(want[off:], p)
			}
			write(0, fill('a', mebibyte))
			for _, off := range []uint64{2 * mebibyte, 3 * mebibyte} {
				write(off, fill('b', pooledWrite))
				write(off+100, fill('c', 100))
			}
			placer.wantStored(t, "before the flush", 1)
			for range 2 {
				placer.interrupt(func() error { return vfs.ErrSpaceReturning })
				_, err := e.Commit(req(), f)
				e.wantErrno(err, cluster.EAGAIN)
				placer.wantStored(t, "while space returns", 2)
			}
			for _, off := range []uint64{0, 2 * mebibyte, 3 * mebibyte} {
				write(off+10, []byte("later"))
			}
			placer.interrupt(func() error { return outcome })
			if _, err := e.Commit(req(), f); !errors.Is(err, outcome) {
				t.Fatalf("got %v, want %v", err, outcome)
			}
			if outcome == nil {
				placer.wantStored(t, "in the end", 3)
				e.wantContent(f, want)
			}
			e.create("g") // the command carries the mark
			writers := e.group.leader.Writers()
			if mark := writers[len(writers)-1].LowWater; mark <= uint32(placer.stored.Load()) {
				t.Errorf("the low-water mark is %d after %d blobs", mark, placer.stored.Load())
			}
		})
	}
}

// TestStreamingStoresAlignedBlobs allows one transfer at a time. A write must stream only full blobs that begin at a
// multiple of their size, and only while that transfer is free.
func TestStreamingStoresAlignedBlobs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, placer := newInterruptedEnv(t, smallBlobs)
		if !e.LeaveOneTransfer() {
			t.Fatal("transfers are in progress")
		}
		f, data := e.create("f"), fill('a', mebibyte)
		e.write(f, mebibyte/2, data, vfs.Unstable)
		placer.wantStored(t, "halves of two blobs", 0)

		resume := make(chan struct{})
		placer.interrupt(func() error {
			<-resume
			return nil
		})
		e.write(f, 0, data[:mebibyte/2], vfs.Unstable)
		synctest.Wait()
		e.write(f, 4*mebibyte, data, vfs.Unstable)
		close(resume)
		placer.wantStored(t, "two blobs at once", 1)

		e.write(f, 8*mebibyte, data, vfs.Unstable)
		placer.wantStored(t, "after the transfer", 2)
	})
}
