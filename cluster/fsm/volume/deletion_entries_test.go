package volume

import (
	"math"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// A deletionEnv is a sealEnv with a job whose tree is /set.
type deletionEnv struct {
	*sealEnv
	job Job
}

func newDeletionEnv(t *testing.T) deletionEnv {
	e := newSealEnv(t)
	return deletionEnv{e, e.updatedJob()}
}

// deletion returns the command that deletes a path below /set, whatever its age and origin.
func (e deletionEnv) deletion(cause DeletionCause, path string) DeleteEntries {
	return DeleteEntries{
		Fence: e.job.SpecFence(), Cause: cause, Title: "title", Reason: "reason", Root: e.top, Path: "/set",
		Version: e.job.Version, Overwrite: true, Before: math.MaxInt64,
		Entries: []DoomedEntry{{Path: path, Ino: e.view.InodeBelow(e.top, path)}},
	}
}

// detach gives an entry of /set its DetachedName, and returns the command that deletes that unit.
func (e deletionEnv) detach(name string, trash cluster.Time) DeleteEntries {
	c := e.deletion(CauseLifecycle, name)
	c.Trash, c.Entries[0].Dir, c.Entries[0].Fingerprint = trash, e.top, 5
	e.must("", Rename{FromDir: e.top, FromName: name, ToDir: e.top, ToName: DetachedName(c.Entries[0].Ino)})
	return c
}

// records applies a command, which must succeed and record a number of deletions. It returns them.
func (e deletionEnv) records(name string, c DeleteEntries, want int) []Deletion {
	e.t.Helper()
	_, next := e.view.Deletions(c.Cause, 0, math.MaxInt)
	e.ends(name, c, cluster.OK)
	added, _ := e.view.Deletions(c.Cause, next, math.MaxInt)
	if len(added) != want {
		e.t.Fatalf("%s: recorded %+v, want %d deletions", name, added, want)
	}
	return added
}

// TestDeleteEntriesRefusals spoils one argument at a time of a command that would delete a file. The
// command must fail, or skip the file if only the file is not as expected.
func TestDeleteEntriesRefusals(t *testing.T) {
	e := newDeletionEnv(t)
	for _, c := range []struct {
		name  string
		spoil func(c *DeleteEntries)
		want  cluster.Errno
	}{
		{"no job", func(c *DeleteEntries) { c.Fence, c.Version = Job{}.SpecFence(), 0 }, cluster.ECONFLICT},
		{"another spec", func(c *DeleteEntries) { c.Fence.Digest++ }, cluster.ECONFLICT},
		{"an old version", func(c *DeleteEntries) { c.Version = e.job.ID }, cluster.ECONFLICT},
		{"no cause", func(c *DeleteEntries) { c.Cause = 0 }, cluster.EINVAL},
		{"an unknown cause", func(c *DeleteEntries) { c.Cause = lastCause + 1 }, cluster.EINVAL},
		{"a negative time in the trash", func(c *DeleteEntries) { c.Trash = -1 }, cluster.EINVAL},
		{"two units", func(c *DeleteEntries) { c.Cause, c.Entries = CauseLifecycle, slices.Repeat(c.Entries, 2) }, cluster.EINVAL},
		{"an empty name", func(c *DeleteEntries) { c.Entries[0].Path = "sub//file" }, cluster.EINVAL},
		{"a tree that has moved", func(c *DeleteEntries) { c.Path = "/elsewhere" }, cluster.OK},
		{"another inode", func(c *DeleteEntries) { c.Entries[0].Ino = e.outside }, cluster.OK},
		{"another directory", func(c *DeleteEntries) { c.Entries[0].Dir = e.top }, cluster.OK},
		{"no such name", func(c *DeleteEntries) { *c = e.deletion(CauseMigration, "missing") }, cluster.OK},
		{"a symbolic link", func(c *DeleteEntries) { c.Entries[0] = DoomedEntry{Path: "l", Ino: e.addSymlink(e.top, "l")} }, cluster.OK},
	} {
		command := e.deletion(CausePurge, "sub/file")
		c.spoil(&command)
		if c.want == cluster.OK {
			e.records(c.name, command, 0)
		} else {
			e.ends(c.name, command, c.want)
		}
	}
	c := e.deletion(CausePurge, "sub/file")
	c.Entries[0].Dir = e.sub
	e.records("the unspoiled command", c, 1)
}

// TestDeletionIsRecorded deletes a file with a time in the trash, and one without. The record must describe
// each, and only the first may go into a bin of the job, or count as growth of the volume.
func TestDeletionIsRecorded(t *testing.T) {
	for _, trash := range []cluster.Time{0, 1000} {
		e := newDeletionEnv(t)
		e.must("", SetAttr{Ino: e.file, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 42}})
		c := e.deletion(CausePurge, "sub/file")
		c.Trash = trash
		got := e.records("a purge", c, 1)[0]
		want := Deletion{
			Time: cluster.Time(e.index), Cause: CausePurge, Title: "title", Reason: "reason", Path: "/set/sub/file",
			Ino: e.file, Type: cluster.TypeRegular, UID: 42, Size: Usage{Bytes: 4, Inodes: 1},
		}
		wantGrowth := growthExempt
		if trash > 0 {
			want.UndoUntil, wantGrowth = want.Time+trash, growthRefused
		}
		if got != want {
			t.Errorf("recorded %+v, want %+v", got, want)
		}
		if bin := e.view.DeletionGuard(e.job.JobKey).Bin; (bin != 0) != (trash > 0) {
			t.Errorf("with %d in the trash, the job has the bin %d", trash, bin)
		}
		if got := deletionGrowth(e.view, c.AppendTo(nil)); got != wantGrowth {
			t.Errorf("with %d in the trash, the growth is %v, want %v", trash, got, wantGrowth)
		}
	}
}

