package vfs_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A lazyFollower applies log entries only when the test's requests wait for them.
type lazyFollower struct {
	*group
	applying sync.Mutex
}

func (g *lazyFollower) IsLeader() bool { return false }

// Propose keeps the front-end's background work out of the log.
func (g *lazyFollower) Propose(ctx context.Context, _ []byte) (uint64, []byte, error) {
	<-ctx.Done()
	return 0, nil, ctx.Err()
}

func (g *lazyFollower) WaitApplied(_ context.Context, index uint64) error {
	g.applying.Lock()
	defer g.applying.Unlock()
	for g.Applied() < index {
		g.machine.Apply([]cluster.Entry{<-g.log})
	}
	return nil
}

// In a relaxed directory, names and attributes reflect every completed change. Only
// file data may lag, unless the request is marked fresh.
func TestFresh(t *testing.T) {
	g := &lazyFollower{group: &group{leader: newMachine(t), machine: newMachine(t), log: make(chan cluster.Entry, 64)}}
	g.do(t, volume.Format{Class: relaxed, Mode: 0o755})
	g.do(t, volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1})
	e := newEnv(t, relaxed, func(c *vfs.Config) { c.Stale, c.TouchEvery, c.ReleaseEvery = time.Hour, time.Hour, time.Hour })
	e.Mount(vfs.Mount{
		ID: 2, Name: "lagging", Group: g, Lease: lonenode.NoLease(g),
		View: volume.View{Reader: g.machine.Reader()}, Machine: g.machine,
	})
	dir, _, err := e.Lookup(req(), vfs.Root, "lagging")
	if err != nil {
		t.Fatal(err)
	}
	f, _, err := e.Lookup(req(), dir, "f")
	if err != nil {
		t.Fatal(err)
	}
	resize := func(n uint64) fsm.Body {
		return volume.SetAttr{Ino: f.Ino, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: n}}
	}
	readable := func(r *vfs.Request) int {
		d, err := e.Read(r, f, 0, 100)
		if err != nil {
			t.Fatal(err)
		}
		if d.Release != nil {
			d.Release()
		}
		return d.N
	}
	for _, c := range []struct {
		name   string
		change fsm.Body
		sees   func(*vfs.Request) bool
	}{
		{"Getattr", resize(1), func(r *vfs.Request) bool {
			a, err := e.Getattr(r, f)
			return err == nil && a.Size == 1
		}},
		{"Lookup", resize(2), func(r *vfs.Request) bool {
			_, a, err := e.Lookup(r, dir, "f")
			return err == nil && a.Size == 2
		}},
		{"ReadDir", resize(3), func(r *vfs.Request) bool {
			var size uint64
			_, err := e.ReadDir(r, dir, 0, true, func(d *vfs.Dirent) bool { size = d.Attr.Size; return true })
			return err == nil && size == 3
		}},
		{"fresh Read", resize(4), func(r *vfs.Request) bool {
			r.Fresh()
			return readable(r) == 4
		}},
		{"Read without an open", resize(5), func(r *vfs.Request) bool {
			return e.Denied(r, f, vfs.StateID{}, vfs.AccessRead) == nil && readable(r) == 5
		}},
		{"Getxattr", volume.SetXattr{Ino: f.Ino, Name: "k", Value: []byte("v")}, func(r *vfs.Request) bool {
			v, err := e.Getxattr(r, f, "k")
			return err == nil && string(v) == "v"
		}},
		{"Lookup of an old name", volume.Rename{FromDir: dir.Ino, FromName: "f", ToDir: dir.Ino, ToName: "g"}, func(r *vfs.Request) bool {
			_, _, err := e.Lookup(r, dir, "f")
			return errors.Is(err, cluster.ENOENT)
		}},
	} {
		g.do(t, c.change)
		r, rounds := req(), g.reads.Load()
		readable(r) // a relaxed read must not weaken the rest of the request
		if got := g.reads.Load() - rounds; got != 0 {
			t.Errorf("before %s: a relaxed read took %d read indexes, want 0", c.name, got)
		}
		if !c.sees(r) {
			t.Errorf("%s missed a completed change", c.name)
		}
	}
}
