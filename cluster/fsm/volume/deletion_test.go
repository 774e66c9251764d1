package volume

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// purgeOf returns the command with which a job purges paths below the volume's root.
func (w *world) purgeOf(job string, trash cluster.Time, paths ...string) DeleteEntries {
	j, ok := w.view.Job(JobKey{"test", job})
	if !ok {
		w.fence(job)
		return w.purgeOf(job, trash, paths...)
	}
	c := DeleteEntries{
		Fence: j.SpecFence(), Cause: CausePurge, Root: cluster.RootIno, Trash: trash,
		Before: math.MaxInt64,
	}
	for _, name := range paths {
		c.Entries = append(c.Entries, DoomedEntry{Path: name, Ino: w.view.InodeBelow(cluster.RootIno, name)})
	}
	return c
}

func (w *world) recorded(cause DeletionCause) (paths []string) {
	page, _ := w.view.Deletions(cause, 0, math.MaxInt)
	for _, d := range page {
		paths = append(paths, d.Path)
	}
	return paths
}

func (w *world) measureDeletions() {
	dir := w.fill("doomed")
	w.try("", w.purgeOf("net", 0, "big", "doomed/0"))
	w.run("to the trash", w.purgeOf("net", 1<<60, "doomed/0", "doomed/1"))
	bin := w.view.DeletionGuard(JobKey{"test", "net"}).Bin
	from := w.view.InodeBelow(bin, "doomed")
	w.run("", RestoreEntries{Bin: bin, From: from, To: dir, Entries: []RestoredEntry{{"0", "0"}, {"1", "1"}}})
	w.run("a stand-in", RestoreEntries{Bin: bin, From: bin, To: cluster.RootIno, Entries: []RestoredEntry{{"doomed", "doomed"}}})
	w.try("", KeepRestoreTimes{Times: []cluster.Time{1}})
	w.try("", ChangeGuard{JobKey: JobKey{"test", "net"}, Change: GuardPause})
	w.run("", w.removalOf(cluster.RootIno, "doomed"))
	w.try("", SizeRemoval{Ino: dir, Size: Usage{Inodes: 1}})
	w.run("", UndoRemoval{Ino: dir, Dir: cluster.RootIno, Name: "doomed"})
}

// TestBinKeepsQuotasAndExports moves files of a quota tree into a bin. They must stay charged and
// below their former directory, refuse writes, and be freed with the bin. UndoRemoval must refuse the bin.
func TestBinKeepsQuotasAndExports(t *testing.T) {
	w := newMetered(t, 0)
	dirs := w.mkdirs(cluster.RootIno, "a", "b")
	file := w.add(dirs[1], "f", cluster.TypeRegular)
	w.must("a", commitOf(file, w.blob("a", w.set, 100)))
	w.must("", SetQuota{Target: treeAt(dirs[0]), Limits: Limits{Hard: Usage{Inodes: 3}}})
	w.countQuotas()
	w.must("", IndexParents{})
	before := w.view.Usage()

	c := w.purgeOf("job", 1<<60, "a/b/f")
	w.must("", c)
	w.must("", c)
	w.check()
	bin := w.view.Removals()[0].Ino
	if size, _ := w.view.RemovalSize(bin); size != (Usage{Bytes: 100, Inodes: 1}) || w.view.InodeBelow(bin, "a/b/f") != file {
		t.Errorf("the bin has the size %+v, or lacks the file", size)
	}
	if got := w.view.Parents(file); !slices.Equal(got, dirs[1:]) {
		t.Errorf("exports judge the file by the directories %v, want %v", got, dirs[1:])
	}
	if got := w.recorded(CausePurge); !slices.Equal(got, []string{"/a/b/f"}) {
		t.Errorf("recorded %q", got)
	}
	w.refuses(Create{Dir: dirs[1], Name: "g", Type: cluster.TypeRegular, Gen: 1}, cluster.EDQUOT)
	w.refuses(commitOf(file, w.blob("a", w.set, 100)), cluster.EROFS)
	w.refuses(UndoRemoval{Ino: bin, Dir: cluster.RootIno, Name: "back"}, cluster.EINVAL)
	w.refuses(FreeRemoval{Ino: bin, Max: 1}, cluster.ECONFLICT)

	w.free(bin, 1)
	w.refuses(commitOf(file, w.blob("a", w.set, 100)), cluster.EROFS)
	if a, _ := w.view.Inode(file); a.Nlink != 0 || w.view.Usage() != before { // the file is not reaped yet
		t.Errorf("the file has %d links, and the usage is %+v instead of %+v", a.Nlink, w.view.Usage(), before)
	}
}

