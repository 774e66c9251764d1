package vfs_test

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

func (e *env) takeSnapshot(name string) vfs.SnapshotID {
	e.group.do(e, volume.CreateSnapshot{Name: name})
	s, _ := e.view().SnapshotNamed(name)
	return s.ID
}

func (e *env) dropSnapshot(id vfs.SnapshotID) {
	e.group.do(e, volume.DeleteSnapshot{ID: id})
	e.group.do(e, volume.SweepSnapshot{ID: id})
}

func (e *env) wantContent(f vfs.File, want []byte) {
	e.Helper()
	a, err := e.Getattr(req(), f)
	if got := e.read(f, 0, vfs.MaxRead); err != nil || a.Size != uint64(len(want)) || !bytes.Equal(got, want) {
		e.Errorf("%+v: got %.8q, size %d, %v; want %.8q, size %d", f, got, a.Size, err, want, len(want))
	}
}

func errOf[T any](_ T, err error) error          { return err }
func errOf2[T, U any](_ T, _ U, err error) error { return err }

func TestSnapshotIsIsolatedFromLiveFile(t *testing.T) {
	e := newEnv(t, relaxed, nil)
	f, root, data := e.create("f"), e.root(), bytes.Repeat([]byte("old"), 20_000)
	e.write(f, 0, data)
	id := e.takeSnapshot("s")
	old, oldRoot := f.At(id), root.At(id)
	lock := vfs.Lock{Owner: vfs.LockOwner{1}, Client: 1, End: 9, Exclusive: true}
	deny := vfs.State{Other: vfs.StateID{1}, Kind: vfs.StateOpen, Client: 1, Access: vfs.ShareWrite, Deny: vfs.ShareRead}
	e.wantErrno(errors.Join(errOf(e.Lock(req(), f, lock)), e.PutState(req(), f, deny), e.Deallocate(req(), f, 0, 8192)), cluster.OK)
	e.write(f, 59_999, []byte("dirty"))
	e.wantContent(old, data)
	if at, err := e.Seek(req(), old, 0, vfs.SeekHole); at != 60_000 || err != nil {
		t.Errorf("first hole at %d, %v; want 60000", at, err)
	}

	e.wantErrno(errors.Join(
		errOf(e.Lock(req(), old, vfs.Lock{Client: 2, End: 9})), e.Denied(req(), old, vfs.StateID{}, vfs.AccessRead),
		e.Unlock(req(), old, lock), e.DropState(req(), old, deny.Other, true),
	), cluster.OK)
	for file, want := range map[vfs.File]int{f: 1, old: 0} {
		locks, err := e.Locks(req(), file, 1)
		states, err2 := e.States(req(), file)
		if len(locks) != want || len(states) != want || err != nil || err2 != nil {
			t.Errorf("%+v: locks %v, %v, states %v, %v; want %d of each", file, locks, err, states, err2, want)
		}
	}

	for what, err := range map[string]error{
		"write":       errOf(e.Write(req(), old, 0, []byte("x"))),
		"setattr":     errOf(e.Setattr(req(), old, vfs.SetAttr{Mask: cluster.SetMode}, true)),
		"allocate":    e.Allocate(req(), old, 0, 1),
		"reserve":     e.Reserve(req(), old, 0, 1),
		"deallocate":  e.Deallocate(req(), old, 0, 1),
		"clone":       e.Clone(req(), f, 0, old, 0, 0),
		"setxattr":    errOf(e.Setxattr(req(), old, "a", nil, vfs.Unchecked)),
		"removexattr": errOf(e.Removexattr(req(), old, "a")),
		"lock":        errOf(e.Lock(req(), old, lock)),
		"layout":      errOf(e.GrantLayout(req(), old, 1)),
		"open":        e.PutState(req(), old, deny),
		"create":      errOf(e.Create(req(), root.At(vfs.SnapshotList), "g", vfs.CreateArgs{Type: cluster.TypeDirectory})),
		"link in":     errOf2(e.Link(req(), f, oldRoot, "g")),
		"link out":    errOf2(e.Link(req(), old, root, "g")),
		"rename in":   errOf2(e.Rename(req(), root, "f", oldRoot, "g")),
		"rename out":  errOf2(e.Rename(req(), oldRoot, "f", root, "g")),
		"remove":      errOf(e.Remove(req(), oldRoot, "f")),
		"remove list": errOf(e.Remove(req(), root, vfs.SnapshotDir)),
	} {
		if !errors.Is(err, cluster.EROFS) {
			t.Errorf("%s: got %v, want EROFS", what, err)
		}
	}

	r := req()
	e.wantErrno(errOf(e.Setattr(r, f, vfs.SetAttr{Mask: cluster.SetSize, Size: 9000}, true)), cluster.OK)
	if a, err := e.Getattr(r, old); a.Size != 60_000 {
		t.Errorf("after the request truncated the live file: size %d, %v; want 60000", a.Size, err)
	}
	e.wantErrno(e.Clone(req(), old, 0, f, 0, 0), cluster.OK)
	e.check()
	e.dropSnapshot(id)
	e.wantContent(f, data)
	e.wantErrno(e.Clone(req(), old, 0, f, 0, 0), cluster.ESTALE)
}

