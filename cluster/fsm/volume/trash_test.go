package volume

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// removalOf returns the command that removes an entry, and keeps it indefinitely.
func (w *world) removalOf(dir cluster.Ino, name string, keep ...cluster.Ino) RemoveTree {
	e, _ := w.view.Lookup(dir, name)
	return RemoveTree{Dir: dir, Name: name, Ino: e.Ino, Path: "/" + name, Due: math.MaxInt64, Keep: keep}
}

func (w *world) refuses(c fsm.Body, want cluster.Errno) {
	w.t.Helper()
	if _, err := w.apply("a", c); err != want {
		w.t.Errorf("%T%+[1]v: got %v, want %v", c, err, want)
	}
}

// free frees a removal in steps, and checks the volume after each.
func (w *world) free(ino cluster.Ino, step uint32) {
	for _, ok := w.view.Removal(ino); ok; _, ok = w.view.Removal(ino) {
		w.must("", FreeRemoval{Ino: ino, Max: step, Early: true})
		w.check()
	}
}

func (w *world) countQuotas() {
	for w.view.Uncounted() > 0 {
		w.must("", CountQuotas{})
	}
}

func (w *world) mkdirs(dir cluster.Ino, names ...string) (dirs []cluster.Ino) {
	for _, name := range names {
		dir = w.add(dir, name, cluster.TypeDirectory)
		dirs = append(dirs, dir)
	}
	return dirs
}

func (w *world) sealTree(dir cluster.Ino) {
	w.must("", BeginSeal{Dir: dir})
	id := w.index
	w.must("", AdvanceSeal{ID: id})
	w.must("a", ConfirmSeal{ID: id, State: SealFlushing})
	w.must("", AdvanceSeal{ID: id})
}

func (w *world) measureTrash() {
	w.try("a large directory", w.removalOf(cluster.RootIno, "dir"))
	top := w.fill("moved")
	w.run("", MoveTree{Ino: top, From: "/moved", To: "/removed"})
	w.run("", AtPath{"/removed", top, Create{Dir: top, Name: "\xff", Type: cluster.TypeDirectory, Gen: 1}})
	w.run("", w.removalOf(cluster.RootIno, "removed"))
	w.try("", UndoRemoval{Ino: top, Dir: w.deep, Name: "back"})
	w.try("in a deep directory", Create{Dir: w.deep, Name: "new", Type: cluster.TypeRegular, Gen: 1})
	for _, ok := w.view.Removal(top); ok && !w.t.Failed(); _, ok = w.view.Removal(top) {
		w.run("", FreeRemoval{Ino: top, Max: math.MaxUint32, Early: true})
	}
	w.try("", PurgeFiles{Fence: w.fence("purge"), Before: math.MaxInt64, Files: []PurgeFile{{"/big", w.big}, {"/dir/0", w.file(0)}}})
}