// TestPauseSparesAllButUnits pauses a job. Its purges and migrations must fail, but not the deletion of a
// unit, which has begun already.
func TestPauseSparesAllButUnits(t *testing.T) {
	e := newDeletionEnv(t)
	e.must("", ChangeGuard{JobKey: e.job.JobKey, Change: GuardPause})
	e.ends("a purge", e.deletion(CausePurge, "sub/file"), cluster.EPERM)
	e.ends("a migration", e.deletion(CauseMigration, "sub/file"), cluster.EPERM)
	e.records("a unit", e.detach("sub", 0), 1)
}

// TestMigrationSparesWhatIsInUse lets a migration delete entries that it may overwrite. It must skip what is
// open for writing, sealed, a junction or in the trash, but follow its tree to another path.
func TestMigrationSparesWhatIsInUse(t *testing.T) {
	e := newDeletionEnv(t)
	e.must("a", granted(e.file, openState(1, 7, ShareWrite, 0)))
	e.records("an open file", e.deletion(CauseMigration, "sub/file"), 0)
	e.must("a", dropOf(e.file, 1))
	e.begin(e.sub)
	e.records("a file that a seal has yet to mark", e.deletion(CauseMigration, "sub/file"), 0)
	e.begin(e.add(e.top, "sealed", cluster.TypeDirectory))
	e.records("a sealed directory", e.deletion(CauseMigration, "sealed"), 0)
	junction := e.add(e.top, "j", cluster.TypeDirectory)
	e.must("", PinJunction{Junction{ID: 1, Target: 2, Path: "/set/j", Dirs: []cluster.Ino{e.top, junction}}})
	e.records("a junction", e.deletion(CauseMigration, "j"), 0)

	e.add(e.top, "empty", cluster.TypeDirectory)
	c := e.deletion(CauseMigration, "empty")
	c.Path = "/former"
	e.records("a directory beside the junction", c, 1)

	c.Root = e.add(cluster.RootIno, "removed", cluster.TypeDirectory)
	c.Entries = []DoomedEntry{{Path: "f", Ino: e.add(c.Root, "f", cluster.TypeRegular)}}
	e.must("", RemoveTree{Dir: cluster.RootIno, Name: "removed", Ino: c.Root, Path: "/removed", Due: math.MaxInt64})
	e.records("a file in the trash", c, 0)
}

