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

var newDirectory = vfs.CreateArgs{Type: cluster.TypeDirectory, How: vfs.Guarded}

func withoutBackgroundWork(c *vfs.Config) { c.TouchEvery, c.ReleaseEvery = time.Hour, time.Hour }

// requestOf returns a request of a user, with an origin in a slot.
func requestOf(uid, slot uint32, replay bool) *vfs.Request {
	r := vfs.NewRequest(context.Background(), vfs.Cred{UID: uid, GID: uid})
	r.SetOrigin(vfs.Origin{Session: [16]byte{1}, Slot: slot, Seq: 1}, replay)
	return r
}

// TestRefusalsCostNoCommit asks for each kind of change that cannot succeed. None may propose a
// command, and each must get the error that a replay gets from the log.
func TestRefusalsCostNoCommit(t *testing.T) {
	const user = 1000
	e := newEnv(t, strict, withoutBackgroundWork)
	root, f := e.root(), e.create("f")
	sealed, err := e.Create(req(), root, "sealed", newDirectory)
	if err != nil {
		t.Fatal(err)
	}
	inside, err := e.Create(req(), sealed.File, "f", vfs.CreateArgs{Type: cluster.TypeRegular})
	if err != nil {
		t.Fatal(err)
	}
	e.group.do(t, volume.BeginSeal{Dir: sealed.File.Ino, Path: "/sealed"})
	e.eventually("the seal", func() bool { return e.view().Seals()[0].State == volume.Sealed })

	type change func(*vfs.Request) error
	create := func(dir vfs.File, name string, args vfs.CreateArgs) change {
		return func(r *vfs.Request) error { _, err := e.Create(r, dir, name, args); return err }
	}
	link := func(dir vfs.File, name string) change {
		return func(r *vfs.Request) error { _, _, err := e.Link(r, f, dir, name); return err }
	}
	remove := func(dir vfs.File, name string) change {
		return func(r *vfs.Request) error { _, err := e.Remove(r, dir, name); return err }
	}
	rename := func(dir vfs.File, from, to string) change {
		return func(r *vfs.Request) error { _, _, err := e.Rename(r, dir, from, dir, to); return err }
	}
	setattr := func(f vfs.File, mask cluster.SetMask) change {
		return func(r *vfs.Request) error { _, err := e.Setattr(r, f, vfs.SetAttr{Mask: mask}, false); return err }
	}
	symlink := vfs.CreateArgs{Type: cluster.TypeSymlink, How: vfs.Guarded, Target: "t"}
	for i, c := range []struct {
		uid  uint32
		do   change
		want cluster.Errno
	}{
		{0, create(root, "f", newDirectory), cluster.EEXIST},
		{0, create(root, "f", symlink), cluster.EEXIST},
		{0, create(root, "f", vfs.CreateArgs{Type: cluster.TypeRegular, How: vfs.Exclusive, Verifier: 1}), cluster.EEXIST},
		{0, create(root, "sealed", truncatingCreate), cluster.EISDIR},
		{user, create(root, "new", newDirectory), cluster.EACCES},
		{user, create(root, "\xff", truncatingCreate), cluster.EACCES},
		{user, create(root, "f", truncatingCreate), cluster.EACCES},
		{0, create(sealed.File, "new", newDirectory), cluster.EROFS},
		{0, create(sealed.File, "new", truncatingCreate), cluster.EROFS},
		{0, link(root, "f"), cluster.EEXIST},
		{user, link(root, "new"), cluster.EACCES},
		{0, link(sealed.File, "new"), cluster.EROFS},
		{0, remove(root, "missing"), cluster.ENOENT},
		{0, remove(root, "sealed"), cluster.ENOTEMPTY},
		{user, remove(root, "f"), cluster.EACCES},
		{0, remove(sealed.File, "f"), cluster.EROFS},
		{0, rename(root, "missing", "new"), cluster.ENOENT},
		{0, rename(root, "sealed", "f"), cluster.ENOTDIR},
		{user, rename(root, "f", "new"), cluster.EACCES},
		{0, rename(sealed.File, "f", "new"), cluster.EROFS},
		{user, setattr(f, cluster.SetMode), cluster.EPERM},
		{user, setattr(f, cluster.SetSize), cluster.EACCES},
		{0, setattr(inside.File, cluster.SetMtimeNow), cluster.EROFS},
		{0, func(r *vfs.Request) error { _, err := e.Removexattr(r, f, "missing"); return err }, cluster.ENODATA},
		{user, func(r *vfs.Request) error { _, err := e.Setxattr(r, f, "k", nil, vfs.Unchecked); return err }, cluster.EACCES},
	} {
		for commits, replay := range []bool{false, true} {
			before := e.group.tagged.Load()
			err := c.do(requestOf(c.uid, uint32(i), replay))
			if got := e.group.tagged.Load() - before; !errors.Is(err, c.want) || got != int64(commits) {
				t.Errorf("case %d, replay %v: got %v with %d commits, want %v with %d", i, replay, err, got, c.want, commits)
			}
		}
	}
}