// A scanHook calls a function once, before the next range scan.
type scanHook struct {
	fsm.Reader
	before atomic.Pointer[func()]
	prefix byte
}

func (h *scanHook) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	if len(lower) > 0 && lower[0] == h.prefix {
		if before := h.before.Swap(nil); before != nil {
			(*before)()
		}
	}
	h.Reader.Ascend(lower, upper, fn)
}

func TestSnapshotDeletedDuringRead(t *testing.T) {
	for name, test := range map[string]struct {
		prefix byte
		read   func(e *env, dir, f vfs.File) error
	}{
		"read":      {'E', func(e *env, _, f vfs.File) error { return errOf(e.tryRead(f, 0, 3)) }},
		"seek":      {'E', func(e *env, _, f vfs.File) error { return errOf(e.Seek(req(), f, 0, vfs.SeekData)) }},
		"listxattr": {'X', func(e *env, _, f vfs.File) error { return errOf(e.Listxattr(req(), f)) }},
		"readdir": {'D', func(e *env, dir, _ vfs.File) error {
			return errOf(e.ReadDir(req(), dir, 0, false, func(*vfs.Dirent) bool { return true }))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t, strict, nil)
			f, root := e.create("f"), e.root()
			e.write(f, 0, []byte("old"))
			e.wantErrno(errOf(e.Setxattr(req(), f, "a", nil, vfs.Unchecked)), cluster.OK)
			id := e.takeSnapshot("s")
			e.write(f, 0, []byte("new"))
			hook := &scanHook{Reader: e.view().Reader, prefix: test.prefix}
			e.Mount(vfs.Mount{ID: 1, Changes: 2, Group: e.group, Lease: lonenode.NoLease(e.group), View: volume.View{Reader: hook}, Machine: e.group.machine})
			hook.before.Store(new(func() { e.dropSnapshot(id) }))
			e.wantErrno(test.read(e, root.At(id), f.At(id)), cluster.ESTALE)
		})
	}
}

type recallRecorder struct {
	vfs.Watcher
	seal atomic.Uint64
}

func (w *recallRecorder) Unsealing(id vfs.SealID) int {
	w.seal.Store(id.Index)
	return 0
}

func TestSnapshotOnLaggingFollower(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		e.follower.stalled.Store(true)
		old := e.file.At(e.a.takeSnapshot("s"))
		e.b.wantErrno(errOf(e.b.Getattr(req(), old)), cluster.EAGAIN)
		e.follower.stalled.Store(false)
		e.b.wantContent(old, []byte("old"))

		before := e.a.group.reads.Load()
		e.b.wantContent(old, []byte("old"))
		found, seal, err := e.b.FindInSnapshot(req(), old.Volume, old.Snapshot, old.Ino)
		if n := e.a.group.reads.Load() - before; n != 0 || found != old || err != nil {
			t.Errorf("found %v, %v with %d read indexes; want %v with none", found, err, n, old)
		}

		var w recallRecorder
		defer e.b.Watch(&w)()
		e.follower.stalled.Store(true)
		e.a.dropSnapshot(old.Snapshot)
		time.Sleep(3 * time.Second)
		for range 2 { // a read index that is not applied must not allow local reads again
			e.b.wantErrno(errOf(e.b.Getattr(req(), old)), cluster.EAGAIN)
		}
		e.follower.stalled.Store(false)
		time.Sleep(time.Second)
		e.b.wantErrno(errOf(e.b.Getattr(req(), old)), cluster.ESTALE)
		if _, sealed := e.b.Sealed(old); sealed || w.seal.Load() != seal.Index {
			t.Errorf("sealed: %v, recalled seal %d; want false and %d", sealed, w.seal.Load(), seal.Index)
		}
	})
}

// The holder of a delegation would go on using the rights that it has cached.
func TestPermissionsRecallSnapshotDelegations(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		unchanged := e.a.create("unchanged")
		old := e.file.At(e.a.takeSnapshot("s"))
		e.b.wantContent(old, []byte("old"))
		var w recallRecorder
		defer e.b.Watch(&w)()
		seal, _ := e.b.Sealed(old)
		recalledAfterChmod := func(f vfs.File) uint64 {
			e.a.wantErrno(errOf(e.a.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o400}, false)), cluster.OK)
			time.Sleep(time.Second)
			return w.seal.Load()
		}
		if recalledAfterChmod(e.a.create("newer")) != 0 {
			t.Error("a file that the snapshot lacks has caused a recall")
		}
		if got := recalledAfterChmod(e.file); got != seal.Index {
			t.Errorf("recalled seal %d, want %d", got, seal.Index)
		}
		if _, ok := e.b.Sealed(old.Shared()); ok {
			t.Error("a shared version can be delegated although the live file has other permissions")
		}
		next, ok := e.b.Sealed(unchanged.At(old.Snapshot))
		if !ok || next == seal {
			t.Errorf("the next seal is %v, %v; want a new one", next, ok)
		}
		if next.CommonIndex() != seal.CommonIndex() {
			t.Errorf("a node without that recall would refuse the stateids of seal %v", next)
		}
	})
}

