package vfs_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
)

// A purge rule must see each use of a file: first in FilesInUse, and then in its times.
func TestEveryUseIsVisible(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newEnv(t, strict, func(cfg *vfs.Config) { cfg.TouchEvery, cfg.ReleaseEvery = time.Minute, time.Hour })
		view := volume.View{Reader: e.group.machine.Reader()}
		unused, cached, written := e.create("unused"), e.create("cached"), e.create("written")
		accessed := e.create("accessed")
		used := []vfs.File{cached, accessed}
		for i := range 600 { // more than one command
			used = append(used, e.create(fmt.Sprint(i)))
		}
		time.Sleep(10 * time.Second)
		for _, f := range []vfs.File{cached, written} {
			if err := e.Open(req(), f); err != nil {
				t.Fatal(err)
			}
		}
		e.write(written, 0, []byte("x"))
		e.Close(written)
		shown, err := e.Getattr(req(), accessed)
		if err != nil {
			t.Fatal(err)
		}
		e.Preload(accessed, shown) // as for an NFSv3 ACCESS
		inos := []cluster.Ino{accessed.Ino}
		for _, f := range used[2:] {
			e.read(f, 0, 1)
			inos = append(inos, f.Ino)
		}
		inUse := func(want ...cluster.Ino) {
			t.Helper()
			if got, err := e.FilesInUse(1, append([]cluster.Ino{unused.Ino, cached.Ino}, inos...)); err != nil || !slices.Equal(got, want) {
				t.Errorf("%d files are in use, want %d; error: %v", len(got), len(want), err)
			}
		}
		inUse(append([]cluster.Ino{cached.Ino}, inos...)...)
		time.Sleep(time.Minute)
		inUse(cached.Ino)
		for _, f := range append(used, unused, written) {
			if a, _ := view.Inode(f.Ino); a.Atime > a.Btime != slices.Contains(used, f) {
				t.Fatalf("inode %d was created at %d and has the access time %d", f.Ino, a.Btime, a.Atime)
			}
		}
	})
}

// TestRestoredAccessTimeStays reads files and sets their access times back, as tar --atime-preserve
// does. One of them is spilled, and one is set back while the round is already in progress.
func TestRestoredAccessTimeStays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newEnv(t, strict, func(cfg *vfs.Config) { cfg.TouchEvery, cfg.MaxTouched = time.Minute, 3 })
		read, listed, raced, spilled := e.create("read"), e.create("listed"), e.create("raced"), e.create("spilled")
		restore := func(f vfs.File) {
			e.group.do(t, volume.SetAttr{Ino: f.Ino, Attr: cluster.SetAttr{Mask: cluster.SetAtime, Atime: 5}})
		}
		for _, f := range []vfs.File{read, listed, raced, spilled} {
			e.read(f, 0, 1)
		}
		restore(listed)
		restore(spilled)
		var once sync.Once
		e.group.faults(func([]byte) fault { // the next command is the round's
			once.Do(func() { restore(raced) })
			return none
		})
		time.Sleep(3 * time.Minute)
		for _, f := range []vfs.File{listed, raced, spilled} {
			if a, _ := e.view().Inode(f.Ino); a.Atime != 5 {
				t.Errorf("inode %d has the access time %d, want 5", f.Ino, a.Atime)
			}
		}
		if a, _ := e.view().Inode(read.Ino); a.Atime <= a.Ctime {
			t.Error("the file that was only read has its old access time")
		}
	})
}

func TestRemovedDirectoriesAreStale(t *testing.T) {
	e := newEnv(t, strict, nil)
	for i, name := range []string{"a", "b"} {
		e.group.do(t, volume.Create{Dir: cluster.RootIno + cluster.Ino(i), Name: name, Type: cluster.TypeDirectory, Gen: 1})
	}
	inner := vfs.File{Volume: 1, Ino: cluster.RootIno + 2, Gen: 1}
	e.group.do(t, volume.RemoveTree{Dir: cluster.RootIno, Name: "a", Ino: cluster.RootIno + 1, Due: now() + cluster.Time(time.Hour)})
	if _, err := e.Getattr(req(), inner); err != cluster.ESTALE {
		t.Errorf("after the removal: %v", err)
	}
	e.group.do(t, volume.UndoRemoval{Ino: cluster.RootIno + 1, Dir: cluster.RootIno, Name: "a"})
	if _, err := e.Getattr(req(), inner); err != nil {
		t.Errorf("after the undo: %v", err)
	}
}

