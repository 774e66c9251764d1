package nfs3

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
)

func (r *rig) walk(f []byte, path string) []byte {
	r.Helper()
	for name := range strings.SplitSeq(path, "/") {
		f = r.lookup(f, name)
	}
	return f
}

// wantEntries checks a listing without its dot entries, and that LOOKUP gives the same handles.
func (r *rig) wantEntries(dir []byte, want string) {
	r.Helper()
	var names []string
	for _, e := range r.ok(procReaddirplus, dir, uint64(0), uint64(0), 4096, 4096).entries[2:] {
		names = append(names, e.name)
		equal(r, "handle of "+e.name, string(e.handle), string(r.lookup(dir, e.name)))
	}
	equal(r, "entries", strings.Join(names, " "), want)
}

func TestSnapshotDirectory(t *testing.T) {
	r := newRig(t)
	f := r.create("f", 0o644)
	r.want(errNoent, r.message(procLookup, r.root, ".snapshot"))
	r.group.do(volume.CreateSnapshot{Name: "s"}, volume.CreateSnapshot{Name: "t"})
	list := r.lookup(r.root, ".snapshot")
	dir, old := r.lookup(list, "s"), r.walk(list, "s/f")
	r.wantEntries(r.root, "f")
	r.want(errNoent, r.message(procLookup, r.mkdir("new"), ".snapshot"))
	r.wantEntries(list, "s t")
	r.wantEntries(dir, "f")
	ids := map[uint64]bool{}
	for _, h := range [][]byte{r.root, list, dir, f, old, r.walk(list, "t/f")} {
		ids[r.attr(h).fileid] = true
	}
	equal(t, "distinct fileids", len(ids), 6)

	r.failOver()
	for _, d := range [][]byte{list, dir} {
		for _, m := range r.changes(d, old) {
			r.want(errRofs, m)
		}
		for _, m := range r.queries(d, old) {
			r.want(statusOK, m)
		}
	}
	r.group.do(volume.DeleteSnapshot{ID: 1}, volume.CreateSnapshot{Name: "s"})
	for _, m := range r.queries(dir, old) {
		r.want(errStale, m)
	}
	equal(t, "a real entry", r.file(r.mkdir(".snapshot")), r.file(r.lookup(r.root, ".snapshot")))
}

func TestSnapshotStaysInExport(t *testing.T) {
	r := newRig(t)
	pub := r.mkdir("pub")
	mkdir := func(dir []byte, name string) []byte { return r.ok(procMkdir, dir, name, withMode(0o777)).opaque }
	r.mkdir("in")
	mkdir(pub, "out")
	nested := mkdir(pub, "nested")
	r.ok(procCreate, mkdir(nested, "sub"), "f", 1, withMode(0o600))
	r.create("secret", 0o644)
	r.group.do(volume.CreateSnapshot{Name: "s"})
	var outside [][]byte
	for _, path := range []string{".snapshot", ".snapshot/s", ".snapshot/s/secret", "in/.snapshot/s", "pub/out/.snapshot"} {
		outside = append(outside, r.walk(r.root, path))
	}
	throughRoot, movedOut := r.walk(r.root, ".snapshot/s/pub"), r.walk(pub, "out/.snapshot/s")
	r.ok(procRename, r.root, "in", pub, "in")
	r.ok(procRename, pub, "out", r.root, "out")
	r.group.do(volume.CreateSnapshot{Name: "t"})

	r.export(r.file(nested), "root_squash")
	inner := r.table.Load().Exports
	r.export(r.file(pub), "rw,no_root_squash")
	r.table.Store(&exports.Table{Exports: append(inner, r.table.Load().Exports...)})
	for _, h := range outside {
		r.want(errStale, r.message(procGetattr, h))
	}
	for _, h := range [][]byte{throughRoot, movedOut} {
		equal(t, "parent outside the export", r.file(r.lookup(h, "..")), r.file(h))
	}
	r.wantEntries(r.walk(pub, "in/.snapshot"), "t")
	r.want(errNoent, r.message(procLookup, r.walk(pub, "in/.snapshot"), "s"))
	for _, path := range []string{".snapshot/s/out", ".snapshot/s/nested/sub", "nested/.snapshot/s/sub", "in/.snapshot/t"} {
		dir := pub
		for name := range strings.SplitSeq(path, "/") {
			next := r.lookup(dir, name)
			equal(t, "parent of "+name+" in "+path, string(r.lookup(next, "..")), string(dir))
			dir = next
		}
	}
	squashed := r.walk(pub, ".snapshot/s/nested/sub/f")
	equal(t, "root's rights in the nested export", r.ok(procAccess, squashed, int(vfs.AccessRead)).numbers[0], 0)
}