func TestRemovalFreesOnlyItsOwnNames(t *testing.T) {
	for _, step := range []uint32{1, 3, maxFreeStep} {
		w := newMetered(t, 0)
		outer, sealed := w.mkdirs(cluster.RootIno, "outer")[0], w.mkdirs(cluster.RootIno, "sealed")[0]
		dirs := w.mkdirs(outer, "\xff", "a", "b")
		w.mkdirs(dirs[0], "empty")
		own, linked, immutable := w.add(dirs[2], "own", cluster.TypeRegular), w.add(dirs[1], "linked", cluster.TypeRegular), w.add(sealed, "f", cluster.TypeRegular)
		w.must("a", writeZeros(own, 0, 10))
		w.must("a", writeZeros(linked, 0, 5))
		w.must("", Link{Ino: linked, Dir: outer, Name: "outside"})
		w.must("", Link{Ino: immutable, Dir: dirs[2], Name: "immutable"})
		w.must("", SetQuota{Target: treeAt(outer)})
		w.must("", SetQuota{Target: treeAt(dirs[2])})
		w.countQuotas()
		w.sealTree(sealed)
		snapshot, before := w.snapshot("s"), w.view.Quota(treeAt(outer)).Used

		w.must("", w.removalOf(outer, "\xff"))
		w.check()
		if _, ok := w.view.Lookup(outer, "\xff"); ok || w.view.Quota(treeAt(outer)).Used != before {
			t.Fatalf("the name exists: %t; the quota has %+v, want %+v", ok, w.view.Quota(treeAt(outer)).Used, before)
		}
		w.refuses(FreeRemoval{Ino: dirs[0], Max: step}, cluster.ECONFLICT)
		w.must("", FreeRemoval{Ino: dirs[0], Early: true})
		w.refuses(UndoRemoval{Ino: dirs[0], Dir: outer, Name: "late"}, cluster.ECONFLICT)
		w.free(dirs[0], step)

		links := []uint32{w.attrOf(own).Nlink, w.attrOf(linked).Nlink, w.attrOf(immutable).Nlink}
		if !slices.Equal(links, []uint32{0, 1, 1}) || !w.view.Held(own) || trashIno(w.view.Reader) != 0 {
			t.Errorf("the files have %v links, and the trash is %d", links, trashIno(w.view.Reader))
		}
		past, _ := w.view.At(snapshot)
		if past.DirAt("/outer/\xff/a/b") != dirs[2] || w.view.Quota(treeAt(outer)).Used.Bytes != 5 {
			t.Errorf("the snapshot has lost the tree, or the quota is wrong: %+v", w.view.Quota(treeAt(outer)))
		}
		w.replay()
	}
}

// Freeing resumes behind the deleted entries, also in a tree that is deeper than its marks.
func TestFreeingResumesAtItsMark(t *testing.T) {
	w := newMetered(t, 0)
	dirs := w.mkdirs(cluster.RootIno, slices.Repeat([]string{"d"}, maxFreeMarks+3)...)
	for _, dir := range dirs {
		w.add(dir, "a", cluster.TypeRegular)
		w.add(dir, "b", cluster.TypeRegular)
	}
	w.must("", w.removalOf(cluster.RootIno, "d"))
	marked := false
	for r, ok := w.view.Removal(dirs[0]); ok; r, ok = w.view.Removal(dirs[0]) {
		if left := w.view.firstEntries(r.cursor, 1); len(r.marks) > 0 && len(left) > 0 {
			mark := r.marks[len(r.marks)-1]
			if marked = marked || mark > 0; mark >= left[0].Cookie || len(r.marks) > maxFreeMarks {
				t.Fatalf("the marks are %v, and the next entry is %+v", r.marks, left[0])
			}
		}
		w.must("", FreeRemoval{Ino: dirs[0], Max: 2, Early: true})
	}
	if w.check(); !marked {
		t.Error("every step began at the first entry")
	}
}

func TestRemovalRefusals(t *testing.T) {
	w := newMetered(t, 0)
	root := cluster.RootIno
	exported, sealed := w.mkdirs(root, "e", "x", "y"), w.mkdirs(root, "s", "x", "y")
	junction, restored := w.mkdirs(root, "j", "x"), w.mkdirs(root, "r", "x")
	w.sealTree(sealed[1])
	w.must("", PinJunction{Junction{ID: 1, Path: "/j/x", Dirs: junction}})
	w.must("", BeginRestore{Snapshot: w.snapshot("s"), Source: exported[0], Dir: restored[1], Name: "copy"})

	w.refuses(w.removalOf(root, "e", sealed[0], exported[2]), cluster.ECONFLICT)
	w.refuses(w.removalOf(exported[1], "y", exported[2]), cluster.ECONFLICT)
	w.refuses(w.removalOf(root, "s"), cluster.EROFS)
	w.refuses(w.removalOf(sealed[1], "y"), cluster.EROFS)
	w.refuses(w.removalOf(root, "j"), cluster.EPERM)
	w.refuses(w.removalOf(root, "r"), cluster.ECONFLICT)
	w.refuses(RemoveTree{Dir: root, Name: "e", Ino: exported[1]}, cluster.ENOENT)
	if len(w.view.Removals()) > 0 {
		t.Errorf("a refusal has left %+v", w.view.Removals())
	}
	w.must("", w.removalOf(exported[1], "y", root, exported[1])) // below an export
	w.check()
}

