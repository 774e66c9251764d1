package volume

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// hide renames a file as a client does that removes it while in use, and returns the Remove that ends its hidden name.
func (e quotaEnv) hide(dir cluster.Ino, name string) Remove {
	e.t.Helper()
	d, _ := e.view.Lookup(dir, name)
	hidden := fmt.Sprintf(".nfs%016x%08x", uint64(d.Ino), e.index)
	e.must("w", Rename{FromDir: dir, FromName: name, ToDir: dir, ToName: hidden, Aside: true, Counted: true})
	return Remove{Dir: dir, Name: hidden}
}

func (e quotaEnv) wantLinks(ino cluster.Ino, visible uint32, hidden uint16) {
	e.t.Helper()
	e.check()
	if a, _ := e.view.Inode(ino); a.Nlink != visible || a.Hidden != hidden {
		e.t.Fatalf("%d visible and %d hidden links, want %d and %d", a.Nlink, a.Hidden, visible, hidden)
	}
}

func TestHiddenNameHoldsQuota(t *testing.T) {
	e := newQuotaEnv(t)
	home := e.add(cluster.RootIno, "home", cluster.TypeDirectory)
	e.must("w", SetQuota{Target: treeAt(home), Limits: Limits{Hard: Usage{Bytes: 100}}})
	e.count()
	job := e.add(home, "job", cluster.TypeDirectory)
	e.must("w", writeZeros(e.add(job, "tmp", cluster.TypeRegular), 0, 80))
	end := e.hide(job, "tmp")
	e.expect(cluster.OK, Remove{Dir: home, Name: "job"})
	e.wantUsed(treeAt(home), Usage{Bytes: 80, Inodes: 2})
	next := e.add(home, "next", cluster.TypeRegular)
	e.expect(cluster.EDQUOT, writeZeros(next, 0, 80))

	if list := e.view.AsidesBelow("/home"); len(list) != 1 || list[0].Path != "/home/"+end.Name {
		t.Errorf("the home has the hidden names %+v", list)
	}
	if list := e.view.AsidesBelow("/hom"); len(list) != 0 {
		t.Errorf("another path has the hidden names %+v", list)
	}
	// A writer still holds the file, as after a crash.
	e.expect(cluster.OK, Remove{Dir: home, Name: end.Name})
	e.expect(cluster.OK, writeZeros(next, 0, 80))
}

func TestHiddenNamesAreLinks(t *testing.T) {
	for _, kind := range []cluster.FileType{cluster.TypeRegular, cluster.TypeSocket} {
		e := newQuotaEnv(t)
		e.must("w", IndexParents{})
		ino := e.add(cluster.RootIno, "a", kind)
		e.must("w", Link{Ino: ino, Dir: cluster.RootIno, Name: "b"})
		first := e.hide(cluster.RootIno, "a")
		e.wantLinks(ino, 1, 1)
		second := e.hide(cluster.RootIno, "b")
		e.must("w", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
		e.must("w", first)
		e.must("w", Reap{Max: 100})
		e.wantLinks(ino, 0, 1)
		e.must("w", Link{Ino: ino, Dir: cluster.RootIno, Name: "c"})
		e.wantLinks(ino, 1, 1)
		e.must("w", Remove{Dir: cluster.RootIno, Name: "c"})
		e.must("w", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
		e.wantLinks(ino, 0, 1)
		e.must("w", second)
		e.must("w", Reap{Max: 100})
		if _, ok := e.view.Inode(ino); ok {
			t.Errorf("a file of type %d outlasts its hidden names", kind)
		}
		e.check()
	}
}

func TestHiddenNamesAreBounded(t *testing.T) {
	e := newQuotaEnv(t)
	ino := e.add(cluster.RootIno, "cache", cluster.TypeRegular)
	for range maxAsides + 1 {
		e.must("w", Link{Ino: ino, Dir: cluster.RootIno, Name: "env"})
		e.hide(cluster.RootIno, "env")
	}
	e.wantLinks(ino, 2, maxAsides)
}

// TestHiddenNameOfRelease08 gives a file one hidden name of each form. Each keeps the file by itself.
func TestHiddenNameOfRelease08(t *testing.T) {
	for last := range 2 {
		e := newQuotaEnv(t)
		ino := e.add(cluster.RootIno, "a", cluster.TypeRegular)
		e.must("w", Link{Ino: ino, Dir: cluster.RootIno, Name: "b"})
		old := fmt.Sprintf(".nfs%016x00000000", uint64(ino))
		e.must("w", Rename{FromDir: cluster.RootIno, FromName: "a", ToDir: cluster.RootIno, ToName: old, Aside: true})
		ends := []Remove{{Dir: cluster.RootIno, Name: old}, e.hide(cluster.RootIno, "b")}
		e.must("w", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
		e.expect(cluster.OK, ends[1-last])
		if !isHeld(e.view.Reader, ino) {
			t.Error("the file can be reaped while it has a hidden name")
		}
		e.expect(cluster.OK, ends[last])
		if isHeld(e.view.Reader, ino) {
			t.Error("the file is held without a hidden name")
		}
	}
}

// TestBackupOmitsHiddenNames encodes an inode as backups store it.
func TestBackupOmitsHiddenNames(t *testing.T) {
	u := Update{Kind: UpdateInode, Ino: 2, Attr: cluster.Attr{Ino: 2, Type: cluster.TypeRegular, Nlink: 1}}
	want := string(u.AppendTo(nil))
	u.Attr.Hidden = 1
	if string(u.AppendTo(nil)) != want {
		t.Error("the count of hidden names is in the update")
	}
}
