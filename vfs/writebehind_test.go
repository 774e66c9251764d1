package vfs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

// A stalledPlacer stores no dirty data until resume is closed.
type stalledPlacer struct {
	*blobs
	resume chan struct{}
	puts   atomic.Int32
}

func (p *stalledPlacer) PutOwned(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placement.Placed, []cluster.BlobID, error) {
	p.puts.Add(1)
	<-p.resume
	return p.blobs.PutOwned(ctx, g, copies, alloc, data, release)
}

func TestWritesOverlapFlush(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size, buffered, writes = 32 << 10, 8, 12
		p := &stalledPlacer{resume: make(chan struct{})}
		e := newEnv(t, relaxed, func(c *vfs.Config) {
			p.blobs, c.Placer, c.HeldFile = c.Placer.(*blobs), p, buffered*size
		})
		f, data := e.create("f"), fill('w', size)
		var done atomic.Int32
		var writers sync.WaitGroup
		for i := range uint64(writes) {
			writers.Go(func() {
				e.write(f, i*size, data, vfs.Unstable)
				done.Add(1)
			})
			synctest.Wait()
			if i == buffered/2 && p.puts.Load() == 0 {
				t.Error("no flush began when the buffer was half full")
			}
		}
		if got := done.Load(); got != buffered {
			t.Errorf("%d writes were buffered during the flush, want %d", got, buffered)
		}
		close(p.resume)
		writers.Wait()
		if _, err := e.Commit(req(), f); err != nil || !bytes.Equal(e.read(f, 0, writes*size), bytes.Repeat(data, writes)) {
			t.Errorf("the file lacks data after a commit that returned %v", err)
		}
	})
}

// A distantPlacer needs a second for each blob.
type distantPlacer struct{ *blobs }

func (p distantPlacer) PutOwned(
	ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func(),
) (placement.Placed, []cluster.BlobID, error) {
	time.Sleep(time.Second)
	return p.blobs.PutOwned(ctx, g, copies, alloc, data, release)
}

// The sizes of a checkpoint: bytes in a write, writes that fit the buffer, ranks, and writes of each rank.
const burstWrite, burstBuffered, burstRanks, burstWrites = 32 << 10, 64, 120, 8

// startCheckpoint has the ranks of user 1 write a file each to a distantPlacer, on the fake clock.
func startCheckpoint(t *testing.T) (e *env, ranks *sync.WaitGroup) {
	e = newEnv(t, relaxed, func(c *vfs.Config) {
		c.Placer, c.HeldTotal = distantPlacer{c.Placer.(*blobs)}, burstBuffered*burstWrite
	})
	ranks = new(sync.WaitGroup)
	for rank := range burstRanks {
		f := e.create(fmt.Sprint(rank))
		ranks.Go(func() {
			for i := range uint64(burstWrites) {
				e.writeAs(1, f, i*burstWrite)
			}
			if _, err := e.Commit(req(), f); err != nil {
				t.Error(err)
			}
		})
	}
	synctest.Wait()
	return e, ranks
}

func (e *env) writeAs(uid uint32, f vfs.File, off uint64) {
	if _, _, err := e.Write(vfs.NewRequest(e.Context(), vfs.Cred{UID: uid}), f, off, fill('w', burstWrite), vfs.Unstable); err != nil {
		e.Error(err)
	}
}

// TestCheckpointKeepsBufferInFlight has more ranks write than the buffer has room for. On average, at
// least two thirds of the buffer must be on their way to the stores.
func TestCheckpointKeepsBufferInFlight(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		_, ranks := startCheckpoint(t)
		ranks.Wait()
		if inFlight := burstRanks * burstWrites / time.Since(began).Seconds(); inFlight < burstBuffered*2/3 {
			t.Errorf("%.0f of %d buffered writes were in flight", inFlight, burstBuffered)
		}
	})
}

// TestUsersTakeTurnsAtBuffer has another user write during a checkpoint. That write must get the first
// space that becomes free, and the queue must name the checkpoint's user.
func TestUsersTakeTurnsAtBuffer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, ranks := startCheckpoint(t)
		defer ranks.Wait()
		if q := e.DirtyQueue(); q.Waiting <= burstBuffered || q.Busiest.User != ioqueue.Client(1) {
			t.Errorf("the queue has %+v", q)
		}
		began := time.Now()
		e.writeAs(2, e.create("other"), 0)
		if took := time.Since(began); took > 1500*time.Millisecond {
			t.Errorf("the write waited for %v, and a flush takes 1s", took)
		}
	})
}