// A write closes an old version to all but its owner, so its delegations must end. Other writes must not cost any.
func TestChangeRecallsDelegatedOldVersion(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		undelegated, shared := e.a.create("undelegated"), e.a.create("shared")
		id := e.a.takeSnapshot("s")
		e.b.wantContent(e.file.At(id), []byte("old"))
		var w recallRecorder
		defer e.b.Watch(&w)()
		e.b.Sealed(shared.At(id).Shared())
		seal, _ := e.b.Sealed(e.file.At(id))
		recalledAfterWrite := func(f vfs.File) uint64 {
			e.a.write(f, 0, []byte("new"))
			time.Sleep(time.Second)
			return w.seal.Swap(0)
		}
		if recalledAfterWrite(undelegated) != 0 || recalledAfterWrite(shared) != 0 {
			t.Error("a write that closes no delegated file has caused a recall")
		}
		if got := recalledAfterWrite(e.file); got != seal.Index {
			t.Errorf("the write has recalled seal %d, want %d", got, seal.Index)
		}
		if _, ok := e.b.Sealed(e.file.At(id)); ok {
			t.Error("the closed version can be delegated again")
		}

		seal, _ = e.b.Sealed(shared.At(id).Shared())
		e.a.group.do(t, volume.SetClass{Ino: cluster.RootIno, Class: cluster.Class{OldVersions: cluster.PrivateVersions}, Only: volume.FieldOldVersions})
		time.Sleep(time.Second)
		if got := w.seal.Load(); got != seal.Index {
			t.Errorf("the setting has recalled seal %d, want %d", got, seal.Index)
		}
	})
}

// Once its inode is freed, nothing records that a file was made private. A FIFO is freed with its name.
func TestFreedFileStaysClosed(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		created, err := e.a.Create(req(), e.a.root(), "public", vfs.CreateArgs{Type: cluster.TypeFIFO})
		e.a.wantErrno(err, cluster.OK)
		f := created.File
		e.a.wantErrno(errOf(e.a.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o644}, false)), cluster.OK)
		old := f.At(e.a.takeSnapshot("s"))
		e.a.wantErrno(errOf(e.a.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o600}, false)), cluster.OK)
		e.a.wantErrno(errOf(e.a.Remove(req(), e.a.root(), "public")), cluster.OK)
		if _, exists := e.a.view().Inode(f.Ino); exists {
			t.Fatal("the inode was not freed")
		}
		for file, want := range map[vfs.File]uint32{old: 0, old.Shared(): vfs.AccessRead} {
			got, err := e.a.Access(vfs.NewRequest(t.Context(), vfs.Cred{UID: 7, GID: 7}), file, vfs.AccessRead)
			if got != want || err != nil {
				t.Errorf("%+v: got the rights %#x, %v; want %#x", file, got, err, want)
			}
		}
	})
}

// JavaScript's numbers are exact only below 2^53.
func TestInodeNumbersAreExactAndDistinct(t *testing.T) {
	versions := []vfs.SnapshotID{0, 1, 2, 3, 1 << 16, 1<<17 - 1, vfs.SnapshotList}
	for id := vfs.SnapshotList - 255; (vfs.File{Snapshot: id}).Control(); id++ {
		versions = append(versions, id)
	}
	seen := map[vfs.Ino]vfs.File{}
	for _, ino := range []vfs.Ino{1, 2, 1<<34 + 1, 1<<35 - 1} {
		for _, version := range versions {
			f := vfs.File{Ino: ino, Snapshot: version}
			if other, taken := seen[f.ID()]; taken || f.ID() >= 1<<53 || f.Live() && f.ID() != ino {
				t.Errorf("%+v has the number %#x; another file with it is %+v", f, f.ID(), other)
			}
			seen[f.ID()] = f
		}
	}
	if id := (vfs.File{Ino: 1<<52 - 1, Snapshot: 1<<31 + 1}).ID(); id >= 1<<53 {
		t.Errorf("a late file has the number %#x", id)
	}
}

func TestSnapshotRightsOnLaggingFollower(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		chmod := func(mode uint32) {
			e.a.wantErrno(errOf(e.a.Setattr(req(), e.file, vfs.SetAttr{Mask: cluster.SetMode, Mode: mode}, false)), cluster.OK)
		}
		chmod(0o644)
		old := e.file.At(e.a.takeSnapshot("s"))
		e.b.wantContent(old, []byte("old"))
		e.follower.stalled.Store(true)
		chmod(0o600)
		user := func() *vfs.Request { return vfs.NewRequest(t.Context(), vfs.Cred{UID: 7, GID: 7}) }
		e.b.wantErrno(errOf(e.b.Access(user(), old, vfs.AccessRead)), cluster.EAGAIN)
		e.follower.stalled.Store(false)
		e.b.wantErrno(errOf(e.b.Listxattr(user(), old)), cluster.EACCES)
	})
}
