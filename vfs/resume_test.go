package vfs_test

import (
	"context"
	"errors"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/runqueue"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A sharedRound is a follower whose read indexes all arrive when done is closed.
type sharedRound struct {
	*lazyFollower
	waiting atomic.Int32
	done    chan struct{}
}

func (g *sharedRound) ReadIndex(ctx context.Context) (uint64, error) {
	g.waiting.Add(1)
	select {
	case <-g.done:
		return g.Applied(), nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// manyAreRunnable reports whether far more goroutines are runnable than a gate allows.
func manyAreRunnable() bool {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(runnable)
	return int(runnable[0].Value.Uint64()) > 4*runqueue.Limit()
}

// TestReadIndexLeavesRoomForHeartbeats lets one read index wake thousands of requests. A heartbeat waits behind
// the runnable goroutines, so hardly any request may do its work while many others are runnable.
func TestReadIndexLeavesRoomForHeartbeats(t *testing.T) {
	const crowd = 3000
	// Goroutines that wait for a mutex or for the garbage collector also resume together.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	follower := &lazyFollower{group: &group{leader: newMachine(t), machine: newMachine(t), log: make(chan cluster.Entry, 64)}}
	follower.do(t, volume.Format{Class: strict, Mode: 0o755})
	formatted, _ := follower.leader.Applied()
	if err := follower.WaitApplied(t.Context(), formatted); err != nil {
		t.Fatal(err)
	}
	g, view := &sharedRound{lazyFollower: follower, done: make(chan struct{})}, volume.View{Reader: follower.machine.Reader()}
	e := newEnv(t, strict, nil)
	e.Mount(vfs.Mount{ID: 2, Name: "crowded", Group: g, Lease: lonenode.NoLease(g), View: view, Machine: g.machine})
	root, _ := view.Inode(cluster.RootIno)

	var requests sync.WaitGroup
	var crowded atomic.Int32
	for range crowd {
		requests.Go(func() {
			if _, err := e.Getattr(req(), vfs.File{Volume: 2, Ino: root.Ino, Gen: root.Gen}); err != nil {
				t.Error(err)
			}
			if manyAreRunnable() {
				crowded.Add(1)
			}
		})
	}
	testtier.Eventually(t, "the waiting requests", func() bool { return g.waiting.Load() >= crowd })
	close(g.done)
	requests.Wait()
	if n := crowded.Load(); n > crowd/4 {
		t.Errorf("%d of %d requests have run beside a crowd of runnable goroutines", n, crowd)
	}
}

// A sharedLease is a front-end that gets its serving lease when done is closed.
type sharedLease struct {
	lonenode.Node
	waiting atomic.Int32
	done    chan struct{}
}

func (f *sharedLease) AwaitLease(context.Context) bool {
	f.waiting.Add(1)
	<-f.done
	return true
}

// TestPutsLeaveRoomForHeartbeats lets the serving lease wake many writes. Hardly any may start its put while many
// others are runnable.
func TestPutsLeaveRoomForHeartbeats(t *testing.T) {
	const crowd = 1000
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var crowded atomic.Int32
	refuse := func(placement.Options) error {
		if manyAreRunnable() {
			crowded.Add(1)
		}
		return cluster.ENOSPC
	}
	creator := newEnv(t, strict, withoutBackgroundWork)
	f, data := creator.create("f"), fill('a', cluster.MaxInline+1)
	front := &sharedLease{done: make(chan struct{})}
	e := open(t, creator.group, creator.blobs, func(c *vfs.Config) {
		withoutBackgroundWork(c)
		c.Node, c.FrontEnd, c.Placer = "b", front, watchedPlacer{before: refuse}
	})

	var writes sync.WaitGroup
	for i := range uint64(crowd) {
		writes.Go(func() {
			off := 2*i*cluster.MaxBlob + 1 // no write is part of a stream
			if _, err := e.Write(req(), f, off, data); !errors.Is(err, cluster.ENOSPC) {
				t.Errorf("got %v, want the error of the put", err)
			}
		})
	}
	testtier.Eventually(t, "the waiting writes", func() bool { return front.waiting.Load() >= crowd })
	close(front.done)
	writes.Wait()
	if n := crowded.Load(); n > crowd/4 {
		t.Errorf("%d of %d puts have started beside a crowd of runnable goroutines", n, crowd)
	}
}