// A proposingFollower is a lazyFollower whose commands reach the leader.
type proposingFollower struct{ *lazyFollower }

func (g proposingFollower) Propose(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	return g.group.Propose(ctx, cmd)
}

func noLease(g *group) vfs.ReadLease { return lonenode.NoLease(g) }

// newLaggingVolume mounts a volume whose replica applies commands only when a request waits for them.
func newLaggingVolume(t *testing.T, lease func(*group) vfs.ReadLease) (*env, *group, vfs.File) {
	g := &group{leader: newMachine(t), machine: newMachine(t), log: make(chan cluster.Entry, 64)}
	g.do(t, volume.Format{Class: strict, Mode: 0o755})
	e := newEnv(t, strict, withoutBackgroundWork)
	e.Mount(vfs.Mount{
		ID: 2, Name: "lagging", Group: proposingFollower{&lazyFollower{group: g}}, Lease: lease(g),
		View: volume.View{Reader: g.machine.Reader()}, Machine: g.machine,
	})
	root, _, err := e.Lookup(req(), vfs.Root, "lagging")
	if err != nil {
		t.Fatal(err)
	}
	return e, g, root
}

// TestSuccessfulChangesAskNothing makes changes that each depend on the one before, which the replica
// has not applied. They must succeed without a read index.
func TestSuccessfulChangesAskNothing(t *testing.T) {
	e, g, root := newLaggingVolume(t, noLease)
	before := g.reads.Load()
	dir, dirErr := e.Create(req(), root, "a", newDirectory)
	_, innerErr := e.Create(req(), dir.File, "inner", newDirectory)
	_, _, renameErr := e.Rename(req(), root, "a", root, "b")
	_, againErr := e.Create(req(), root, "a", newDirectory)
	_, removeErr := e.Remove(req(), root, "a")
	if err := errors.Join(dirErr, innerErr, renameErr, againErr, removeErr); err != nil || g.reads.Load() != before {
		t.Errorf("got %v with %d read indexes, want none", err, g.reads.Load()-before)
	}
}

// TestRefusalIsLinearizable removes a name through another node. A replica that still has the name
// must not refuse its creation.
func TestRefusalIsLinearizable(t *testing.T) {
	e, g, root := newLaggingVolume(t, noLease)
	g.do(t, volume.Create{Dir: root.Ino, Name: "a", Type: cluster.TypeDirectory, Gen: 1})
	if _, _, err := e.Lookup(req(), root, "a"); err != nil {
		t.Fatal(err)
	}
	g.do(t, volume.Remove{Dir: root.Ino, Name: "a"})
	if _, err := e.Create(req(), root, "a", newDirectory); err != nil {
		t.Error(err)
	}
}

// TestRetransmissionIsNotRefused repeats a mkdir that has succeeded. It must get its own result, also
// if the front-end does not know that it is a repetition.
func TestRetransmissionIsNotRefused(t *testing.T) {
	e := newEnv(t, strict, nil)
	first, err := e.createOnce(newDirectory, false)
	if err != nil {
		t.Fatal(err)
	}
	for _, replay := range []bool{false, true} {
		if again, err := e.createOnce(newDirectory, replay); again != first || err != nil {
			t.Errorf("replay %v: got %+v, %v; want %+v", replay, again, err, first)
		}
	}
}

// TestRefusedReplayBindsFirstCopy holds the first copy of a removal on its way to the log. Another
// front-end refuses the second copy, and the name is then created. The first copy must not remove it.
func TestRefusedReplayBindsFirstCopy(t *testing.T) {
	old := newEnv(t, strict, nil)
	next := open(t, old.group, old.blobs, func(c *vfs.Config) { c.Node = "b" })
	root := old.root()
	old.create("f")
	held, resume := make(chan struct{}), make(chan struct{})
	var first sync.Once
	old.group.faults(func(cmd []byte) fault {
		if env, _, _ := fsm.ParseCommand(cmd); env.Kind == volume.KindRemove && !env.Origin.IsZero() {
			var wait bool
			first.Do(func() { wait = true })
			if wait {
				close(held)
				<-resume
			}
		}
		return none
	})
	outcome := make(chan error, 1)
	go func() {
		_, err := old.Remove(requestOf(0, 0, false), root, "f")
		outcome <- err
	}()
	<-held
	old.group.do(t, volume.Remove{Dir: root.Ino, Name: "f"})
	_, second := next.Remove(requestOf(0, 0, true), root, "f")
	next.create("f")
	close(resume)
	if first := <-outcome; !errors.Is(first, cluster.ENOENT) || !errors.Is(second, cluster.ENOENT) {
		t.Errorf("the copies got %v and %v, want ENOENT for both", first, second)
	}
}