func TestSnapshotRespectsPastAncestors(t *testing.T) {
	r := newRig(t)
	home := r.ok(procMkdir, r.root, "home", withMode(0o700)).opaque
	r.ok(procSetattr, home, words{0, 1, 2001, 0, 0, 0, 0}, 0)
	proj := r.ok(procMkdir, home, "proj", withMode(0o755)).opaque
	r.ok(procCreate, proj, "env", 1, withMode(0o644))
	r.group.do(volume.CreateSnapshot{Name: "s"})
	past := r.walk(proj, ".snapshot/s") // a client shares this handle among its users
	check := func(when string, uid uint32, want status) {
		t.Helper()
		t.Log(when)
		r.uid = uid
		r.want(want, r.message(procLookup, past, "env"))
		r.want(want, r.message(procReaddirplus, past, uint64(0), uint64(0), 4096, 4096))
		equal(t, "ACCESS refuses", r.ok(procAccess, past, int(allRights)).numbers[0] == 0, want != statusOK)
		r.uid = 0
	}
	r.export(r.file(proj), "rw")
	check("an export overrides the directories above it", 2002, statusOK)

	r.export(vfs.Root, "rw,no_root_squash")
	r.ok(procRename, home, "proj", r.root, "proj")
	check("the owner of the home", 2001, statusOK)
	check("another user after the move", 2002, errAccess)
	r.export(r.file(proj), "rw")
	check("an export of the moved directory", 2002, errAccess)

	r.export(vfs.Root, "rw,no_root_squash")
	r.ok(procRename, r.root, "proj", home, "proj")
	r.ok(procSetattr, home, withMode(0o755), 0)
	check("another user after a chmod", 2002, errAccess)
}

// wantReader checks whether a user can read a file or list a directory, and that ACCESS agrees.
func (r *rig) wantReader(what string, uid uint32, handle []byte, want bool) {
	r.Helper()
	const directory = 2
	read := r.read(handle)
	if r.attr(handle).kind == directory {
		read = r.message(procReaddirplus, handle, uint64(0), uint64(0), 4096, 4096)
	}
	r.uid = uid
	equal(r, what+": reading", r.send(read).status == statusOK, want)
	equal(r, what+": ACCESS", r.ok(procAccess, handle, int(vfs.AccessRead)).numbers[0] != 0, want)
	r.uid = 0
}

// TestSnapshotRespectsPresentPermissions changes the live tree home/proj/sub/f of user 1, after user 2
// has got the handles of its old versions.
func TestSnapshotRespectsPresentPermissions(t *testing.T) {
	type tree struct{ home, proj, sub, f, private cluster.Ino }
	set := func(ino cluster.Ino, a vfs.SetAttr) fsm.Body { return volume.SetAttr{Ino: ino, Attr: a} }
	private := vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o700}
	denyUser2 := vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New(
		acl.Entry{Deny: true, Who: acl.User, ID: 2, Rights: acl.AllRights}, acl.Entry{Who: acl.Everyone, Rights: acl.AllRights},
	)}
	trash := func(x tree) fsm.Body {
		return volume.RemoveTree{Dir: x.home, Name: "proj", Ino: x.proj, Path: "/home/proj", Due: 1 << 62}
	}
	deleted := func(x tree) []fsm.Body {
		return []fsm.Body{volume.Remove{Dir: x.sub, Name: "f"}, volume.Remove{Dir: x.proj, Name: "sub"}}
	}
	move := func(x tree) fsm.Body {
		return volume.Rename{FromDir: x.home, FromName: "proj", ToDir: x.private, ToName: "proj"}
	}
	for name, c := range map[string]struct {
		change          func(x tree) []fsm.Body
		readsDir, reads bool // whether user 2 can still use the handles of sub and f
	}{
		"file's mode":        {func(x tree) []fsm.Body { return []fsm.Body{set(x.f, private)} }, true, false},
		"file's ACL":         {func(x tree) []fsm.Body { return []fsm.Body{set(x.f, denyUser2)} }, true, false},
		"directory's mode":   {func(x tree) []fsm.Body { return []fsm.Body{set(x.sub, private)} }, false, true},
		"ancestor's mode":    {func(x tree) []fsm.Body { return []fsm.Body{set(x.home, private)} }, false, true},
		"ancestor's ACL":     {func(x tree) []fsm.Body { return []fsm.Body{set(x.proj, denyUser2)} }, false, true},
		"moved":              {func(x tree) []fsm.Body { return []fsm.Body{move(x)} }, false, true},
		"deleted":            {deleted, true, false},
		"deleted, and moved": {func(x tree) []fsm.Body { return append(deleted(x), move(x)) }, false, false},
		"in the trash":       {func(x tree) []fsm.Body { return []fsm.Body{trash(x)} }, true, true},
		"closed, then trash": {func(x tree) []fsm.Body { return []fsm.Body{set(x.proj, private), set(x.f, private), trash(x)} }, false, false},
		"trash, then closed": {func(x tree) []fsm.Body { return []fsm.Body{trash(x), set(x.home, private)} }, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.uid = 1
			mkdir := func(dir []byte, name string, mode uint32) []byte {
				return r.ok(procMkdir, dir, name, withMode(mode)).opaque
			}
			home := mkdir(r.root, "home", 0o755)
			proj := mkdir(home, "proj", 0o755)
			sub := mkdir(proj, "sub", 0o755)
			f := r.ok(procCreate, sub, "f", 1, withMode(0o644)).opaque
			x := tree{r.file(home).Ino, r.file(proj).Ino, r.file(sub).Ino, r.file(f).Ino, r.file(mkdir(r.root, "private", 0o700)).Ino}
			r.uid = 0
			r.group.do(volume.CreateSnapshot{Name: "s"})
			oldDir, old := r.walk(sub, ".snapshot/s"), r.walk(sub, ".snapshot/s/f")
			r.group.do(c.change(x)...)
			r.wantReader("another user in the directory", 2, oldDir, c.readsDir)
			r.wantReader("another user in the file", 2, old, c.reads)
			for _, uid := range []uint32{0, 1} {
				r.wantReader("root or the owner in the directory", uid, oldDir, true)
				r.wantReader("root or the owner in the file", uid, old, true)
			}
		})
	}
}

