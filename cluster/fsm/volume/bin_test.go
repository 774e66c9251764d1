package volume

import (
	"math"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// toBin returns the command that moves a path below /set into the job's bin.
func (e deletionEnv) toBin(cause DeletionCause, path string) DeleteEntries {
	c := e.deletion(cause, path)
	c.Trash = 1000
	return c
}

// bin returns the job's latest bin.
func (e deletionEnv) bin() cluster.Ino { return e.view.DeletionGuard(e.job.JobKey).Bin }

// discard moves paths below /set into the job's bin, as a migration does, and returns that bin.
func (e deletionEnv) discard(paths ...string) cluster.Ino {
	e.t.Helper()
	for _, path := range paths {
		e.records(path, e.toBin(CauseMigration, path), 1)
	}
	return e.bin()
}

// edit changes the record of an inode, for a state that would take too many commands.
func (e *sealEnv) edit(ino cluster.Ino, change func(*inode)) {
	n, _ := loadInode(e.view.Reader, ino)
	change(&n)
	e.corrupt(raw{string(appendInodeKey(nil, ino)): appendInode(nil, &n)})
}

// wantChanged compares whether the latest command has changed an inode. Backups copy only those that have changed.
func (e *sealEnv) wantChanged(name string, ino cluster.Ino, want bool) {
	e.t.Helper()
	if got := e.attrOf(ino).Change == e.index; got != want {
		e.t.Fatalf("%s has changed: %t, want %t", name, got, want)
	}
}

// TestWhenBinIsUsedAgain deletes a second file after some change. The file must go into another bin if an undo
// would otherwise put it into the wrong place, or if it would be freed early.
func TestWhenBinIsUsedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		change func(deletionEnv, *DeleteEntries)
		same   bool
	}{
		"nothing":            {func(deletionEnv, *DeleteEntries) {}, true},
		"the tree has moved": {func(_ deletionEnv, c *DeleteEntries) { c.Path = "/moved" }, false},
		"the bin is being freed": {func(e deletionEnv, _ *DeleteEntries) {
			e.must("", FreeRemoval{Ino: e.bin(), Max: 1, Early: true})
		}, false},
		"another directory has the name": {func(e deletionEnv, c *DeleteEntries) {
			e.must("", Rename{FromDir: e.top, FromName: "sub", ToDir: e.top, ToName: "old"})
			c.Entries[0].Ino = e.add(e.add(e.top, "sub", cluster.TypeDirectory), "second", cluster.TypeRegular)
		}, false},
		"a file had the name, and the size of the directory's stand-in": {func(e deletionEnv, c *DeleteEntries) {
			dir := e.add(e.sub, "dir", cluster.TypeDirectory)
			file := e.add(e.top, "x", cluster.TypeRegular)
			e.must("", SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: dirSize + uint64(dir)}})
			e.discard("x")
			e.must("", Rename{FromDir: e.sub, FromName: "dir", ToDir: e.top, ToName: "x"})
			c.Entries[0] = DoomedEntry{Path: "x/f", Ino: e.add(dir, "f", cluster.TypeRegular)}
		}, false},
	} {
		e := newDeletionEnv(t)
		first := e.discard("sub/file")
		e.add(e.sub, "second", cluster.TypeRegular)
		command := e.toBin(CauseMigration, "sub/second")
		c.change(e, &command)
		e.records(name, command, 1)
		entry := command.Entries[0]
		if same := e.bin() == first; same != c.same || e.view.InodeBelow(e.bin(), entry.Path) != entry.Ino {
			t.Errorf("%s: the bin is the same: %t, or it lacks the file", name, same)
		}
		e.check()
	}
}

// TestBinKnowsItsOrigins deletes a file. The bin and its stand-ins must name the directories that they stand for, and a
// later deletion must change only those that differ afterwards.
func TestBinKnowsItsOrigins(t *testing.T) {
	e := newDeletionEnv(t)
	bin := e.discard("sub/file")
	standIn, trash := e.view.InodeBelow(bin, "sub"), trashIno(e.view.Reader)
	r, _ := e.view.Removal(bin)
	root, sub := e.attrOf(bin), e.attrOf(standIn)
	if r.Dir() != e.top || Origin(&root) != e.top || Origin(&sub) != e.sub {
		t.Errorf("the bin is from %d, and stands for %d and %d; want %d and %d", r.Dir(), Origin(&root), Origin(&sub), e.top, e.sub)
	}

	e.add(e.sub, "a", cluster.TypeRegular)
	c := e.toBin(CausePurge, "sub/a")
	c.Trash = r.Due - cluster.Time(e.index+1)
	e.records("a file that is due with the bin", c, 1)
	e.wantChanged("the trash", trash, false)
	e.wantChanged("the bin", bin, false)

	e.must("", SetAttr{Ino: e.top, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o500}})
	e.add(e.sub, "b", cluster.TypeRegular)
	e.discard("sub/b")
	e.wantChanged("the trash, with a later time", trash, true)
	e.wantChanged("the bin, with fewer rights", bin, true)
}