// TestStandInsFollowPermissions changes a directory between two deletions into one bin. Its stand-in,
// from which an undo may create it again, must admit only those who could enter it both times.
func TestStandInsFollowPermissions(t *testing.T) {
	type permissions struct{ uid, gid, mode uint32 }
	for _, x := range []struct{ first, second, want permissions }{
		{permissions{7, 7, 0o2755}, permissions{7, 7, 0o2755}, permissions{7, 7, 0o2755}},
		{permissions{7, 7, 0o755}, permissions{7, 7, 0o700}, permissions{7, 7, 0o700}},
		{permissions{7, 7, 0o750}, permissions{7, 7, 0o1777}, permissions{7, 7, 0o1750}},
		{permissions{7, 7, 0o750}, permissions{7, 8, 0o750}, permissions{7, 7, 0o700}},
		{permissions{7, 7, 0o700}, permissions{8, 7, 0o700}, permissions{0, 7, 0o700}},
	} {
		w := newMetered(t, 0)
		dirs := w.mkdirs(cluster.RootIno, "a", "b")
		for i, p := range []permissions{x.first, x.second} {
			set := cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID | cluster.SetMode, UID: p.uid, GID: p.gid, Mode: p.mode}
			for _, dir := range append(dirs, cluster.RootIno) {
				w.must("", SetAttr{Ino: dir, Attr: set})
			}
			w.add(dirs[1], fmt.Sprint(i), cluster.TypeRegular)
			w.must("", w.purgeOf("job", 1<<60, fmt.Sprint("a/b/", i)))
		}
		w.check()
		for _, below := range []string{"", "a", "a/b"} {
			a, _ := w.view.Inode(w.view.InodeBelow(w.view.Removals()[0].Ino, below))
			if got := (permissions{a.UID, a.GID, a.Mode}); got != x.want {
				t.Errorf("after %o and %o, the stand-in of %q has %o, want %o", x.first, x.second, below, got, x.want)
			}
		}
	}
}

// TestBinsNeverReplace deletes a path twice, and another in a new batch. Each needs its own bin.
func TestBinsNeverReplace(t *testing.T) {
	w := newMetered(t, 0)
	for i, name := range []string{"f", "g", "f", "h"} {
		w.add(cluster.RootIno, name, cluster.TypeRegular)
		c := w.purgeOf("job", 1<<60, name)
		c.Batch = uint64(i / 3)
		w.must("", c)
	}
	var sizes []uint64
	for _, r := range w.view.Removals() {
		sizes = append(sizes, w.view.EntryCount(r.Ino))
	}
	w.check()
	if !slices.Equal(sizes, []uint64{2, 1, 1}) {
		t.Errorf("the bins have %v entries", sizes)
	}
}

// TestDeletionConditions checks what stops DeleteEntries: a pause, its fence, a file that has been
// used or that a migration did not make, and a directory that is not empty.
func TestDeletionConditions(t *testing.T) {
	w := newMetered(t, 0)
	dir := w.add(cluster.RootIno, "d", cluster.TypeDirectory)
	w.add(dir, "f", cluster.TypeRegular)
	c, key := w.purgeOf("job", 0, "d", "d/f"), JobKey{"test", "job"}
	w.must("", ChangeGuard{JobKey: key, Change: GuardPause})
	w.refuses(c, cluster.EPERM)
	w.must("", ChangeGuard{JobKey: key, Change: GuardResume})
	stale, used, foreign := c, c, c
	stale.Version, used.Before, foreign.Cause = 1, 1, CauseMigration
	w.refuses(stale, cluster.ECONFLICT)
	w.must("", used)
	w.must("", foreign)
	if got := w.recorded(CausePurge); got != nil || w.view.EntryCount(dir) != 1 {
		t.Fatalf("deleted %q", got)
	}
	foreign.Overwrite = true
	w.must("", foreign)
	w.must("", foreign)
	if got := w.recorded(CauseMigration); !slices.Equal(got, []string{"/d/f", "/d"}) {
		t.Errorf("deleted %q", got)
	}
	j, _ := w.view.Job(key)
	w.must("", DeleteJob{JobKey: key, ID: j.ID})
	if _, stays := w.view.Get(nil, guardKey(j.ID)); stays {
		t.Error("the guard has outlived its job")
	}
	w.check()
}

// TestRecordIsBounded fills the record of purges. It must keep the newest, and the deletions of other causes.
func TestRecordIsBounded(t *testing.T) {
	lowerLimit(t, deletionLogBytes, 1000)
	w := newMetered(t, 0)
	w.add(cluster.RootIno, "migrated", cluster.TypeRegular)
	c := w.purgeOf("job", 0, "migrated")
	c.Cause, c.Overwrite = CauseMigration, true
	w.must("", c)
	for i := range 30 {
		name := fmt.Sprint(strings.Repeat("x", 100), i)
		w.add(cluster.RootIno, name, cluster.TypeRegular)
		w.must("", w.purgeOf("job", 0, name))
	}
	w.check()
	got := w.recorded(CausePurge)
	if len(got) < 5 || len(got) > 10 || !strings.HasSuffix(got[len(got)-1], "x29") || len(w.recorded(CauseMigration)) != 1 {
		t.Errorf("the record has %d purges and %d deletions of migrations", len(got), len(w.recorded(CauseMigration)))
	}
}