func (r *rig) setOldVersions(dir cluster.Ino, o cluster.OldVersions) {
	r.group.do(volume.SetClass{Ino: dir, Class: cluster.Class{OldVersions: o}, Only: volume.FieldOldVersions})
}

// TestChangeClosesOldVersion changes the public file f of user 1, after user 2 has got the handle of its old version.
// Any change closes that version to user 2, unless the tree shares its old versions.
func TestChangeClosesOldVersion(t *testing.T) {
	chmod := func(r *rig, f []byte) { r.ok(procSetattr, f, withMode(0o600), 0) }
	remove := func(r *rig, _ []byte) { r.ok(procRemove, r.root, "f") }
	private := func(r *rig) []byte { return r.ok(procMkdir, r.root, "private", withMode(0o700)).opaque }
	trash := func(r *rig, f []byte) {
		r.group.do(volume.RemoveTree{Dir: cluster.RootIno, Name: "f", Ino: r.file(f).Ino, Path: "/f", Due: 1 << 62})
	}
	for name, c := range map[string]struct {
		change             func(r *rig, f []byte)
		reads, readsShared bool
	}{
		"unchanged": {func(*rig, []byte) {}, true, true},
		"read":      {func(r *rig, f []byte) { r.group.do(volume.Touch{Inos: []cluster.Ino{r.file(f).Ino}, Atime: 1 << 62}) }, true, true},
		"written":   {func(r *rig, f []byte) { r.ok(procWrite, f, uint64(0), 1, 2, "x") }, false, true},
		"closed":    {chmod, false, false},
		"removed":   {remove, false, true},
		"replaced": {func(r *rig, _ []byte) {
			r.create("new", 0o644)
			r.ok(procRename, r.root, "new", r.root, "f")
		}, false, true},
		"moved":                     {func(r *rig, _ []byte) { r.ok(procRename, r.root, "f", private(r), "f") }, false, true},
		"linked":                    {func(r *rig, f []byte) { r.ok(procLink, f, private(r), "f") }, false, true},
		"in the trash":              {trash, false, true},
		"closed, then in the trash": {func(r *rig, f []byte) { chmod(r, f); trash(r, f) }, false, false},
	} {
		for setting, reads := range map[cluster.OldVersions]bool{cluster.InheritedVersions: c.reads, cluster.SharedVersions: c.readsShared} {
			t.Run(name+", "+setting.String(), func(t *testing.T) {
				r := newRig(t)
				r.uid = 1
				f := r.create("f", 0o644)
				r.group.do(volume.CreateSnapshot{Name: "s"})
				r.setOldVersions(cluster.RootIno, setting)
				old := r.walk(r.root, ".snapshot/s/f")
				before := r.attr(old).Ctime
				c.change(r, f)
				r.failOver()
				r.wantReader("another user", 2, old, reads)
				r.wantReader("the owner", 1, old, true)
				r.wantReader("root", 0, old, true)
				equal(t, "the ctime has stayed, and with it a client's cache", r.attr(old).Ctime == before, reads)
			})
		}
	}
}