// TestStandInsFollowACLs changes the ACL or the mode of a directory between two deletions. Unless both stay the same, only
// the owner may keep rights on a stand-in that had or would need an ACL. A sticky bit must stay.
func TestStandInsFollowACLs(t *testing.T) {
	type rights struct {
		mode uint32
		acl  cluster.ACL
	}
	for _, c := range []struct{ first, second, want rights }{
		{rights{0o750, testACL.ACL}, rights{0o750, testACL.ACL}, rights{0o750, testACL.ACL}},
		{rights{0o750, testACL.ACL}, rights{0o550, testACL.ACL}, rights{0o500, ""}},
		{rights{0o750, testACL.ACL}, rights{0o750, ""}, rights{0o700, ""}},
		{rights{0o750, ""}, rights{0o750, testACL.ACL}, rights{0o700, ""}},
		{rights{0o1777, ""}, rights{0o755, ""}, rights{0o1755, ""}},
	} {
		e := newDeletionEnv(t)
		e.add(e.sub, "second", cluster.TypeRegular)
		for i, r := range []rights{c.first, c.second} {
			e.edit(e.sub, func(n *inode) { n.UID, n.GID, n.Mode, n.ACL = 7, 8, r.mode, r.acl })
			e.discard([]string{"sub/file", "sub/second"}[i])
		}
		a := e.attrOf(e.view.InodeBelow(e.bin(), "sub"))
		if got := (rights{a.Mode, a.ACL}); got != c.want || a.UID != 7 || a.GID != 8 {
			t.Errorf("after %+v and %+v, the stand-in is %+v", c.first, c.second, a)
		}
	}
}

// TestBinFreezesOnlyFilesWithoutOtherNames moves names into a bin. Only a regular file that has lost its only name must
// refuse changes, and the front-ends must hear of that.
func TestBinFreezesOnlyFilesWithoutOtherNames(t *testing.T) {
	e := newDeletionEnv(t)
	e.events = nil
	e.discard("sub/file")
	if !slices.Contains(e.events, fsm.Event(EventChanged{Ino: e.file})) {
		t.Errorf("got the events %#v", e.events)
	}
	e.must("", Link{Ino: e.outside, Dir: e.top, Name: "second"})
	link := e.addSymlink(e.top, "link")
	e.discard("second", "link")
	for ino, want := range map[cluster.Ino]cluster.Errno{e.file: cluster.EROFS, e.outside: cluster.OK, link: cluster.OK} {
		e.ends("a new owner", SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}}, want)
	}
}

// TestBinsAtTheirLimits fills the trash, and directories with subdirectories. A deletion or a restore that needs another
// place there must fail, and any other must succeed.
func TestBinsAtTheirLimits(t *testing.T) {
	e := newDeletionEnv(t)
	bin := e.discard("sub/file")
	trash := trashIno(e.view.Reader)
	e.add(e.add(e.add(e.top, "a", cluster.TypeDirectory), "b", cluster.TypeDirectory), "f", cluster.TypeRegular)
	e.add(e.top, "file", cluster.TypeRegular)
	e.add(e.top, "unit", cluster.TypeDirectory)
	e.discard("file")
	e.records("a unit", e.detach("unit", 1000), 1)

	e.edit(e.top, func(n *inode) { n.Nlink = maxLinks })
	for name, want := range map[string]cluster.Errno{"sub": cluster.EMLINK, "unit": cluster.EMLINK, "file": cluster.OK} {
		e.ends(name, RestoreEntries{Bin: bin, From: bin, To: e.top, Entries: []RestoredEntry{{name, "restored-" + name}}}, want)
	}

	c := e.toBin(CausePurge, "a/b/f")
	e.edit(bin, func(n *inode) { n.Nlink = maxLinks })
	e.ends("a full bin", c, cluster.EMLINK)
	c.Batch++
	e.edit(trash, func(n *inode) { n.Nlink = maxLinks })
	e.ends("too many directories in the trash", c, cluster.EMLINK)
	e.edit(trash, func(n *inode) { n.Nlink, n.Entries = 3, MaxRemovals-binReserve })
	e.ends("only the reserve is left", c, cluster.ENOSPC)
	e.edit(trash, func(n *inode) { n.Entries-- })
	e.records("the last place", c, 1)
}

