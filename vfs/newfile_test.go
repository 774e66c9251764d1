package vfs_test

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A forwardingFollower is a lazyFollower whose proposals succeed.
type forwardingFollower struct{ lazyFollower }

func (g *forwardingFollower) Propose(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	return g.group.Propose(ctx, cmd)
}

func TestNewFileNeedsNoReadIndex(t *testing.T) {
	g := &forwardingFollower{lazyFollower{group: &group{leader: newMachine(t), machine: newMachine(t), log: make(chan cluster.Entry, 64)}}}
	g.do(t, volume.Format{Class: strict, Mode: 0o755})
	e := newEnv(t, strict, func(c *vfs.Config) { c.TouchEvery, c.ReleaseEvery = time.Hour, time.Hour })
	e.Mount(vfs.Mount{
		ID: 2, Name: "lagging", Group: g, Lease: lonenode.NoLease(g),
		View: volume.View{Reader: g.machine.Reader()}, Machine: g.machine,
	})
	dir, _, err := e.Lookup(req(), vfs.Root, "lagging")
	if err != nil {
		t.Fatal(err)
	}
	r, reads, applied := req(), g.reads.Load(), g.Applied()
	made, err := e.Create(r, dir, "f", vfs.CreateArgs{Type: cluster.TypeRegular})
	if err == nil {
		err = e.Open(r, made.File)
	}
	if err != nil || g.Applied() != applied {
		t.Fatalf("create and open: %v; waited for %d entries, want 0", err, g.Applied()-applied)
	}
	e.write(made.File, 0, []byte("data"))
	if n := g.reads.Load() - reads; n != 0 {
		t.Errorf("took %d read indexes, want 0", n)
	}
	for _, f := range []vfs.File{{Volume: 2, Ino: made.File.Ino, Gen: made.File.Gen + 1}, {Volume: 2, Ino: 99, Gen: 1}} {
		if _, err := e.Commit(req(), f); err != cluster.ESTALE {
			t.Errorf("Commit(%v) = %v, want ESTALE", f, err)
		}
	}
}