func TestNothingEntersOrLeavesARemovedTree(t *testing.T) {
	w := newMetered(t, 0)
	dirs, file := w.mkdirs(cluster.RootIno, "a", "b", "c"), w.create("file")
	w.must("", w.removalOf(cluster.RootIno, "a"))
	w.must("", w.removalOf(cluster.RootIno, "file"))
	w.create("new")
	for _, dir := range append(dirs, trashIno(w.view.Reader)) {
		w.refuses(Create{Dir: dir, Name: "x", Type: cluster.TypeRegular, Gen: 1}, cluster.ESTALE)
		w.refuses(Rename{FromDir: cluster.RootIno, FromName: "new", ToDir: dir, ToName: "x"}, cluster.ESTALE)
		w.refuses(Rename{FromDir: dir, FromName: "c", ToDir: cluster.RootIno, ToName: "x"}, cluster.ESTALE)
		w.refuses(BeginSeal{Dir: dir}, cluster.ESTALE)
		w.refuses(UndoRemoval{Ino: file, Dir: dir, Name: "x"}, cluster.ESTALE)
	}
	w.refuses(w.removalOf(dirs[1], "c"), cluster.ENOENT)
	w.refuses(UndoRemoval{Ino: dirs[0], Dir: cluster.RootIno, Name: "new"}, cluster.EEXIST)
	w.must("", UndoRemoval{Ino: dirs[0], Dir: cluster.RootIno, Name: "a"})
	w.must("", UndoRemoval{Ino: file, Dir: dirs[2], Name: "file"})
	if w.check(); w.view.DirAt("/a/b/c") != dirs[2] || trashIno(w.view.Reader) != 0 {
		t.Error("the undo is incomplete")
	}
}

// An undo into another quota tree recounts the files. Meanwhile they are still in their old trees,
// which must not become their own ancestors.
func TestUndoIntoAnotherQuota(t *testing.T) {
	w := newMetered(t, 0)
	dirs := w.mkdirs(cluster.RootIno, "outer", "inner", "moved", "sub")
	w.must("a", writeZeros(w.add(dirs[3], "f", cluster.TypeRegular), 0, 10))
	w.must("", SetQuota{Target: treeAt(dirs[0])})
	w.must("", SetQuota{Target: treeAt(dirs[1])})
	w.countQuotas()
	w.must("", w.removalOf(dirs[1], "moved"))
	w.must("", UndoRemoval{Ino: dirs[2], Dir: cluster.RootIno, Name: "moved"})
	w.must("", Rename{FromDir: cluster.RootIno, FromName: "outer", ToDir: dirs[3], ToName: "outer"})
	w.countQuotas()
	if w.check(); w.view.Quota(treeAt(dirs[0])).Used != (Usage{Inodes: 2}) {
		t.Errorf("the old quota has %+v", w.view.Quota(treeAt(dirs[0])).Used)
	}
}