// TestOriginsAreBounded builds chains of directories in the trash. The origins of their stand-ins must be listed
// from the bottom, and both their number and the levels that are visited must be limited.
func TestOriginsAreBounded(t *testing.T) {
	const bottom, firstOrigin = 1000, 100_000
	e := newSealEnv(t)
	for _, c := range []struct{ plain, standIns, want int }{{1, maxRecorded + 1, maxRecorded}, {maxAncestors - 1, 2, 1}} {
		chain := raw{}
		var want []byte
		for i := range c.plain + c.standIns {
			ino := cluster.Ino(bottom + i)
			n := inode{Ino: ino, Parent: ino + 1, Gen: 1, Type: cluster.TypeDirectory, Nlink: 3, Size: dirSize}
			if i >= c.plain {
				n.Size += uint64(firstOrigin + i)
			}
			if i >= c.plain && i < c.plain+c.want {
				want = codec.AppendUvarint(want, uint64(firstOrigin+i))
			}
			chain[string(appendInodeKey(nil, ino))] = appendInode(nil, &n)
		}
		e.corrupt(chain)
		if got := appendOrigins(nil, e.view.Reader, bottom); !slices.Equal(got, want) {
			t.Errorf("%+v: got %x, want %x", c, got, want)
		}
	}
}

// TestEmptiedDirectoryComesBack lets a migration delete directories. Each must leave a stand-in, from which a restore
// creates a directory with the same attributes, in the quota tree of its new parent, that no migration deletes again.
func TestEmptiedDirectoryComesBack(t *testing.T) {
	e := newDeletionEnv(t)
	e.must("", SetQuota{Target: treeAt(e.top), Limits: Limits{Hard: Usage{Inodes: 100}}})
	for e.view.Uncounted() > 0 {
		e.must("", CountQuotas{})
	}
	step := copyOf("copy", 0, SettledCopy)
	step.Attr = cluster.Attr{Gen: 1, Type: cluster.TypeDirectory, UID: 7, GID: 8, Mode: 0o750, Atime: 11, Mtime: 12}
	e.must("a", Migrate{Fence: e.job.SpecFence(), Dir: e.top, Steps: []MigrationStep{step}})
	dir := e.view.InodeBelow(e.top, "copy")
	e.must("", SetXattr{Ino: dir, Name: "x", Value: []byte("value")})
	before := e.attrOf(dir)
	bin := e.discard("sub/file", "copy")
	standIn := e.attrOf(e.view.InodeBelow(bin, "copy"))
	if _, stays := e.view.Inode(dir); stays || !IsStandIn(&standIn) || Origin(&standIn) != dir {
		t.Fatalf("the directory stays: %t; the bin has %+v", stays, standIn)
	}

	used := e.view.Quota(treeAt(e.top)).Used.Inodes
	e.must("", RestoreEntries{Bin: bin, From: bin, To: e.top, Entries: []RestoredEntry{{"copy", "back"}}})
	e.wantChanged("the new parent", e.top, true)
	got := e.view.Migrated(e.view.InodeBelow(e.top, "back"))
	value, _ := e.view.Xattr(got.Ino, "x")
	sameTimes := got.Atime == before.Atime && got.Mtime == before.Mtime
	sameRights := got.UID == 7 && got.GID == 8 && got.Mode == 0o750
	if IsStandIn(&got.Attr) || !sameRights || !sameTimes || got.Marked != 0 || string(value) != "value" {
		t.Errorf("%+v came back as %+v, with the attribute %q", before, got, value)
	}
	if e.view.InodeBelow(bin, "copy") != 0 || e.view.Quota(treeAt(e.top)).Used.Inodes != used+1 {
		t.Error("the stand-in stays, or the quota tree lacks the directory")
	}
	e.check()
}

// TestEmptiedDirectoryUpdatesItsStandIn deletes a directory after its last file. The stand-in that it has already must
// change only if it gets an extended attribute, even an empty one.
func TestEmptiedDirectoryUpdatesItsStandIn(t *testing.T) {
	for _, xattrs := range [][]string{nil, {"x"}} {
		e := newDeletionEnv(t)
		for _, name := range xattrs {
			e.must("", SetXattr{Ino: e.sub, Name: name})
		}
		standIn := e.view.InodeBelow(e.discard("sub/file", "sub"), "sub")
		e.wantChanged("the stand-in", standIn, xattrs != nil)
		if got, _ := e.view.Xattrs(standIn); !slices.Equal(got, xattrs) || e.view.InodeBelow(standIn, "file") != e.file {
			t.Errorf("the stand-in has the attributes %q, want %q, or lacks the file", got, xattrs)
		}
		e.check()
	}
}

