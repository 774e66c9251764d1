package vfs_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

// A pendingLease is the read lease of a follower that has yet to apply one command.
type pendingLease struct {
	*lazyFollower
	pending atomic.Pointer[[]byte]
}

func (l *pendingLease) commit(t *testing.T, body fsm.Body) {
	cmd := fsm.AppendCommand(nil, fsm.Envelope{}, body)
	l.pending.Store(&cmd)
	l.do(t, body)
}

func (l *pendingLease) Current(ino uint64) (forInode, forAll bool) {
	inos, scoped := volume.Scope(nil, *l.pending.Load())
	return scoped && !slices.Contains(inos, ino), false
}

// A pending write does not delay reads of other files, and a request that began with
// such reads still sees the write.
func TestLeaseSkipsOnlyUnrelatedWrites(t *testing.T) {
	g := &lazyFollower{group: &group{leader: newMachine(t), machine: newMachine(t), log: make(chan cluster.Entry, 64)}}
	l := &pendingLease{lazyFollower: g}
	l.commit(t, volume.Format{Class: strict, Mode: 0o755})
	for _, name := range []string{"sample", "checkpoint"} {
		l.commit(t, volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 1})
	}
	e := newEnv(t, strict, func(c *vfs.Config) { c.TouchEvery, c.ReleaseEvery = time.Hour, time.Hour })
	e.Mount(vfs.Mount{
		Volume: vfs.Volume{ID: 2, Name: "leased"}, Group: g, Lease: l,
		View: volume.View{Reader: g.machine.Reader()}, Listen: g.machine.Listen,
	})
	lookup := func(r *vfs.Request, dir vfs.File, name string) vfs.File {
		f, _, err := e.Lookup(r, dir, name)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	dir := lookup(req(), vfs.Root, "leased")
	checkpoint := lookup(req(), dir, "checkpoint")
	var want uint64
	for name, size := range map[string]func(*vfs.Request) (uint64, error){
		"Getattr": func(r *vfs.Request) (uint64, error) {
			a, err := e.Getattr(r, checkpoint)
			return a.Size, err
		},
		"Lookup": func(r *vfs.Request) (uint64, error) {
			_, a, err := e.Lookup(r, dir, "checkpoint")
			return a.Size, err
		},
		"Read": func(r *vfs.Request) (uint64, error) {
			d, err := e.Read(r, checkpoint, 0, 100)
			if d.Release != nil {
				d.Release()
			}
			return uint64(d.N), err
		},
		"ReadDir": func(r *vfs.Request) (size uint64, err error) {
			_, err = e.ReadDir(r, dir, 0, true, func(d *vfs.Dirent) bool { size += d.Attr.Size; return true })
			return size, err
		},
	} {
		want++
		l.commit(t, volume.Punch{Ino: checkpoint.Ino, Len: want, Extend: true})
		r, rounds := req(), g.reads.Load()
		e.read(lookup(r, dir, "sample"), 0, 1)
		r.SetRightsOnly(true)
		if err := e.Denied(r, checkpoint, vfs.StateID{}, vfs.AccessModify); err != nil {
			t.Error(err)
		}
		r.SetRightsOnly(false)
		if got := g.reads.Load() - rounds; got != 0 {
			t.Errorf("reading another file and checking rights took %d read indexes, want 0", got)
		}
		if got, err := size(r); got != want || err != nil {
			t.Errorf("%s: got size %d, %v; want %d", name, got, err, want)
		}
	}
	l.commit(t, volume.SetAttr{Ino: checkpoint.Ino, Attr: vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o400}})
	r := req()
	r.SetRightsOnly(true)
	if a, err := e.Getattr(r, checkpoint); a.Mode != 0o400 {
		t.Errorf("got mode %o, %v; want the pending 400", a.Mode, err)
	}
}