// A userPlacer counts the blobs that are not stored for user 7.
type userPlacer struct {
	*blobs
	puts, others atomic.Int32
}

func (p *userPlacer) PutOwned(
	ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func(),
) (placement.Placed, []cluster.BlobID, error) {
	p.count(ctx)
	return p.blobs.PutOwned(ctx, g, copies, alloc, data, release)
}

func (p *userPlacer) Put(
	ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte,
) (placement.Placed, []cluster.BlobID, error) {
	p.count(ctx)
	return p.blobs.Put(ctx, g, copies, alloc, data)
}

func (p *userPlacer) count(ctx context.Context) {
	p.puts.Add(1)
	if ioqueue.UserOf(ctx) != ioqueue.Client(7) {
		p.others.Add(1)
	}
}

// TestPutsAreForTheWriter has a user write a full blob and a small one, which another user commits. The stores
// must see the writer, whether a blob is written through, streamed or flushed.
func TestPutsAreForTheWriter(t *testing.T) {
	for _, class := range []cluster.Class{strict, relaxed} {
		p := new(userPlacer)
		e := newEnv(t, class, func(c *vfs.Config) { p.blobs, c.Placer = c.Placer.(*blobs), p })
		f, data := e.create("f"), fill('w', cluster.MaxBlob+burstWrite)
		_, _, writeErr := e.Write(vfs.NewRequest(e.Context(), vfs.Cred{UID: 7}), f, 0, data, vfs.Unstable)
		_, err := e.Commit(req(), f)
		if writeErr != nil || err != nil || p.puts.Load() < 2 || p.others.Load() > 0 {
			t.Errorf("%v: %d of %d puts were for others; errors: %v, %v", class.Consistency, p.others.Load(), p.puts.Load(), writeErr, err)
		}
	}
}

// A classPlacer applies its fault to the blobs with three copies.
type classPlacer struct {
	*blobs
	fault atomic.Pointer[poolFault]
	puts  atomic.Int32 // with three copies
}

func (p *classPlacer) PutOwned(
	ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func(),
) (placement.Placed, []cluster.BlobID, error) {
	defer release()
	return p.Put(ctx, g, copies, alloc, data)
}

func (p *classPlacer) Put(
	ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte,
) (placement.Placed, []cluster.BlobID, error) {
	if copies == 3 {
		p.puts.Add(1)
		if err := meet(ctx, &p.fault); err != nil {
			return placement.Placed{}, nil, err
		}
	}
	return p.blobs.Put(ctx, g, copies, alloc, data)
}

// newClassEnv returns a front-end with a write buffer of limit bytes, and a file whose puts meet a fault.
func newClassEnv(t *testing.T, limit int64, fault poolFault) (*env, *classPlacer, vfs.File) {
	p := new(classPlacer)
	p.fault.Store(&fault)
	e := newEnv(t, relaxed, func(c *vfs.Config) {
		p.blobs, c.Placer, c.HeldTotal = c.Placer.(*blobs), p, limit
		c.ReleaseEvery, c.TouchEvery = time.Minute, time.Minute
	})
	f := e.create("blocked")
	e.group.do(t, volume.SetClass{Ino: f.Ino, Class: cluster.Class{Consistency: cluster.Relaxed, Copies: 3}})
	return e, p, f
}

// wantWrite makes an unstable write, whose reply must have a stability.
func (e *env) wantWrite(f vfs.File, off uint64, p []byte, want vfs.Stability) {
	e.Helper()
	if got, _, err := e.Write(req(), f, off, p, vfs.Unstable); got != want || err != nil {
		e.Fatalf("the write at %d returned stability %v and %v, want %v", off, got, err, want)
	}
}

// wantCommitted commits a file, which must then have a verifier and some contents.
func (e *env) wantCommitted(f vfs.File, verifier vfs.Verifier, data []byte) {
	e.Helper()
	if got, err := e.Commit(req(), f); got != verifier || err != nil {
		e.Fatalf("the commit returned verifier %v and %v, want %v", got, err, verifier)
	}
	for off := 0; off < len(data); off += burstWrite {
		if !bytes.Equal(e.read(f, uint64(off), burstWrite), data[off:off+burstWrite]) {
			e.Fatalf("inode %d has wrong bytes at %d", f.Ino, off)
		}
	}
}