// TestRestoreEntriesRefusals spoils one argument at a time of a command that would restore the only file of a bin.
// The command must fail and restore nothing, or skip an entry that is gone or whose name is taken.
func TestRestoreEntriesRefusals(t *testing.T) {
	e := newDeletionEnv(t)
	removed := e.add(cluster.RootIno, "removed", cluster.TypeDirectory)
	e.must("", RemoveTree{Dir: cluster.RootIno, Name: "removed", Ino: removed, Path: "/removed", Due: math.MaxInt64})
	unit := e.add(e.top, "unit", cluster.TypeDirectory)
	inUnit := e.add(unit, "file", cluster.TypeRegular)
	deletion := e.detach("unit", 1000)
	deletion.Batch++
	e.records("a unit", deletion, 1)
	otherBin, bin := e.bin(), e.discard("sub/file")
	e.must("", Rename{FromDir: cluster.RootIno, FromName: "outside", ToDir: e.top, ToName: "taken"})
	good, bad := RestoredEntry{"file", "back"}, RestoredEntry{"file", "a/b"}
	for _, c := range []struct {
		name  string
		spoil func(c *RestoreEntries)
		want  cluster.Errno
	}{
		{"no bin", func(c *RestoreEntries) { c.Bin = e.top }, cluster.ENOENT},
		{"a removed tree", func(c *RestoreEntries) { c.Bin, c.From = removed, 0 }, cluster.EINVAL},
		{"a stand-in of another bin", func(c *RestoreEntries) { c.Bin = otherBin }, cluster.EINVAL},
		{"a part of a unit", func(c *RestoreEntries) { c.Bin, c.From = otherBin, unit }, cluster.EINVAL},
		{"out of a file", func(c *RestoreEntries) { c.From = inUnit }, cluster.EINVAL},
		{"into a file", func(c *RestoreEntries) { c.To = e.outside }, cluster.ESTALE},
		{"into the trash", func(c *RestoreEntries) { c.To = removed }, cluster.ESTALE},
		{"a bad name first", func(c *RestoreEntries) { c.Entries = []RestoredEntry{bad, good} }, cluster.EBADNAME},
		{"an entry that is gone", func(c *RestoreEntries) { c.Entries[0].Name = "gone" }, cluster.OK},
		{"a name that is taken", func(c *RestoreEntries) { c.Entries[0].As = "taken" }, cluster.OK},
		{"a unit among other entries", func(c *RestoreEntries) {
			*c = RestoreEntries{Bin: otherBin, From: otherBin, To: e.top, Entries: []RestoredEntry{{"unit", "back"}, {"gone", "gone"}}}
		}, cluster.OK},
		{"a bin that is being freed", func(*RestoreEntries) { e.must("", FreeRemoval{Ino: bin, Max: 1, Early: true}) }, cluster.ECONFLICT},
	} {
		command := RestoreEntries{Bin: bin, From: e.view.InodeBelow(bin, "sub"), To: e.top, Entries: []RestoredEntry{good}}
		c.spoil(&command)
		e.ends(c.name, command, c.want)
		if e.view.EntryCount(e.top) != 2 || e.view.InodeBelow(e.top, "taken") != e.outside {
			t.Fatalf("%s: the directory has changed", c.name)
		}
	}
	e.check()
}