// TestOldVersionsSettingCoversTree deletes files after a snapshot, and only then changes the settings above them.
func TestOldVersionsSettingCoversTree(t *testing.T) {
	r := newRig(t)
	r.uid = 1
	mkdir := func(dir []byte, name string) []byte { return r.ok(procMkdir, dir, name, withMode(0o755)).opaque }
	team, home := mkdir(r.root, "team"), mkdir(r.root, "home")
	sub := mkdir(team, "sub")
	for _, dir := range [][]byte{sub, home} {
		r.ok(procCreate, dir, "f", 1, withMode(0o644))
	}
	r.ok(procCreate, sub, "key", 1, withMode(0o600))
	r.group.do(volume.CreateSnapshot{Name: "s"})
	r.ok(procRemove, sub, "f")
	r.ok(procRemove, sub, "key")
	r.ok(procRemove, home, "f")
	past := r.walk(r.root, ".snapshot/s")
	oldSub := r.walk(past, "team/sub")
	ctime, fileid := r.attr(oldSub).Ctime, r.attr(r.lookup(oldSub, "f")).fileid
	change := func(when string, dir []byte, to cluster.OldVersions, reads bool) {
		t.Helper()
		r.setOldVersions(r.file(dir).Ino, to)
		f := r.lookup(oldSub, "f")
		r.wantReader(when, 2, f, reads)
		r.wantReader(when+", a private file", 2, r.lookup(oldSub, "key"), false)
		r.wantReader(when+", another tree", 2, r.walk(past, "home/f"), false)
		equal(t, when+": the fileid", r.attr(f).fileid, fileid)
		for _, e := range r.ok(procReaddirplus, oldSub, uint64(0), uint64(0), 4096, 4096).entries[2:] {
			equal(t, when+": the listed handle of "+e.name, string(e.handle), string(r.lookup(oldSub, e.name)))
		}
		equal(t, when+": the directory's ctime has moved, so that clients look again", r.attr(oldSub).Ctime != ctime, true)
		ctime = r.attr(oldSub).Ctime
	}
	change("shared above", team, cluster.SharedVersions, true)
	r.ok(procRename, r.root, "home", team, "home")
	change("private below", sub, cluster.PrivateVersions, false)
	change("inherited again", sub, cluster.InheritedVersions, true)

	r.uid = 1
	newer := mkdir(team, "newer")
	r.ok(procCreate, newer, "f", 1, withMode(0o644))
	r.group.do(volume.CreateSnapshot{Name: "t"})
	r.ok(procRemove, newer, "f")
	change("no longer shared", team, cluster.InheritedVersions, false)
	r.wantReader("in a directory that was made while the tree was shared", 2, r.walk(r.root, ".snapshot/t/team/newer/f"), false)
	for _, name := range []string{"sub", "home", "newer"} {
		r.ok(procRmdir, team, name)
	}
	r.ok(procRmdir, r.root, "team")
	r.wantReader("a deleted tree has its preserved setting", 2, r.walk(r.root, ".snapshot/t/team/newer/f"), true)
}

// A client asks for its users' rights again only if the ctime has moved.
func TestSnapshotFollowsChown(t *testing.T) {
	r := newRig(t)
	r.uid = 1
	f := r.create("f", 0o600)
	r.uid = 0
	r.group.do(volume.CreateSnapshot{Name: "s"})
	old := r.walk(r.root, ".snapshot/s/f")
	before := r.attr(old).Ctime
	r.ok(procSetattr, f, words{0, 1, 2, 0, 0, 0, 0}, 0)
	r.wantReader("the former owner", 1, old, false)
	r.wantReader("the new owner", 2, old, false)
	after := r.attr(old).Ctime
	equal(t, "the ctime has moved", after != before, true)
	r.ok(procSetattr, f, withSize(1), 0)
	equal(t, "the ctime after a further change of the live file", r.attr(old).Ctime, after)
}

func TestInternalSnapshotsAreForRoot(t *testing.T) {
	r := newRig(t)
	r.create("f", 0o644)
	internal := []string{"hawser-backup-7-1", "csi-01-claim+clone"}
	for _, name := range append(internal, "s") {
		r.group.do(volume.CreateSnapshot{Name: name})
	}
	list := r.lookup(r.root, ".snapshot")
	r.wantEntries(list, "s")
	for _, name := range internal {
		for _, handle := range [][]byte{r.lookup(list, name), r.walk(list, name+"/f")} {
			r.wantReader("root", 0, handle, true)
			r.wantReader("a user", 1, handle, false)
		}
		r.uid = 1
		r.want(errAccess, r.message(procLookup, list, name))
		r.uid = 0
	}
}