// TestBlockedClassTakesHalfOfBuffer writes to a class whose puts fail. It must get half of the buffer and then EAGAIN,
// while another class streams through the rest. After the repair it must have lost nothing, and get the whole buffer.
func TestBlockedClassTakesHalfOfBuffer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const mib, buffered = 1 << 20, 10
		e, p, blocked := newClassEnv(t, buffered*mib, failWith(cluster.EAGAIN))
		data := fill('b', mib)
		var verifier vfs.Verifier
		for i := range uint64(buffered / 2) {
			verifier = e.write(blocked, i*mib, data, vfs.Unstable)
			synctest.Wait() // for the streamed put
		}
		began := time.Now()
		if _, _, err := e.Write(req(), blocked, 0, data, vfs.Unstable); !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("a write beyond half of the buffer returned %v", err)
		}
		other, puts := e.create("other"), p.puts.Load()
		for range 2 * buffered {
			e.wantWrite(other, 0, data, vfs.Unstable)
			synctest.Wait()
		}
		if took, retries := time.Since(began), p.puts.Load()-puts; took > 0 || retries > 0 {
			t.Errorf("the writes took %v, and caused %d puts of the blocked class", took, retries)
		}
		e.wantCommitted(other, verifier, data)
		p.fault.Store(nil)
		newer := fill('n', mib) // the older dirty bytes must not be committed over it
		e.wantWrite(blocked, 0, newer, vfs.FileSync)
		e.wantCommitted(blocked, verifier, append(newer, fill('b', (buffered/2-1)*mib)...))
		for range buffered {
			e.wantWrite(blocked, 0, data, vfs.Unstable)
		}
		if used := e.DirtyQueue().Bytes; used != buffered*mib {
			t.Errorf("the repaired class has buffered %d bytes", used)
		}
	})
}

// TestWritesBypassStalledBuffer fills the whole buffer with a class whose puts then fail or hang. The writes of
// another class must be committed directly after one short wait, and be buffered again after the repair.
func TestWritesBypassStalledBuffer(t *testing.T) {
	for name, c := range map[string]struct {
		fault poolFault
		wait  time.Duration
	}{
		"fails": {fault: failWith(cluster.EAGAIN), wait: 250 * time.Millisecond},
		"hangs": {fault: delay(time.Minute), wait: 2 * time.Second},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			const buffered = 8
			e, p, blocked := newClassEnv(t, buffered*burstWrite, c.fault)
			stuck, data := fill('b', buffered*burstWrite), fill('o', burstWrite)
			verifier := e.write(blocked, 0, stuck, vfs.Unstable)
			other, began := e.create("other"), time.Now()
			for i := range uint64(2 * buffered) {
				e.wantWrite(other, i*burstWrite, data, vfs.FileSync)
			}
			if took := time.Since(began); took != c.wait {
				t.Errorf("the writes took %v, want %v", took, c.wait)
			}
			e.wantCommitted(other, verifier, bytes.Repeat(data, 2*buffered))
			p.fault.Store(nil)
			e.wantCommitted(blocked, verifier, stuck)
			e.wantWrite(other, 0, data, vfs.Unstable)
		})
	}
}

// TestSlowClassKeepsBuffer has a lone class whose puts take a minute. Its writes must wait for the buffer, and use all of it.
func TestSlowClassKeepsBuffer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, p, f := newClassEnv(t, burstWrite, delay(time.Minute))
		defer p.fault.Store(nil)
		for range 3 {
			e.wantWrite(f, 0, fill('s', burstWrite), vfs.Unstable)
		}
	})
}

// TestWritesBesideHungStreams lets hung puts of one class take every transfer ahead of a commit. A whole blob
// of another class must be written and committed without a wait.
func TestWritesBesideHungStreams(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, p, blocked := newClassEnv(t, 16*cluster.MaxBlob, delay(time.Minute))
		if !e.LeaveOneTransfer() {
			t.Fatal("a transfer is running already")
		}
		data := fill('b', cluster.MaxBlob)
		verifier := e.write(blocked, 0, data, vfs.Unstable)
		synctest.Wait()
		if n := p.puts.Load(); n != 1 {
			t.Errorf("%d puts hang, want 1", n)
		}
		other, began := e.create("other"), time.Now()
		e.wantWrite(other, 0, data, vfs.Unstable)
		e.wantCommitted(other, verifier, data)
		if took := time.Since(began); took > 0 {
			t.Errorf("the other file took %v", took)
		}
		p.fault.Store(nil)
		e.wantCommitted(blocked, verifier, data)
	})
}