// Exports judge an open file by its parents, which must not become the volume's root.
func TestParentsOfRemovedFiles(t *testing.T) {
	w := newMetered(t, 0)
	w.must("", IndexParents{})
	dirs := w.mkdirs(cluster.RootIno, "export", "a", "b", "c")
	inTree, alone := w.add(dirs[3], "f", cluster.TypeRegular), w.add(dirs[1], "g", cluster.TypeRegular)
	for i, step := range []struct {
		do   func()
		want cluster.Ino
	}{
		{func() { w.must("", w.removalOf(dirs[1], "b")); w.must("", w.removalOf(dirs[1], "g")) }, dirs[1]},
		{func() { w.must("", w.removalOf(dirs[0], "a")) }, dirs[0]},
		{func() { w.free(dirs[2], 10); w.free(alone, 10) }, dirs[0]},
		{func() { w.free(dirs[1], 10) }, dirs[0]},
	} {
		step.do()
		if got := append(w.view.Parents(inTree), w.view.Parents(alone)...); !slices.Equal(got, []cluster.Ino{step.want, step.want}) {
			t.Errorf("step %d: got the parents %v, want %d", i, got, step.want)
		}
	}
}

func TestPurgeVerifiesEachFile(t *testing.T) {
	w := newMetered(t, 0)
	dir, sealed, unsealed := w.mkdirs(cluster.RootIno, "d")[0], w.mkdirs(cluster.RootIno, "sealed")[0], w.mkdirs(cluster.RootIno, "unsealed")[0]
	c, ino := PurgeFiles{Fence: w.fence("purge")}, map[string]cluster.Ino{}
	for _, name := range []string{"idle", "linked", "written", "read", "read long ago", "open", "locked", "replaced"} {
		ino[name] = w.add(dir, name, cluster.TypeRegular)
		c.Files = append(c.Files, PurgeFile{"/d/" + name, ino[name]})
	}
	w.must("", Link{Ino: ino["linked"], Dir: dir, Name: "link"})
	formerlySealed := w.add(unsealed, "f", cluster.TypeRegular)
	c.Files = append(c.Files, PurgeFile{"/d/link", ino["linked"]}, PurgeFile{"/sealed/f", w.add(sealed, "f", cluster.TypeRegular)}, PurgeFile{"/unsealed/f", formerlySealed})
	w.sealTree(sealed)
	w.must("", BeginSeal{Dir: unsealed})
	id := w.index
	w.must("", AdvanceSeal{ID: id})
	w.must("", BeginUnseal{ID: id})
	w.add(dir, "other", cluster.TypeRegular)
	w.must("", Rename{FromDir: dir, FromName: "other", ToDir: dir, ToName: "replaced"})

	c.Before, w.now = 2*AtimeResolution, 3*AtimeResolution
	w.must("a", writeZeros(ino["written"], 0, 1))
	w.must("", Touch{Inos: []cluster.Ino{ino["read"]}, Atime: AtimeResolution + 1}) // later reads of that day are not recorded
	w.must("", Touch{Inos: []cluster.Ino{ino["read long ago"]}, Atime: AtimeResolution - 1})
	w.must("a", PutState{Ino: ino["open"], State: worldState(1)})
	w.must("a", Lock{Ino: ino["locked"], Client: worldClient, End: 9})
	w.must("", Create{Dir: dir, Name: "copied", Type: cluster.TypeRegular, Gen: 1, Attr: cluster.SetAttr{Mask: cluster.SetAtime | cluster.SetMtime}})
	copied, _ := w.view.Lookup(dir, "copied")
	c.Files = append(c.Files, PurgeFile{"/d/copied", copied.Ino})

	w.refuses(PurgeFiles{Fence: JobFence{c.Fence.JobKey, 1}, Before: c.Before, Files: c.Files}, cluster.ECONFLICT)
	w.must("", c)
	w.must("", c)
	var left []string
	for _, e := range w.view.firstEntries(dir, 100) {
		left = append(left, e.Name)
	}
	if slices.Sort(left); fmt.Sprint(left) != "[copied locked open read replaced written]" || w.view.EntryCount(sealed)+w.view.EntryCount(unsealed) != 2 {
		t.Errorf("got the files %q, and %d in the datasets", left, w.view.EntryCount(sealed)+w.view.EntryCount(unsealed))
	}
	w.refuses(writeZeros(ino["idle"], 0, 1), cluster.EROFS)
	c.Before = 4 * AtimeResolution
	if w.must("", c); w.attrOf(formerlySealed).Nlink != 1 {
		t.Error("the age of the unsealed file has not begun again")
	}
	w.check()
}