// TestBinIsRestoredInSteps restores a bin under another name, as an undo does. A stand-in must stay until it is empty and
// a directory has its name. The bin must shrink with each entry, and go with the last.
func TestBinIsRestoredInSteps(t *testing.T) {
	e := newDeletionEnv(t)
	second, unit := e.add(e.sub, "second", cluster.TypeRegular), e.add(e.top, "unit", cluster.TypeDirectory)
	bin := e.discard("sub/file", "sub/second")
	e.records("a unit", e.detach("unit", 1000), 1)
	standIn := e.view.InodeBelow(bin, "sub")
	restore := func(from, to cluster.Ino, left Usage, entries ...RestoredEntry) cluster.Ino {
		t.Helper()
		e.must("", RestoreEntries{Bin: bin, From: from, To: to, Entries: entries})
		e.check()
		if got, _ := e.view.RemovalSize(bin); got != left {
			t.Fatalf("after %v, the bin has the size %+v, want %+v", entries, got, left)
		}
		return e.view.InodeBelow(to, entries[0].As)
	}
	whole := Usage{Bytes: 4, Inodes: 3}
	top := restore(0, cluster.RootIno, whole, RestoredEntry{As: "new"})
	e.wantChanged("the new directory", top, true)
	sub := restore(bin, top, whole, RestoredEntry{"sub", "dir"})
	if got := restore(bin, top, Usage{Bytes: 4, Inodes: 2}, RestoredEntry{"unit", "whole"}); got != unit {
		t.Errorf("the unit %d came back as %d", unit, got)
	}
	restore(standIn, sub, Usage{}, RestoredEntry{"file", "a"}, RestoredEntry{"second", "b"})
	restore(bin, cluster.RootIno, Usage{}, RestoredEntry{"sub", "outside"})
	if e.view.InodeBelow(bin, "sub") != standIn || e.view.EntryCount(cluster.RootIno) != 3 {
		t.Fatal("the stand-in is gone, or has become a directory, although a file has its name")
	}
	restore(bin, top, Usage{}, RestoredEntry{"sub", "dir"})
	if e.view.InodeBelow(top, "dir/a") != e.file || e.view.InodeBelow(top, "dir/b") != second || e.view.Removals() != nil {
		t.Errorf("a file is missing, or the trash still has %+v", e.view.Removals())
	}
}

// TestRestoreFailsAsAWhole restores the last entry of a bin, and then one with a bad name. The bin must keep its entry.
func TestRestoreFailsAsAWhole(t *testing.T) {
	e := newDeletionEnv(t)
	file := e.add(e.top, "f", cluster.TypeRegular)
	bin := e.discard("f")
	e.ends("a bad name", RestoreEntries{Bin: bin, From: bin, To: e.top, Entries: []RestoredEntry{{"f", "f"}, {"f", "a/b"}}}, cluster.EBADNAME)
	if e.view.InodeBelow(bin, "f") != file {
		t.Error("the file has left the bin")
	}
}

// TestRestoredFileIsUsable restores files into a quota tree. A file must join that tree and accept writes, and no job may
// delete it again at once. Its access time must not go back, or change under a seal, and that of a link must stay.
func TestRestoredFileIsUsable(t *testing.T) {
	const future = 1 << 40
	e := newDeletionEnv(t)
	to, dataset := e.add(cluster.RootIno, "to", cluster.TypeDirectory), e.add(cluster.RootIno, "dataset", cluster.TypeDirectory)
	e.must("", SetQuota{Target: treeAt(to), Limits: Limits{Hard: Usage{Inodes: 100}}})
	for e.view.Uncounted() > 0 {
		e.must("", CountQuotas{})
	}
	e.must("a", Migrate{Fence: e.job.SpecFence(), Dir: e.top, Steps: []MigrationStep{copyOf("copy", 0, SettledCopy)}})
	copied, link := e.view.InodeBelow(e.top, "copy"), e.addSymlink(e.top, "link")
	early, sealed := e.add(e.top, "early", cluster.TypeRegular), e.add(e.top, "sealed", cluster.TypeRegular)
	e.must("", Touch{Inos: []cluster.Ino{early}, Atime: future})
	e.must("", Link{Ino: sealed, Dir: dataset, Name: "f"})
	bin := e.discard("copy", "link", "early", "sealed")
	e.seal(dataset)
	atimes := map[cluster.Ino]cluster.Time{early: future, link: e.attrOf(link).Atime, sealed: e.attrOf(sealed).Atime}
	used := e.view.Quota(treeAt(to)).Used.Inodes

	entries := []RestoredEntry{{"copy", "copy"}, {"link", "link"}, {"early", "early"}, {"sealed", "sealed"}}
	e.must("", RestoreEntries{Bin: bin, From: bin, To: to, Entries: entries})
	atimes[copied] = cluster.Time(e.index)
	for ino, want := range atimes {
		if got := e.attrOf(ino).Atime; got != want {
			t.Errorf("inode %d has the access time %d, want %d", ino, got, want)
		}
	}
	if got := e.view.Quota(treeAt(to)).Used.Inodes; got != used+4 || e.view.Migrated(copied).Intact {
		t.Errorf("the quota tree has grown from %d to %d inodes, or the copy is still the migration's", used, got)
	}
	e.must("a", writeData(copied))
	e.check()
}
