package nfs4

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// A quorumFS lets a test decide what is known about quorums. Remove and States hang while hangs is set.
type quorumFS struct {
	vfs.FS
	hangs, lost, behind, neverExecuted atomic.Bool
	resume                             chan struct{}
}

func (f *quorumFS) install(c *Config) {
	f.FS, f.resume = c.FS, make(chan struct{})
	c.FS = f
}

func (f *quorumFS) LostQuorum(context.Context, vfs.VolumeID) bool { return f.lost.Load() }

func (f *quorumFS) AnyQuorumLost() bool { return f.lost.Load() }

func (f *quorumFS) SyncedAfter(vfs.VolumeID, time.Duration) bool { return !f.behind.Load() }

func (f *quorumFS) UnknownOrigin(vfs.VolumeID, vfs.Origin) bool {
	return f.neverExecuted.Load()
}

func (f *quorumFS) hang() {
	if f.hangs.Load() {
		<-f.resume
	}
}

func (f *quorumFS) Remove(r *vfs.Request, dir vfs.File, name string) (vfs.ChangeInfo, error) {
	f.hang()
	return f.FS.Remove(r, dir, name)
}

func (f *quorumFS) States(r *vfs.Request, file vfs.File) ([]vfs.State, error) {
	f.hang()
	return f.FS.States(r, file)
}

func (f *quorumFS) StatesOf(r *vfs.Request, file vfs.File, client uint64) ([]vfs.State, error) {
	f.hang()
	return f.FS.StatesOf(r, file, client)
}

// TestAbandonedRequestLosesSlot uses a slot again while its request hangs. The new request must run once the quorum
// is lost, and not before. The end of the abandoned request must not replace the cached reply.
func TestAbandonedRequestLosesSlot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fs quorumFS
		s := newRig(t, fs.install).newSession("a")
		root := s.root()
		fs.hangs.Store(true)
		abandoned := s.start(putfh(root), named(proto.OpRemove, "missing"))
		synctest.Wait()
		time.AfterFunc(10*time.Second, func() { fs.lost.Store(true) })
		s.do(putfh(root), mkdirOp("d")).is(proto.OK)
		if !fs.lost.Load() {
			t.Error("a request lost its slot although its volume had a quorum")
		}
		close(fs.resume)
		s.wait(abandoned).is(proto.ErrServerfault) // the file system refuses a change that was overtaken in its slot
		s.seq[s.slot]--
		s.do(putfh(root), mkdirOp("d")).is(proto.OK)
	})
}

// loseQuorumWithAllPlaces gives all places of a session to requests that hang until f.resume is closed, and then loses
// the quorum. The result sends a request as a possible replay.
func (f *quorumFS) loseQuorumWithAllPlaces(r *rig, s *sess) (replay func(...op) *reply) {
	root := s.root()
	f.hangs.Store(true)
	for ; s.slot < 60; s.slot++ {
		s.start(putfh(root), named(proto.OpRemove, "missing"))
	}
	synctest.Wait()
	f.hangs.Store(false)
	f.lost.Store(true)
	return func(ops ...op) *reply {
		r.p.state.Session(&s.id).GiveUp(s.slot)
		return s.do(ops...)
	}
}

// TestPossibleReplayWithoutPlace sends possible replays while a volume without a quorum has all places of
// the session. They may be refused only if they change nothing, or are known not to have been executed.
func TestPossibleReplayWithoutPlace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fs quorumFS
		r := newRig(t, fs.install)
		s := r.newSession("a")
		root := s.root()
		defer close(fs.resume)
		replay := fs.loseQuorumWithAllPlaces(r, s)
		replay(putfh(root), getattr(proto.AttrSize)).is(proto.ErrDelay)
		replay(putfh(root), getattr(proto.AttrSize), mkdirOp("a")).is(proto.OK)
		fs.neverExecuted.Store(true)
		replay(putfh(root), mkdirOp("b")).is(proto.ErrDelay)
		replay(putfh(root), simple(proto.OpSavefh), putfh(root), mkdirOp("c")).is(proto.OK)
	})
}

// TestPossibleWriteReplayWithoutPlace is TestPossibleReplayWithoutPlace for a replica that has not caught up since a failover.
// A WRITE must be delayed by SEQUENCE, so that the client repeats the same request. PUTFH may refuse it only once the
// replica has caught up, and has no result of it.
func TestPossibleWriteReplayWithoutPlace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fs quorumFS
		r := newRig(t, fs.install)
		s := r.newSession("a")
		root := s.root()
		fh := s.mustOpen(root, openHow{create: true, name: "f"}).fh
		defer close(fs.resume)
		fs.loseQuorumWithAllPlaces(r, s)
		fs.behind.Store(true)
		fs.neverExecuted.Store(true)
		wantDelayBy := func(op proto.Op, results uint32) {
			t.Helper()
			r.p.state.Session(&s.id).GiveUp(s.slot)
			got := s.wait(s.start(putfh(fh), writeOp(state.Anonymous, 0, proto.Unstable, []byte("x"))))
			if got.status != proto.ErrDelay || got.n != results {
				t.Errorf("got %v after %d results, want a delay by %v", got.status, got.n, op)
			}
		}
		wantDelayBy(proto.OpSequence, 1)
		fs.behind.Store(false)
		wantDelayBy(proto.OpPutfh, 2)
	})
}

// TestHungGrantCheckDelaysNoRecall checks that a delegation is recalled while the check of another one hangs in its volume.
func TestHungGrantCheckDelaysNoRecall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fs quorumFS
		r, s, cb, root, fh := delegRig(t, fs.install)
		b, _ := r.another("b")
		sid := s.mustDelegate(root, "f", fh)
		stuck, err := r.p.guard.ParseHandle(b.mustOpen(root, openHow{create: true, name: "stuck"}).fh)
		if err != nil {
			t.Fatal(err)
		}
		fs.hangs.Store(true)
		defer close(fs.resume)
		r.p.recalls.Granted(stuck.File)
		synctest.Wait()
		fs.hangs.Store(false)
		b.do(putfh(fh), writeOp(state.Anonymous, 0, proto.FileSync, []byte("x"))).is(proto.ErrDelay)
		if !cb.recalled(sid) {
			t.Error("the delegation was not recalled")
		}
	})
}

// TestRebindWaitsForStuckRequest reconnects a client whose request then hangs. Other replies must not demand a back
// channel if that request is older, or if its volume has not caught up. They must do so once it has ended.
func TestRebindWaitsForStuckRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fs quorumFS
		r := newRig(t, fs.install)
		s := r.newSession("a")
		root := s.root()
		s.c.Close()
		s.wire = r.dial()
		fs.hangs.Store(true)
		s.start(putfh(root), named(proto.OpRemove, "missing"))
		s.slot++
		wantFlags := func(when string, want uint32) {
			synctest.Wait()
			if got := s.flags(); got != want {
				t.Errorf("%s: got the flags %#x, want %#x", when, got, want)
			}
		}
		fs.behind.Store(true)
		wantFlags("before the volume has caught up", 0)
		fs.behind.Store(false)
		wantFlags("beside a request of the same age", pathDown)
		time.Sleep(time.Millisecond)
		wantFlags("beside an older request", 0)
		close(fs.resume)
		wantFlags("after that request", pathDown)
	})
}