func (w *world) moveOf(from, to string, keep ...cluster.Ino) MoveTree {
	e, _ := w.view.Lookup(w.view.DirAt(path.Dir(from)), path.Base(from))
	return MoveTree{Ino: e.Ino, From: from, To: to, Keep: keep}
}

// A tree with a quota, a seal and a hard link in it moves to a full quota tree, whose children get quotas.
func TestMoveBetweenQuotaTrees(t *testing.T) {
	w := newMetered(t, 0)
	dirs, left := w.mkdirs(cluster.RootIno, "home", "ana", "inner", "sealed"), w.mkdirs(cluster.RootIno, "left")[0]
	w.must("a", writeZeros(w.add(dirs[3], "f", cluster.TypeRegular), 0, 10))
	w.must("", Link{Ino: w.add(dirs[1], "linked", cluster.TypeRegular), Dir: dirs[0], Name: "stays"})
	w.must("", SetQuota{Target: treeAt(dirs[0])})
	w.must("", SetQuota{Target: treeAt(dirs[2])})
	w.must("", SetQuota{Target: treeAt(left), Limits: Limits{Hard: Usage{Inodes: 1}}})
	w.must("", SetQuota{Target: QuotaTarget{Kind: QuotaEachChild, ID: uint64(left)}, Limits: Limits{Hard: Usage{Bytes: 99}}})
	w.countQuotas()
	w.sealTree(dirs[3])
	snapshot, move := w.snapshot("s"), w.moveOf("/home/ana", "/left/\xff")
	if w.view.MoveNestsBeyond(dirs[1], left, 3) || !w.view.MoveNestsBeyond(dirs[1], left, 2) {
		t.Error("the innermost file is not expected in three quota trees")
	}
	w.now += AtimeResolution
	for range 2 {
		w.must("", move)
		w.check()
		if w.view.DirAt("/left/\xff/inner") != dirs[2] || w.view.DirAt("/home/ana") != 0 || trashIno(w.view.Reader) != 0 {
			t.Fatal("the move is incomplete, or has used the trash")
		}
	}
	w.must("", w.moveOf("/left/\xff", "/left/ana"))
	w.countQuotas()
	home, moved := w.view.Quota(treeAt(dirs[0])), w.view.Quota(treeAt(dirs[1]))
	w.check()
	if home.Used.Bytes != 0 || moved.Used.Bytes != 10 || moved.Hard.Bytes != 99 || w.view.Quota(treeAt(left)).Used.Bytes != 10 {
		t.Errorf("the old quota is %+v, and the tree's is %+v", home, moved)
	}
	past, _ := w.view.At(snapshot)
	if arrived, _ := w.view.Arrival(dirs[1]); arrived < AtimeResolution || past.DirAt("/home/ana") != dirs[1] || !w.view.UnderSeal(dirs[3]) {
		t.Errorf("the tree has arrived at %d, or has lost its snapshot or its seal", arrived)
	}
	w.replay()
}

// Files with several names go along, except for one that counts towards a quota within the tree.
func TestLinkedFilesFollowAMove(t *testing.T) {
	for _, limited := range []bool{true, false} {
		w := newMetered(t, 0)
		dirs, to := w.mkdirs(cluster.RootIno, "from", "tree", "deeper", "inner"), w.mkdirs(cluster.RootIno, "to")[0]
		for i, dir := range dirs[1:] {
			file := w.add(dir, "f", cluster.TypeRegular)
			w.must("a", writeZeros(file, 0, 10))
			w.must("", Link{Ino: file, Dir: dirs[min(i+1, 2)], Name: "link" + strings.Repeat("s", i)})
		}
		from, inner := treeAt(dirs[0]), treeAt(dirs[3])
		w.must("", SetQuota{Target: from})
		w.must("", SetQuota{Target: inner})
		var want uint64
		if limited {
			w.must("", SetQuota{Target: treeAt(to)})
			want = 30
		}
		w.countQuotas()
		w.must("", w.moveOf("/from/tree", "/to/tree"))
		w.check()
		w.countQuotas()
		w.check()
		used := func(q QuotaTarget) uint64 { return w.view.Quota(q).Used.Bytes }
		if used(from) != 0 || used(treeAt(to)) != want || used(inner) != 10 {
			t.Errorf("the old quota has %d bytes, the new one %d, and the inner one %d", used(from), used(treeAt(to)), used(inner))
		}
		w.replay()
	}
}

