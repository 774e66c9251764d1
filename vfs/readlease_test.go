package vfs_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/vfs"
)

// A pendingLease is the read lease of a follower that has yet to apply one command.
type pendingLease struct {
	*lazyFollower
	pending atomic.Pointer[[]byte]
}

func (l *pendingLease) commit(t *testing.T, body fsm.Body) []byte {
	cmd := fsm.AppendCommand(nil, fsm.Envelope{}, body)
	l.pending.Store(&cmd)
	return l.do(t, body)
}

func (*pendingLease) LocalIndex() (uint64, bool) { return 0, false }

func (l *pendingLease) Current(ino uint64) (forInode, forAll bool) {
	var effect readlease.Effect
	if !volume.Effect(&effect, *l.pending.Load()) {
		return false, false
	}
	var h readlease.Holder
	h.ReceivedEffect(1, &effect, 0)
	return h.CurrentFor(&readlease.Lease{}, 0, ino) && h.CurrentByName(0, ino, volume.View{Reader: l.machine.Reader()}.Resolve), false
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
		ID: 2, Name: "leased", Group: g, Lease: l,
		View: volume.View{Reader: g.machine.Reader()}, Machine: g.machine,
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

// newLeasedVolume mounts a volume with the directories "quiet" and "busy", each with a file "old".
func newLeasedVolume(t *testing.T) (e *env, l *pendingLease, quiet, busy vfs.File) {
	l = &pendingLease{lazyFollower: &lazyFollower{group: &group{leader: newMachine(t), machine: newMachine(t), log: make(chan cluster.Entry, 64)}}}
	l.commit(t, volume.Format{Class: strict, Mode: 0o755})
	e = newEnv(t, strict, func(c *vfs.Config) { c.TouchEvery, c.ReleaseEvery = time.Hour, time.Hour })
	e.Mount(vfs.Mount{
		ID: 2, Name: "leased", Group: l.lazyFollower, Lease: l,
		View: volume.View{Reader: l.machine.Reader()}, Machine: l.machine,
	})
	quiet = l.create(t, cluster.RootIno, "quiet", cluster.TypeDirectory)
	busy = l.create(t, cluster.RootIno, "busy", cluster.TypeDirectory)
	l.create(t, quiet.Ino, "old", cluster.TypeRegular)
	l.create(t, busy.Ino, "old", cluster.TypeRegular)
	return e, l, quiet, busy
}

// create makes the follower apply all earlier commands, and commits a Create.
func (l *pendingLease) create(t *testing.T, dir vfs.Ino, name string, kind vfs.FileType) vfs.File {
	l.catchUp(t)
	res, err := volume.DecodeCreateResult(l.commit(t, volume.Create{Dir: dir, Name: name, Type: kind, Gen: 1}))
	if err != nil {
		t.Fatal(err)
	}
	return vfs.File{Volume: 2, Ino: res.Attr.Ino, Gen: res.Attr.Gen}
}

func (l *pendingLease) catchUp(t *testing.T) {
	last, _ := l.leader.Applied()
	if err := l.WaitApplied(t.Context(), last); err != nil {
		t.Fatal(err)
	}
}

// TestLeaseSkipsOnlyUnrelatedCreates checks that a pending Create does not delay reads in another
// directory, and that its name and its handle are valid at once.
func TestLeaseSkipsOnlyUnrelatedCreates(t *testing.T) {
	e, l, quiet, busy := newLeasedVolume(t)
	for name, find := range map[string]func(r *vfs.Request, name string, f vfs.File) error{
		"Lookup": func(r *vfs.Request, name string, _ vfs.File) error {
			_, _, err := e.Lookup(r, busy, name)
			return err
		},
		"ReadDir": func(r *vfs.Request, name string, _ vfs.File) error {
			eof, err := e.ReadDir(r, busy, 0, false, func(d *vfs.Dirent) bool { return d.Name != name })
			if eof {
				return cluster.ENOENT
			}
			return err
		},
		"Getattr": func(r *vfs.Request, _ string, f vfs.File) error {
			_, err := e.Getattr(r, f)
			return err
		},
		"rights": func(r *vfs.Request, _ string, f vfs.File) error {
			r.SetRightsOnly(true)
			_, err := e.Getattr(r, f)
			return err
		},
		"Read": func(r *vfs.Request, _ string, f vfs.File) error {
			_, err := e.Read(r, f, 0, 1)
			return err
		},
	} {
		f := l.create(t, busy.Ino, name, cluster.TypeRegular)
		r, rounds := req(), l.reads.Load()
		if _, _, err := e.Lookup(r, quiet, "old"); err != nil {
			t.Fatal(err)
		}
		if got := l.reads.Load() - rounds; got != 0 {
			t.Errorf("a lookup in another directory took %d read indexes, want 0", got)
		}
		if err := find(r, name, f); err != nil {
			t.Errorf("%s does not find the new file: %v", name, err)
		}
	}
}

// TestLeaseSkipsOnlyUnrelatedNames leaves a change of names or locks unapplied. It must delay reads in
// another directory only if it moves a directory, and the handle of its file must show it at once.
func TestLeaseSkipsOnlyUnrelatedNames(t *testing.T) {
	e, l, quiet, busy := newLeasedVolume(t)
	rename := func(from string, toDir vfs.Ino, to string) fsm.Body {
		return volume.Rename{FromDir: busy.Ino, FromName: from, ToDir: toDir, ToName: to}
	}
	for _, c := range []struct {
		name      string
		kind      vfs.FileType
		change    func(ino vfs.Ino) fsm.Body
		questions int64
	}{
		{"removed", cluster.TypeRegular, func(vfs.Ino) fsm.Body { return volume.Remove{Dir: busy.Ino, Name: "removed"} }, 0},
		{"moved", cluster.TypeRegular, func(vfs.Ino) fsm.Body { return rename("moved", cluster.RootIno, "moved") }, 0},
		{"replaced", cluster.TypeRegular, func(vfs.Ino) fsm.Body { return rename("old", busy.Ino, "replaced") }, 0},
		{"emptied", cluster.TypeRegular, func(vfs.Ino) fsm.Body {
			return volume.Create{Dir: busy.Ino, Name: "emptied", Type: cluster.TypeRegular, Gen: 1, Attr: truncatingCreate.Attr}
		}, 0},
		{"linked", cluster.TypeRegular, func(ino vfs.Ino) fsm.Body { return volume.Link{Ino: ino, Dir: busy.Ino, Name: "link"} }, 0},
		{"locked", cluster.TypeRegular, func(ino vfs.Ino) fsm.Body { return volume.Lock{Ino: ino, Client: 1} }, 0},
		{"unlocked", cluster.TypeRegular, func(ino vfs.Ino) fsm.Body { return volume.Unlock{Ino: ino} }, 0},
		{"renamed tree", cluster.TypeDirectory, func(vfs.Ino) fsm.Body { return rename("renamed tree", busy.Ino, "tree") }, 0},
		{"moved tree", cluster.TypeDirectory, func(vfs.Ino) fsm.Body { return rename("moved tree", cluster.RootIno, "tree") }, 1},
	} {
		f := l.create(t, busy.Ino, c.name, c.kind)
		l.catchUp(t)
		l.commit(t, c.change(f.Ino))
		before := l.reads.Load()
		_, _, err := e.Lookup(req(), quiet, "old")
		if got := l.reads.Load() - before; got != c.questions || err != nil {
			t.Errorf("%s: a lookup in another directory took %d read indexes, %v; want %d", c.name, got, err, c.questions)
		}
		_, _ = e.Getattr(req(), f)
		if last, _ := l.leader.Applied(); l.Applied() != last {
			t.Errorf("%s: the file's attributes were read without the change", c.name)
		}
	}
}

// TestLeaseSeesChangesOfAnExistingFile checks the pending commands that truncate a file through its
// name, or change who may write to it.
func TestLeaseSeesChangesOfAnExistingFile(t *testing.T) {
	e, l, _, busy := newLeasedVolume(t)
	f := l.create(t, busy.Ino, "f", cluster.TypeRegular)
	l.commit(t, volume.Punch{Ino: f.Ino, Len: 10, Extend: true})
	l.catchUp(t)
	create := volume.Create{Dir: busy.Ino, Name: "f", Type: cluster.TypeRegular, Gen: 1}
	truncate := create
	truncate.Attr.Mask = cluster.SetSize
	l.commit(t, truncate)
	if a, err := e.Getattr(req(), f); a.Size != 0 || err != nil {
		t.Errorf("got size %d, %v after a truncating create", a.Size, err)
	}

	plain := volume.State{Other: vfs.StateID{1}, Client: 1, Access: volume.ShareRead}
	denying := plain
	denying.Deny = volume.ShareWrite
	create.Open = &denying
	for _, step := range []struct {
		body fsm.Body
		want error
	}{
		{create, cluster.ELOCKED},
		{volume.PutState{Ino: f.Ino, State: plain}, nil},
		{volume.PutState{Ino: f.Ino, State: denying}, cluster.ELOCKED},
		{volume.DropStates{Refs: []volume.StateRef{{Ino: f.Ino, Other: plain.Other}}}, nil},
	} {
		l.commit(t, step.body)
		r := req()
		r.SetRightsOnly(true)
		if err := e.Denied(r, f, vfs.StateID{}, vfs.AccessModify); !errors.Is(err, step.want) {
			t.Errorf("after %T: got %v, want %v", step.body, err, step.want)
		}
	}
}

// A wholeLease is a read lease that any unapplied command voids.
type wholeLease struct{ *group }

func (wholeLease) LocalIndex() (uint64, bool) { return 0, false }

func (l wholeLease) Current(uint64) (forInode, forAll bool) {
	last, _ := l.leader.Applied()
	return l.Applied() == last, l.Applied() == last
}

// TestReadAfterOwnChangeAsksNothing looks a name up before the replica has applied its creation through
// this front-end. The lookup must wait for that without a read index, but not if another node's change follows.
func TestReadAfterOwnChangeAsksNothing(t *testing.T) {
	e, g, root := newLaggingVolume(t, func(g *group) vfs.ReadLease { return wholeLease{g} })
	for questions, name := range []string{"kept", "removed"} {
		if _, err := e.Create(req(), root, name, newDirectory); err != nil {
			t.Fatal(err)
		}
		var want error
		if name == "removed" {
			g.do(t, volume.Remove{Dir: root.Ino, Name: name})
			want = cluster.ENOENT
		}
		before := g.reads.Load()
		_, _, err := e.Lookup(req(), root, name)
		if got := g.reads.Load() - before; got != int64(questions) || !errors.Is(err, want) {
			t.Errorf("%s: got %v with %d read indexes, want %v with %d", name, err, got, want, questions)
		}
	}
}