// TestDeletionLeavesOtherNamesAsTheyWere deletes the names of a copy in turn. The copy must keep its change
// time until the last name goes, and stay intact exactly until a client changes it.
func TestDeletionLeavesOtherNamesAsTheyWere(t *testing.T) {
	e := newDeletionEnv(t)
	migrate := func(s MigrationStep) {
		e.must("a", Migrate{Fence: e.job.SpecFence(), Dir: e.top, Steps: []MigrationStep{s}})
	}
	migrate(copyOf("a", 0, SettledCopy))
	ino := e.view.InodeBelow(e.top, "a")
	migrate(MigrationStep{Action: MigrateLink, Name: "b", Ino: ino})
	migrate(MigrationStep{Action: MigrateLink, Name: "c", Ino: ino})
	deleteOneName := func(name string, ino cluster.Ino, intact bool) {
		t.Helper()
		changed, c := e.attrOf(ino).Ctime, e.deletion(CauseMigration, name)
		c.Overwrite = !intact
		e.records(name, c, 1)
		if got := e.view.Migrated(ino); got.Ctime != changed || got.Intact != intact {
			t.Errorf("without %q, the inode is %+v", name, got)
		}
	}
	deleteOneName("a", ino, true)
	e.must("a", SetXattr{Ino: ino, Name: "x"})
	deleteOneName("b", ino, false)
	e.records("the last name", e.deletion(CauseMigration, "c"), 1)
	if got := e.attrOf(ino).Ctime; got != cluster.Time(e.index) {
		t.Errorf("without a name, the file has the change time %d, want %d", got, e.index)
	}

	link := e.addSymlink(e.top, "link")
	e.must("", Link{Ino: link, Dir: e.top, Name: "second"})
	deleteOneName("link", link, false)
	e.check()
}

// TestUnitIsRecordedOnce deletes units without the trash. A unit must only be recorded, whatever its age, and
// only once, even if another has the same fingerprint. A name that is not the unit must be skipped.
func TestUnitIsRecordedOnce(t *testing.T) {
	e := newDeletionEnv(t)
	c := e.detach("sub", 0)
	c.Before = 0
	got := e.records("a directory", c, 1)[0]
	if got.Ino != e.sub || got.Size != (Usage{Bytes: 4, Inodes: 2}) || e.view.InodeBelow(e.top, DetachedName(e.sub)) != e.sub {
		t.Errorf("recorded %+v, or moved the unit", got)
	}
	e.records("a repetition", c, 0)
	e.add(e.top, "file", cluster.TypeRegular)
	e.records("a file", e.detach("file", 0), 1)

	c.Entries[0].Ino = 0
	e.records("no inode", c, 0)
	c.Entries[0].Ino = e.outside
	e.add(e.top, DetachedName(e.outside), cluster.TypeRegular)
	e.records("another inode with the name", c, 0)
}

// TestOnlyIdleUnitsGoToTheTrash deletes units with a time in the trash. A unit must stay while a file in
// it has a writer or is newer than the limit. The times of its directories must not count.
func TestOnlyIdleUnitsGoToTheTrash(t *testing.T) {
	e := newDeletionEnv(t)
	e.add(e.sub, "older", cluster.TypeRegular)
	e.must("a", writeData(e.file))
	written := cluster.Time(e.index)
	e.add(e.sub, "newer", cluster.TypeDirectory)
	c := e.detach("sub", 0)
	e.records("without the trash", c, 1)

	c.Trash, c.Before = 1000, written-1
	e.ends("a newer file", c, cluster.ENOTEMPTY)
	c.Before = written
	e.must("a", granted(e.file, openState(1, 7, ShareWrite, 0)))
	e.ends("a writer", c, cluster.ENOTEMPTY)
	e.must("a", dropOf(e.file, 1))
	e.records("an idle unit", c, 1)
	bin := e.view.DeletionGuard(e.job.JobKey).Bin
	if e.view.InodeBelow(bin, "sub/file") != e.file || e.view.EntryCount(e.top) != 0 {
		t.Error("the unit has not moved into the bin")
	}
	e.add(e.top, "empty", cluster.TypeDirectory)
	e.records("a unit without files", e.detach("empty", 1000), 1)
	e.check()
}

