package vfs_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// TestAnsweredWriteOutlivesItsNode ends a front-end right after a write, without a commit. Another node
// must read the data, and have the same verifier.
func TestAnsweredWriteOutlivesItsNode(t *testing.T) {
	for _, class := range []cluster.Class{strict, relaxed} {
		for _, size := range []int{10, mebibyte} {
			t.Run(fmt.Sprint(class.Consistency, size), func(t *testing.T) {
				e := newEnv(t, class, nil)
				f, data := e.create("f"), fill('a', size)
				verifier, err := e.Write(req(), f, 0, data)
				e.wantErrno(err, cluster.OK)
				e.Abort()
				for _, node := range []cluster.NodeID{"a", "b"} {
					next := open(t, e.group, e.blobs, func(c *vfs.Config) { c.Node = node })
					next.wantContent(f, data)
					committed, err := next.Commit(req(), f)
					next.wantErrno(err, cluster.OK)
					if written := next.write(f, 0, data); committed != verifier || written != verifier {
						t.Errorf("node %s has the verifiers %x and %x, want %x", node, committed, written, verifier)
					}
				}
			})
		}
	}
}

// TestRecoveryChangesVerifier also checks that no verifier is one of release 0.6, whose upper half was never 0.
func TestRecoveryChangesVerifier(t *testing.T) {
	e := newEnv(t, strict, nil)
	f, g := e.create("f"), e.group
	before := e.write(f, 0, []byte("a"))
	e.Mount(vfs.Mount{
		ID: 1, Name: "main", Changes: 1, Generation: 1<<32 + 70,
		Group: g, Lease: lonenode.NoLease(g), View: e.view(), Machine: g.machine,
	})
	after := e.write(f, 0, []byte("a"))
	if before == after || (before|after)>>32 != 0 {
		t.Errorf("the verifier is %x before the recovery, and %x after it", before, after)
	}
}

// A userPlacer counts the blobs that are not stored for user 7.
type userPlacer struct {
	*blobs
	puts, others atomic.Int32
}

func (p *userPlacer) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	p.puts.Add(1)
	if ioqueue.UserOf(ctx) != ioqueue.Client(7) {
		p.others.Add(1)
	}
	return p.blobs.Place(ctx, g, o, alloc, data)
}

// TestPutsAreForTheWriter has a user write two blobs. The stores must see that user.
func TestPutsAreForTheWriter(t *testing.T) {
	p := new(userPlacer)
	e := newEnv(t, relaxed, func(c *vfs.Config) { p.blobs, c.Placer = c.Placer.(*blobs), p })
	_, err := e.Write(vfs.NewRequest(e.Context(), vfs.Cred{UID: 7}), e.create("f"), 0, fill('w', cluster.MaxBlob+mebibyte))
	e.wantErrno(err, cluster.OK)
	if p.puts.Load() != 2 || p.others.Load() > 0 {
		t.Errorf("%d of %d puts were for others", p.others.Load(), p.puts.Load())
	}
}

// A watchedPlacer calls before ahead of each put, and fails the put if that returns an error.
type watchedPlacer struct {
	*blobs
	before func(placement.Options) error
}

func (p watchedPlacer) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	if err := p.before(o); err != nil {
		return placement.Placed{}, nil, err
	}
	return p.blobs.Place(ctx, g, o, alloc, data)
}

// TestOnlyReservedWriteUsesUpkeepSpace also checks that the puts of all writes are urgent.
func TestOnlyReservedWriteUsesUpkeepSpace(t *testing.T) {
	var got placement.Options
	e := newEnv(t, strict, func(c *vfs.Config) {
		c.Placer = watchedPlacer{c.Placer.(*blobs), func(o placement.Options) error {
			got = o
			return nil
		}}
	})
	f := e.create("f")
	e.wantErrno(e.Reserve(req(), f, 0, mebibyte), cluster.OK)
	for _, off := range []uint64{mebibyte, 0} {
		e.write(f, off, fill('a', 100_000))
		if reserved := off == 0; got.Upkeep != reserved || !got.Urgent {
			t.Errorf("reserved %v: the put has Upkeep %v and Urgent %v", reserved, got.Upkeep, got.Urgent)
		}
	}
}

