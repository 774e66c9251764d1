package vfs_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A stallingFollower is a second node's replica, which the test can stop.
type stallingFollower struct {
	*group
	replica *fsm.Machine
	stalled atomic.Bool
}

func (g *stallingFollower) IsLeader() bool { return false }

func (g *stallingFollower) Applied() uint64 {
	index, _ := g.replica.Applied()
	return index
}

func (g *stallingFollower) WaitApplied(_ context.Context, index uint64) error {
	for g.Applied() < index {
		if g.stalled.Load() {
			return context.DeadlineExceeded
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

// A sealEnv has front-end a on the leader and b on a follower, and one relaxed file. Its
// time is simulated.
type sealEnv struct {
	a, b     *env
	follower *stallingFollower
	file     vfs.File
	id       uint64
}

func testSeal(t *testing.T, clientLease time.Duration, test func(*testing.T, *sealEnv)) {
	bubble.Test(t, func(t *testing.T) {
		leader := newMachine(t)
		g := &group{leader: leader, machine: leader, log: make(chan cluster.Entry, 1024), done: make(chan struct{})}
		f := &stallingFollower{group: g, replica: newMachine(t)}
		go func() {
			defer close(g.done)
			for e := range g.log {
				for f.stalled.Load() {
					time.Sleep(100 * time.Millisecond)
				}
				f.replica.Apply([]cluster.Entry{e})
			}
		}()
		t.Cleanup(func() { close(g.log); <-g.done })
		defer f.stalled.Store(false)
		g.do(t, volume.Format{Class: relaxed, Mode: 0o755})
		g.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 1}})
		var cfg vfs.Config
		a := open(t, g, &blobs{group: g, data: map[cluster.BlobID][]byte{}}, func(c *vfs.Config) {
			c.ClientLease, c.ReleaseEvery, c.TouchEvery = clientLease, time.Hour, time.Second
			cfg = *c
		})
		cfg.Node = "b"
		s, err := vfs.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		s.Mount(vfs.Mount{ID: 1, Name: "main", Group: f, Lease: lonenode.NoLease(f), View: volume.View{Reader: f.replica.Reader()}, Machine: f.replica})
		e := &sealEnv{a: a, b: &env{T: t, System: s, group: g}, follower: f, file: a.create("f")}
		t.Cleanup(e.b.stop)
		a.write(e.file, 0, []byte("old"))
		time.Sleep(time.Second)
		test(t, e)
	})
}

func (e *sealEnv) seal() {
	e.a.group.do(e.a, volume.BeginSeal{Dir: cluster.RootIno})
	e.id = e.a.view().Seals()[0].ID
}

func (e *sealEnv) unseal() { e.a.group.do(e.a, volume.BeginUnseal{ID: e.id}) }

// after checks the state of the seal after d. A removed seal has state 0.
func (e *sealEnv) after(d time.Duration, want volume.SealState) {
	e.a.Helper()
	time.Sleep(d)
	if s, _ := e.a.view().Seal(e.id); s.State != want {
		e.a.Fatalf("seal = %+v, want state %d", s, want)
	}
}

// loseFollower stalls b's replica and fences b.
func (e *sealEnv) loseFollower() {
	e.follower.stalled.Store(true)
	for _, w := range e.a.group.leader.Writers() {
		if w.Node == "b" {
			e.a.group.do(e.a, &fsm.FenceWriter{Writer: w.ID})
		}
	}
}

func (e *sealEnv) followerWrite(want error) {
	e.a.Helper()
	if _, err := e.b.Write(req(), e.file, 0, []byte("new")); !errors.Is(err, want) {
		e.a.Fatalf("write: got %v, want %v", err, want)
	}
}

func TestSealKeepsAcknowledgedWrites(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		e.b.write(e.file, 0, fill('x', 64<<10))
		e.follower.stalled.Store(true)
		e.seal()
		e.after(5*time.Second, volume.SealFlushing)
		e.followerWrite(nil) // b does not know of the seal yet
		e.b.write(e.file, 64<<10, fill('x', 64<<10))
		e.follower.stalled.Store(false)
		e.after(5*time.Second, volume.Sealed)
		e.followerWrite(cluster.EROFS)
		if got := e.a.read(e.file, 0, 4); string(got) != "newx" {
			t.Errorf("read %q, want newx", got)
		}
		if s, _ := e.a.view().Seal(e.id); s.Bytes != 128<<10 {
			t.Errorf("the seal counts %d bytes, want the size after the last write", s.Bytes)
		}
	})
}

func TestSealBeforeFirstSession(t *testing.T) {
	testSeal(t, time.Minute, func(_ *testing.T, e *sealEnv) {
		e.follower.stalled.Store(true)
		e.seal()
		e.after(time.Second, volume.Sealed)
		e.followerWrite(cluster.EROFS)
		e.follower.stalled.Store(false)
		e.followerWrite(cluster.EROFS)
	})
}

func TestSealedReadsAreLocal(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		e.seal()
		e.after(10500*time.Millisecond, volume.Sealed) // between two renewals
		g := e.a.group
		reads, index := g.reads.Load(), g.Applied()
		f, _, lookupErr := e.b.Lookup(req(), e.b.root(), "f")
		_, listErr := e.b.ReadDir(req(), e.b.root(), 0, true, func(*vfs.Dirent) bool { return true })
		if err := errors.Join(lookupErr, listErr, e.b.Open(req(), f), e.b.Denied(req(), f, vfs.StateID{}, 1)); err != nil {
			t.Fatal(err)
		}
		if got := e.b.read(f, 0, 9); string(got) != "old" || g.reads.Load() != reads {
			t.Errorf("read %q with %d read indexes, want old with none", got, g.reads.Load()-reads)
		}
		time.Sleep(5 * time.Second)
		if n := g.Applied() - index; n != 0 {
			t.Errorf("reading committed %d commands, want none", n)
		}
	})
}

func TestSealedReadsWithoutLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := &sealEnv{a: newEnv(t, relaxed, func(c *vfs.Config) { c.NoSealLeaseReads, c.ReleaseEvery = true, time.Hour })}
		f := e.a.create("f")
		e.seal()
		e.after(2500*time.Millisecond, volume.Sealed) // between two renewals
		before := e.a.group.reads.Load()
		_, err := e.a.Getattr(req(), f)
		if n := e.a.group.reads.Load() - before; err != nil || n != 1 {
			t.Errorf("getattr: got %v with %d read indexes, want success with 1", err, n)
		}
		if _, ok := e.a.Sealed(f); !ok {
			t.Error("a sealed file cannot be delegated")
		}
		e.unseal()
		if _, ok := e.a.Sealed(f); ok {
			t.Error("a file can be delegated while it is being unsealed")
		}
	})
}

func TestUnsealOutlastsStaleReader(t *testing.T) {
	testSeal(t, time.Nanosecond, func(t *testing.T, e *sealEnv) {
		e.seal()
		e.after(5500*time.Millisecond, volume.Sealed)
		e.loseFollower()
		e.unseal()
		if _, ok := e.b.Sealed(e.file); !ok {
			t.Fatal("b has no lease")
		}
		e.a.eventually("the tree is writable", func() bool { return !e.a.view().Immutable(e.file.Ino) })
		if _, err := e.b.Getattr(req(), e.file); !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("getattr from a stale replica: got %v, want EAGAIN", err)
		}
	})
}

// The lease from one tree must not let a fenced front-end delegate a tree sealed later.
func TestFencedWriterDelegatesNoNewSeal(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		sealDir := func(name string) vfs.File {
			c, err := e.a.Create(req(), e.a.root(), name, vfs.CreateArgs{Type: cluster.TypeDirectory, How: vfs.Guarded})
			if err != nil {
				t.Fatal(err)
			}
			e.a.group.do(t, volume.BeginSeal{Dir: c.File.Ino})
			time.Sleep(200 * time.Millisecond)
			return c.File
		}
		if _, ok := e.b.Sealed(sealDir("first")); !ok {
			t.Fatal("b has no lease")
		}
		e.a.group.faults(func(cmd []byte) fault {
			if env, _, _ := fsm.ParseCommand(cmd); env.Kind == fsm.KindOpenWriter {
				return before
			}
			return none
		})
		defer e.a.group.fault.Store(nil)
		e.loseFollower()
		second := sealDir("second")
		e.follower.stalled.Store(false)
		for range 2 { // the first call refreshes the lease
			if _, _, err := e.b.FindSealed(req(), second.Volume, second.Ino); !errors.Is(err, cluster.EAGAIN) {
				t.Errorf("got %v, want EAGAIN", err)
			}
		}
	})
}

type sealWatcher struct {
	vfs.Watcher
	outstanding atomic.Int32
}

func (w *sealWatcher) Unsealing(vfs.SealID) int { return int(w.outstanding.Load()) }

func (*sealWatcher) Serves() (cluster.IdentityID, uint32) { return 3, 7 }

func (*recallRecorder) Serves() (cluster.IdentityID, uint32) { return 1, 1 }

func TestUnsealWaitsForDelegations(t *testing.T) {
	for _, end := range []string{"return", "handoff", "successor", "early successor", "failover"} {
		t.Run(end, func(t *testing.T) {
			testSeal(t, 20*time.Second, func(t *testing.T, e *sealEnv) {
				w := &sealWatcher{}
				w.outstanding.Store(1)
				cancel := e.b.Watch(w)
				e.seal()
				e.after(2*time.Second, volume.Sealed)
				e.unseal()
				e.after(30*time.Second, volume.Unsealing)
				if _, ok := e.b.Sealed(e.file); ok {
					t.Error("b still grants delegations")
				}
				switch end {
				case "return":
					w.outstanding.Store(0)
				case "handoff":
					cancel()
					e.b.Succeeded(3, 7) // the watcher's own epoch
					e.b.Succeeded(4, 8)
					e.after(19*time.Second, volume.Unsealing)
				case "successor":
					cancel()
					e.b.Succeeded(3, 8)
				case "early successor":
					e.b.Succeeded(3, 8)
					cancel()
				case "failover":
					e.loseFollower()
					e.after(23*time.Second, volume.Unsealing)
				}
				e.after(4*time.Second, 0)
				e.a.write(e.file, 0, []byte("new"))
			})
		})
	}
}

// TestWaitingSealCommitsNothing checks that a seal costs no command while a file stays open, and continues after the close.
func TestWaitingSealCommitsNothing(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		open := vfs.State{Other: vfs.StateID{1}, Kind: vfs.StateOpen, Client: 1, Access: vfs.ShareWrite}
		if err := e.a.PutState(req(), e.file, open); err != nil {
			t.Fatal(err)
		}
		e.seal()
		e.after(time.Minute, volume.SealMarking)
		before := e.follower.Applied()
		e.after(time.Minute, volume.SealMarking)
		if n := e.follower.Applied() - before; n != 0 {
			t.Errorf("the wait has cost %d commands", n)
		}
		e.a.group.do(t, volume.DropStates{Refs: []volume.StateRef{{Ino: e.file.Ino, Other: open.Other}}})
		e.after(5*time.Second, volume.Sealed)
	})
}