// TestBinLastsForItsLatestDeletion puts three files into one bin. The bin must stay for as long as any
// of their records promises an undo, even if the last file has a shorter time in the trash.
func TestBinLastsForItsLatestDeletion(t *testing.T) {
	e := newDeletionEnv(t)
	var promised cluster.Time
	for i, trash := range []cluster.Time{1000, 1000, 10} {
		name := string(rune('a' + i))
		e.add(e.top, name, cluster.TypeRegular)
		c := e.deletion(CausePurge, name)
		c.Trash = trash
		promised = max(promised, e.records("a purge", c, 1)[0].UndoUntil)
		if bins := e.view.Removals(); len(bins) != 1 || bins[0].Due != promised {
			t.Fatalf("after file %s: got the bins %+v, want one that is due at %d", name, bins, promised)
		}
	}
}

// TestDeletionsSpareUnfinishedSeal begins a seal above a file, as if after a job's scan. No job may delete the
// file, although the seal has marked neither it nor its directory.
func TestDeletionsSpareUnfinishedSeal(t *testing.T) {
	e := newDeletionEnv(t)
	e.begin(e.top)
	for _, cause := range []DeletionCause{CausePurge, CauseMigration} {
		c := e.deletion(cause, "sub/file")
		c.SparesSeals = true
		e.records("a file below an unfinished seal", c, 0)
	}
	unit := UnitRef{Name: "file", Ino: e.file, Mtime: e.attrOf(e.file).Mtime, Digest: e.view.Unit(e.file, nil).Digest}
	detach := DetachUnit{UnitTarget: UnitTarget{e.job.Fence(), e.sub, unit}, Path: "/set/sub", SparesSeals: true}
	e.ends("a unit below an unfinished seal", detach, cluster.ECONFLICT)
	detach.SparesSeals = false
	e.ends("the command of an old log", detach, cluster.OK)
}

// TestWhichDeletionsSpareSeal begins a seal that has yet to mark a file. The file must also stay if the seal is that of
// its own directory, but the command of an old log must delete it as before.
func TestWhichDeletionsSpareSeal(t *testing.T) {
	e := newDeletionEnv(t)
	e.begin(e.sub)
	c := e.deletion(CausePurge, "sub/file")
	c.SparesSeals = true
	e.records("a seal of the file's directory", c, 0)

	e = newDeletionEnv(t)
	e.begin(e.top)
	e.records("the command of an old log", e.deletion(CausePurge, "sub/file"), 1)
}

// TestMeasuredUnit moves a unit to the trash that the job has measured. The command must record the job's size,
// and must refuse the unit if a seal has begun in it since.
func TestMeasuredUnit(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		e := newDeletionEnv(t)
		c := e.detach("sub", 1000)
		c.UnitSize = Usage{Bytes: 99, Inodes: 9}
		if sealed {
			e.begin(e.sub)
			e.ends("a unit with a seal", c, cluster.ENOTEMPTY)
			continue
		}
		if got := e.records("a measured unit", c, 1)[0].Size; got != c.UnitSize {
			t.Errorf("recorded the size %+v, want %+v", got, c.UnitSize)
		}
	}
}

// TestBinWithoutQuotas moves a directory to the trash of a volume that has never had a quota. Nothing must be left to count.
func TestBinWithoutQuotas(t *testing.T) {
	e := newDeletionEnv(t)
	c := e.detach("sub", 1000)
	c.FreesQuota = true
	e.records("a directory", c, 1)
	if n := e.view.Uncounted(); n != 0 {
		t.Errorf("%d directories wait for a count", n)
	}
}