// TestFailedPutFallsBackOnlyFromShards fails every put of a large write. Copies are worth a second put only if the
// first put was of shards, and the write can still be committed.
func TestFailedPutFallsBackOnlyFromShards(t *testing.T) {
	var copies cluster.Code
	for name, c := range map[string]struct {
		code          cluster.Code
		cancel        bool
		failure, want cluster.Errno
		puts          []cluster.Code
		fenced        int32
	}{
		"copies":              {code: copies, failure: cluster.ENOSPC, want: cluster.ENOSPC, puts: []cluster.Code{copies}},
		"shards":              {code: code21, failure: cluster.ENOSPC, want: cluster.ENOSPC, puts: []cluster.Code{code21, copies}},
		"a cancelled request": {code: code21, cancel: true, failure: cluster.EAGAIN, want: cluster.EAGAIN, puts: []cluster.Code{code21}},
		"a fenced writer":     {code: code21, failure: cluster.EFENCED, want: cluster.EAGAIN, puts: []cluster.Code{code21}, fenced: 1},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var puts []cluster.Code
			fail := func(o placement.Options) error {
				puts = append(puts, o.Code)
				if c.cancel {
					cancel()
				}
				return c.failure
			}
			var front frontEnd
			class := strict
			class.Code = c.code
			e := newEnv(t, class, func(cfg *vfs.Config) { cfg.FrontEnd, cfg.Placer = &front, watchedPlacer{before: fail} })
			e.wantErrno(errOf(e.Write(vfs.NewRequest(ctx, vfs.Cred{}), e.create("f"), 0, fill('a', mebibyte))), c.want)
			if !slices.Equal(puts, c.puts) {
				t.Errorf("the puts have the codes %v, want %v", puts, c.puts)
			}
			if got := front.fenced.Load(); got != c.fenced {
				t.Errorf("%d writers are reported as fenced, want %d", got, c.fenced)
			}
		})
	}
}

// remountThrough replaces the group of the volume with g, which wraps it.
func (e *env) remountThrough(g vfs.Group) {
	e.Mount(vfs.Mount{ID: 1, Name: "main", Changes: 1, Group: g, Lease: lonenode.NoLease(e.group), View: e.view(), Machine: e.group.machine})
}

// A persistentGroup sends a command even if its context has ended.
type persistentGroup struct{ *group }

func (g persistentGroup) Propose(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	return g.group.Propose(context.WithoutCancel(ctx), cmd)
}

// TestBlobIsReleasedOnceItsOutcomeIsKnown disturbs a write, while a second write is on its way and then publishes the
// low-water mark. The collector may delete the first blob only if no command can commit it any more.
func TestBlobIsReleasedOnceItsOutcomeIsKnown(t *testing.T) {
	stopAtCommit := func(f fault) func(*streamEnv, context.CancelFunc) {
		return func(e *streamEnv, _ context.CancelFunc) {
			var done atomic.Bool
			e.group.faults(func(cmd []byte) fault {
				head, _, _ := fsm.ParseCommand(cmd)
				if head.Kind != volume.KindCommitExtents || done.Swap(true) {
					return none
				}
				e.Abort()
				return f
			})
		}
	}
	failPut := func(e *streamEnv, _ context.CancelFunc) {
		e.blobs.mu.Lock()
		defer e.blobs.mu.Unlock()
		e.blobs.fail = func() error {
			e.blobs.fail = nil
			return cluster.EAGAIN
		}
	}
	for name, c := range map[string]struct {
		disturb   func(*streamEnv, context.CancelFunc)
		errno     cluster.Errno
		deletable bool
	}{
		"a failed put":             {failPut, cluster.EAGAIN, true},
		"a cancelled request":      {func(_ *streamEnv, cancel context.CancelFunc) { cancel() }, cluster.EAGAIN, true},
		"a stop without a result":  {stopAtCommit(before), cluster.EAGAIN, false},
		"a stop before the result": {stopAtCommit(none), cluster.OK, false},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newStreamEnv(t, strict)
			e.remountThrough(persistentGroup{e.group})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r := e.request(ctx, vfs.Cred{})
			r.TrackTransition()
			first := e.sendAs(r, 0, 100_000)
			c.disturb(e, cancel)
			time.Sleep(putTime / 2)
			second := e.send(mebibyte, 100_000)
			e.running.Wait()
			e.wantErrno(first.err, c.errno)
			e.wantErrno(second.err, cluster.OK)
			if _, _, ok := r.Transition(); ok != (first.err == nil) {
				t.Errorf("the write has returned %v, and has a transition: %v", first.err, ok)
			}
			var firstBlob cluster.BlobID
			e.view().Extents(e.file.Ino, second.off, second.off+1, func(x *volume.Extent) bool {
				firstBlob = cluster.MakeBlobID(x.Blob.Writer(), x.Blob.Counter()-1)
				return false
			})
			if got := e.view().Deletable(firstBlob); got != c.deletable {
				t.Errorf("the first blob is deletable: got %v, want %v", got, c.deletable)
			}
		})
	}
}

// A truncatingGroup drops the second half of each result of a write.
type truncatingGroup struct{ *group }

func (g truncatingGroup) Propose(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	index, result, err := g.group.Propose(ctx, cmd)
	if head, _, _ := fsm.ParseCommand(cmd); head.Kind == volume.KindCommitExtents {
		result = result[:len(result)/2]
	}
	return index, result, err
}

func TestWriteWithMalformedResultFails(t *testing.T) {
	e := newEnv(t, strict, nil)
	f := e.create("f")
	e.remountThrough(truncatingGroup{e.group})
	if _, err := e.Write(req(), f, 0, []byte("a")); err == nil {
		t.Error("the write has succeeded with attributes that cannot be decoded")
	}
}