func TestRefusedMoveChangesNothing(t *testing.T) {
	w := newMetered(t, 0)
	root := cluster.RootIno
	tree, sealed, junction := w.mkdirs(root, "t", "x"), w.mkdirs(root, "s", "x"), w.mkdirs(root, "j", "x")
	w.create("file")
	w.sealTree(sealed[0])
	w.must("", PinJunction{Junction{ID: 1, Path: "/j/x", Dirs: junction}})
	w.refuses(w.moveOf("/t", "/file"), cluster.EEXIST)
	w.refuses(w.moveOf("/t", "/t"), cluster.EEXIST)
	w.refuses(w.moveOf("/t", "/t/x/y"), cluster.EINVAL)
	w.refuses(w.moveOf("/t", "/missing/t"), cluster.ESTALE)
	w.refuses(w.moveOf("/t", "/file/t"), cluster.ESTALE)
	w.refuses(w.moveOf("/t", "/s/t"), cluster.EROFS)
	w.refuses(w.moveOf("/t", "/j/x/t"), cluster.EPERM)
	w.refuses(w.moveOf("/t", "/new", tree[1]), cluster.ECONFLICT)
	w.refuses(w.moveOf("/s", "/new"), cluster.EROFS)
	w.refuses(w.moveOf("/s/x", "/new"), cluster.EROFS)
	w.refuses(w.moveOf("/j", "/new"), cluster.EPERM)
	w.refuses(MoveTree{Ino: tree[1], From: "/t", To: "/new"}, cluster.ENOENT)
	w.check()
	if w.view.DirAt("/t/x") != tree[1] || w.view.EntryCount(root) != 4 || len(w.view.Removals()) > 0 {
		t.Error("a refusal has moved something")
	}
}

// Each command was prepared for /in/dir, and is applied after that directory has moved away and been replaced.
func TestRenameCannotRedirectACommandAtAPath(t *testing.T) {
	w := newMetered(t, 0)
	dirs := w.mkdirs(cluster.RootIno, "in", "dir", "child")
	dir, removed := dirs[1], w.create("removed")
	w.must("", w.removalOf(cluster.RootIno, "removed"))
	inner := []fsm.Body{
		Create{Dir: dir, Name: "new", Type: cluster.TypeDirectory, Gen: 1},
		SetAttr{Ino: dir, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}},
		SetClass{Ino: dir, Class: w.attrOf(dir).Class},
		SwapQuota{Target: treeAt(dir)},
		RemoveQuota{Target: treeAt(dir)},
		w.removalOf(dir, "child"),
		UndoRemoval{Ino: removed, Dir: dir, Name: "back"},
	}
	w.must("", w.moveOf("/in/dir", "/out"))
	w.mkdirs(dirs[0], "dir")
	for _, c := range inner {
		w.refuses(AtPath{"/in/dir", dir, c}, cluster.ESTALE)
		w.must("", AtPath{"/out", dir, c})
	}
	w.countQuotas()
	w.check()
	if w.attrOf(dir).UID != 7 || w.view.EntryCount(dir) != 2 || w.view.DirAt("/out/child") != 0 {
		t.Errorf("the commands have left %+v", w.attrOf(dir))
	}
	w.replay()
}