// binning returns the command that purges a path below /set into a bin that is free of quotas.
func (e deletionEnv) binning(path string) DeleteEntries {
	c := e.deletion(CausePurge, path)
	c.Trash, c.FreesQuota, c.SparesSeals = 1000, true, true
	return c
}

// newQuotaDeletionEnv gives quotas to /set, to /set/sub and to the owner of all files.
func newQuotaDeletionEnv(t *testing.T) deletionEnv {
	e := newDeletionEnv(t)
	for _, target := range []QuotaTarget{treeAt(e.top), treeAt(e.sub), {Kind: QuotaUser}} {
		e.must("", SetQuota{Target: target, Limits: Limits{Hard: Usage{Bytes: 100}}})
	}
	e.wantCharged("at first", Usage{Bytes: 4, Inodes: 3})
	return e
}

// wantCharged finishes the count, and compares the usage of /set. The owner also has the root and /outside.
func (e deletionEnv) wantCharged(when string, want Usage) {
	e.t.Helper()
	for e.view.Uncounted() > 0 {
		e.must("", CountQuotas{})
	}
	e.check()
	tree, user := e.view.Quota(treeAt(e.top)).Used, e.view.Quota(QuotaTarget{Kind: QuotaUser}).Used
	if tree != want || user != (Usage{Bytes: want.Bytes + 4, Inodes: want.Inodes + 2}) {
		e.t.Fatalf("%s: the tree uses %+v and its owner %+v, want %+v in the tree", when, tree, user, want)
	}
}

func (e deletionEnv) restore(dir string, to cluster.Ino, name string) {
	bin := e.view.DeletionGuard(e.job.JobKey).Bin
	e.must("", RestoreEntries{Bin: bin, From: e.view.InodeBelow(bin, dir), To: to, Entries: []RestoredEntry{{name, name}}})
}

func (e deletionEnv) freeBin() {
	e.must("", FreeRemoval{Ino: e.view.DeletionGuard(e.job.JobKey).Bin, Max: maxFreeStep, Early: true})
}

// TestBinnedUnitFreesQuotas deletes a directory that has a quota of its own. No quota may count it while it is
// in the bin, and all must after an undo. A file that grows through its handle must count again.
func TestBinnedUnitFreesQuotas(t *testing.T) {
	e := newQuotaDeletionEnv(t)
	bin := func() {
		c := e.detach("sub", 1000)
		c.FreesQuota = true
		e.must("", c)
	}
	bin()
	e.wantCharged("in the bin", Usage{Inodes: 1})
	e.restore("", e.top, "sub")
	e.wantCharged("after the undo", Usage{Bytes: 4, Inodes: 3})

	bin()
	e.wantCharged("in the bin again", Usage{Inodes: 1})
	e.fails(writeZeros(e.file, 4, 97), cluster.EDQUOT)
	e.must("a", writeZeros(e.file, 4, 1))
	e.wantCharged("after a write", Usage{Bytes: 5, Inodes: 2})
	e.freeBin()
	e.wantCharged("freed", Usage{Inodes: 1})
}

// TestBinnedLinksFreeQuotas purges the names of a file one by one. It must count while a name is outside the bin.
func TestBinnedLinksFreeQuotas(t *testing.T) {
	e := newQuotaDeletionEnv(t)
	charged, free := Usage{Bytes: 4, Inodes: 3}, Usage{Inodes: 2}
	e.must("", Link{Ino: e.file, Dir: e.sub, Name: "link"})
	e.must("", e.binning("sub/file"))
	e.wantCharged("with one name in the bin", charged)
	e.must("", e.binning("sub/link"))
	e.wantCharged("with both", free)
	e.restore("sub", e.sub, "link")
	e.wantCharged("after the undo of one", charged)
	e.freeBin()
	e.wantCharged("once the other is freed", charged)
	e.must("", e.binning("sub/link"))
	e.wantCharged("with the last name in the bin", free)
}
