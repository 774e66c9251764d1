package volume

import (
	"math"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestTrashMarkEnds marks a file of a removed tree. The mark must never apply to a file that has a name in the namespace.
func TestTrashMarkEnds(t *testing.T) {
	const root = cluster.RootIno
	for name, revive := range map[string]func(w *world, dir, file cluster.Ino, mark SizeRemoval){
		"an undo": func(w *world, dir, _ cluster.Ino, _ SizeRemoval) {
			w.must("", w.removalOf(root, "other"))
			w.must("", UndoRemoval{Ino: dir, Dir: root, Name: "dir"})
		},
		"a later removal without the file, and a late mark": func(w *world, dir, _ cluster.Ino, mark SizeRemoval) {
			w.must("", UndoRemoval{Ino: dir, Dir: root, Name: "dir"})
			w.must("", Rename{FromDir: dir, FromName: "f", ToDir: root, ToName: "f"})
			w.must("", w.removalOf(root, "dir"))
			w.must("", mark)
		},
		"a link": func(w *world, _, file cluster.Ino, _ SizeRemoval) {
			w.must("", Link{Ino: file, Dir: root, Name: "f"})
		},
		"a link, and freeing the other name": func(w *world, dir, file cluster.Ino, _ SizeRemoval) {
			w.must("", Link{Ino: file, Dir: root, Name: "f"})
			for a, _ := w.view.Inode(file); a.Nlink > 1; a, _ = w.view.Inode(file) {
				w.must("", FreeRemoval{Ino: dir, Max: 1, Early: true})
			}
		},
	} {
		w := newMetered(t, 0)
		dir := w.mkdirs(root, "dir")[0]
		file := w.add(dir, "f", cluster.TypeRegular)
		w.mkdirs(root, "other")
		inTrash := func() bool {
			a, _ := w.view.Inode(file)
			return w.view.InTrash(&a)
		}
		w.must("", w.removalOf(root, "dir"))
		r, _ := w.view.Removal(dir)
		mark := SizeRemoval{Ino: dir, Removed: r.Removed, Files: []RemovedFile{{file, 1}}}
		w.must("", mark)
		if _, sized := w.view.RemovalSize(dir); sized || !inTrash() {
			t.Fatalf("the removal has a size: %t; its file is marked: %t", sized, inTrash())
		}
		if revive(w, dir, file, mark); inTrash() {
			t.Errorf("the mark applies after %s", name)
		}
		w.check()
		w.replay()
	}
}

// TestLinkedFilesFollowAnUndo restores a tree with a hard link into another quota tree, from a removal and from a bin.
func TestLinkedFilesFollowAnUndo(t *testing.T) {
	for _, fromBin := range []bool{false, true} {
		e := newDeletionEnv(t)
		to := e.add(cluster.RootIno, "to", cluster.TypeDirectory)
		e.must("", Link{Ino: e.file, Dir: e.sub, Name: "link"})
		e.must("", SetQuota{Target: treeAt(e.top)})
		e.must("", SetQuota{Target: treeAt(to)})
		count := func() {
			for e.view.Uncounted() > 0 {
				e.must("", CountQuotas{})
			}
		}
		count()
		if fromBin {
			e.discard("sub/file", "sub/link")
			standIn := e.view.InodeBelow(e.bin(), "sub")
			e.must("", RestoreEntries{Bin: e.bin(), From: standIn, To: to, Entries: []RestoredEntry{{"file", "file"}, {"link", "link"}}, MovesLinks: true})
		} else {
			e.must("", RemoveTree{Dir: e.top, Name: "sub", Ino: e.sub, Due: math.MaxInt64})
			e.must("", UndoRemoval{Ino: e.sub, Dir: to, Name: "sub", MovesLinks: true})
		}
		count()
		e.check()
		if old, now := e.view.Quota(treeAt(e.top)).Used, e.view.Quota(treeAt(to)).Used; old.Bytes != 0 || now.Bytes == 0 {
			t.Errorf("with fromBin=%t, the old quota has %+v, and the new one %+v", fromBin, old, now)
		}
	}
}

// TestHoldRunsFromTheBin fences a writer at each step of a file's way through a bin. Only a writer
// that was fenced before the file entered the bin may keep its space.
func TestHoldRunsFromTheBin(t *testing.T) {
	for _, dated := range []bool{false, true} {
		for fenceAt := range 3 {
			e := newDeletionEnv(t)
			e.open("b", "n2")
			for i, step := range []func(){
				func() { e.discard("sub/file") },
				func() { e.must("", FreeRemoval{Ino: e.bin(), Max: 10, Early: true, DatesHolds: dated}) },
				func() { e.must("a", ReleaseUnlinked{Inos: []cluster.Ino{e.file}}) },
			} {
				if i == fenceAt {
					e.must("", fenceWriter(e.writers["b"].id))
				}
				step()
			}
			held := fenceAt == 0 || !dated
			if e.view.Reapable(cluster.Time(e.index)) == held {
				t.Errorf("with dated=%t and a fence before step %d, Reapable is %t", dated, fenceAt, held)
			}
			e.must("", Reap{Max: 10})
			e.must("", Reap{Max: 10})
			if _, stays := e.view.Inode(e.file); stays != held {
				t.Errorf("with dated=%t and a fence before step %d, the file stays: %t", dated, fenceAt, stays)
			}
			e.check()
		}
	}
}