// TestCachedReadsCount checks the uses that a client can serve from its cache: an open just after a
// change, and a close or GETATTR in a volume with a purge rule. There are more of them than one round takes.
func TestCachedReadsCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var purges atomic.Bool
		e := newEnv(t, strict, func(cfg *vfs.Config) {
			cfg.TouchEvery, cfg.ReleaseEvery, cfg.MaxTouched = time.Minute, time.Hour, 1
			cfg.Purges = func(volume.View) bool { return purges.Load() }
		})
		shown := func(f vfs.File) vfs.Attr {
			a, err := e.Getattr(req(), f)
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		held, accessed, reread, listed := e.create("held"), e.create("accessed"), e.create("reread"), e.create("listed")
		for _, f := range []vfs.File{held, listed} {
			if err := e.Open(req(), f); err != nil {
				t.Fatal(err)
			}
		}
		e.Preload(accessed, shown(accessed))
		time.Sleep(10 * time.Second)
		e.Close(listed)
		e.Revalidated(listed, shown(listed))
		purges.Store(true)
		time.Sleep(10 * time.Second)
		e.Close(held)
		e.Revalidated(reread, shown(reread))

		used := []cluster.Ino{held.Ino, accessed.Ino, reread.Ino}
		if got, err := e.FilesInUse(1, append(used, listed.Ino)); err != nil || !slices.Equal(got, used) {
			t.Errorf("the files %v are in use, want %v; error: %v", got, used, err)
		}
		time.Sleep(3 * time.Minute)
		for _, f := range []vfs.File{held, accessed, reread, listed} {
			if a := shown(f); a.Atime > a.Ctime != (f != listed) {
				t.Errorf("inode %d was changed at %d and has the access time %d", f.Ino, a.Ctime, a.Atime)
			}
		}
	})
}

// TestSpilledReadsCount reads every third of many files, although a round takes only one. Exactly
// those files must be in use until later rounds have updated their access times.
func TestSpilledReadsCount(t *testing.T) {
	testtier.Slow(t)
	bubble.Test(t, func(t *testing.T) {
		e := newEnv(t, strict, func(cfg *vfs.Config) { cfg.TouchEvery, cfg.MaxTouched = time.Minute, 1 })
		var files []vfs.File
		var all, read []cluster.Ino
		for i := range 200 {
			f := e.create(fmt.Sprint("f", i))
			files, all = append(files, f), append(all, f.Ino)
		}
		time.Sleep(10 * time.Second)
		for i := 0; i < len(files); i += 3 {
			if _, err := e.Read(req(), files[i], 0, 1); err != nil {
				t.Fatal(err)
			}
			read = append(read, files[i].Ino)
		}
		if got, err := e.FilesInUse(1, all); err != nil || !slices.Equal(got, read) {
			t.Errorf("the files %v are in use, want %v; error: %v", got, read, err)
		}
		time.Sleep(time.Duration(len(read)+1) * time.Minute)
		for i, f := range files {
			if a, err := e.Getattr(req(), f); err != nil || a.Atime > a.Ctime != (i%3 == 0) {
				t.Errorf("file %d was changed at %d and has the access time %d; error: %v", i, a.Ctime, a.Atime, err)
			}
		}
	})
}

// TestSnapshotReadsDoNotCount uses a file only through a snapshot, in a volume with a purge rule. That file must
// neither be in use nor get a new access time. The same calls on another, live file must count.
func TestSnapshotReadsDoNotCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newEnv(t, strict, func(cfg *vfs.Config) {
			cfg.TouchEvery, cfg.ReleaseEvery = time.Minute, time.Hour
			cfg.Purges = func(volume.View) bool { return true }
		})
		unused, used := e.create("unused"), e.create("used")
		for _, f := range []vfs.File{unused, used} {
			e.write(f, 0, []byte("data"))
		}
		past := unused.At(e.takeSnapshot("s"))
		time.Sleep(10 * time.Second)
		for _, f := range []vfs.File{past, used} {
			shown, err := e.Getattr(req(), f)
			if err != nil {
				t.Fatal(err)
			}
			e.Revalidated(f, shown)
			e.Preload(f, shown)
			if err := e.Open(req(), f); err != nil {
				t.Fatal(err)
			}
			e.wantContent(f, []byte("data"))
		}
		want := []cluster.Ino{used.Ino}
		if got, err := e.FilesInUse(1, []cluster.Ino{unused.Ino, used.Ino}); err != nil || !slices.Equal(got, want) {
			t.Errorf("the files %v are in use, want %v; error: %v", got, want, err)
		}
		e.Close(past)
		e.Close(used)
		time.Sleep(time.Minute)
		for _, f := range []vfs.File{unused, used} {
			if a, _ := e.view().Inode(f.Ino); a.Atime > a.Ctime != (f == used) {
				t.Errorf("inode %d was changed at %d and has the access time %d", f.Ino, a.Ctime, a.Atime)
			}
		}
	})
}
