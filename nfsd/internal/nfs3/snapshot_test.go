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
		"deleted":            {deleted, true, true},
		"deleted, and moved": {func(x tree) []fsm.Body { return append(deleted(x), move(x)) }, false, true},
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

// TestSnapshotFollowsName replaces and moves the file f of user 1, after user 2 has got the handle of its old version.
// The traces of those changes must end with the snapshot.
func TestSnapshotFollowsName(t *testing.T) {
	rename := func(r *rig, from, to string) { r.ok(procRename, r.root, from, r.root, to) }
	replace := func(r *rig, mode uint32) {
		r.create("new", mode)
		rename(r, "new", "f")
	}
	hide := func(r *rig, name string) {
		r.ok(procRename, r.root, name, r.ok(procMkdir, r.root, "private", withMode(0o700)).opaque, "f")
	}
	moveByLink := func(r *rig) {
		r.ok(procLink, r.lookup(r.root, "f"), r.ok(procMkdir, r.root, "private", withMode(0o700)).opaque, "f")
		r.ok(procRemove, r.root, "f")
	}
	saveWithBackup := func(r *rig) {
		rename(r, "f", "f~")
		r.create("f", 0o644)
		r.ok(procRemove, r.root, "f~")
	}
	trash := func(r *rig) cluster.Ino {
		ino := r.file(r.lookup(r.root, "f")).Ino
		r.group.do(volume.RemoveTree{Dir: cluster.RootIno, Name: "f", Ino: ino, Path: "/f", Due: 1 << 62})
		return ino
	}
	for name, c := range map[string]struct {
		change func(r *rig)
		reads  bool
	}{
		"replaced by a public file":  {func(r *rig) { replace(r, 0o644) }, true},
		"replaced by a private file": {func(r *rig) { replace(r, 0o600) }, false},
		"replaced twice, then closed": {func(r *rig) {
			replace(r, 0o644)
			replace(r, 0o644)
			r.ok(procSetattr, r.lookup(r.root, "f"), withMode(0o600), 0)
		}, false},
		"renamed, then replaced": {func(r *rig) {
			rename(r, "f", "f~")
			r.create("f", 0o600)
			r.ok(procRemove, r.root, "f~")
		}, false},
		"removed, and created by another user": {func(r *rig) {
			r.ok(procRemove, r.root, "f")
			r.uid = 3
			r.create("f", 0o600)
		}, false},
		"put into the trash, and created again": {func(r *rig) {
			trash(r)
			r.create("f", 0o600)
		}, false},
		"put into the trash": {func(r *rig) { trash(r) }, true},
		"restored from the trash out of reach": {func(r *rig) {
			private := r.file(r.ok(procMkdir, r.root, "private", withMode(0o700)).opaque)
			r.group.do(volume.UndoRemoval{Ino: trash(r), Dir: private.Ino, Name: "f"})
		}, false},
		"removed": {func(r *rig) { r.ok(procRemove, r.root, "f") }, true},
		"rotated": {func(r *rig) {
			rename(r, "f", "f.1")
			r.create("f", 0o600)
		}, true},
		"moved out of reach": {func(r *rig) { hide(r, "f") }, false},
		"replaced, then moved out of reach": {func(r *rig) {
			replace(r, 0o644)
			hide(r, "f")
		}, false},
		"replaced, then renamed": {func(r *rig) {
			replace(r, 0o644)
			rename(r, "f", "g")
		}, true},
		"replaced by a private file, then renamed twice": {func(r *rig) {
			replace(r, 0o600)
			rename(r, "f", "g")
			rename(r, "g", "h")
		}, false},
		"saved twice": {func(r *rig) {
			saveWithBackup(r)
			saveWithBackup(r)
		}, true},
		"saved twice, moved out of reach, and its name used again": {func(r *rig) {
			saveWithBackup(r)
			saveWithBackup(r)
			hide(r, "f")
			r.create("f", 0o644)
			saveWithBackup(r)
		}, false},
		"moved out of reach as a link": {moveByLink, false},
		"replaced, then moved out of reach as a link": {func(r *rig) {
			replace(r, 0o644)
			moveByLink(r)
		}, false},
		"renamed, saved, then closed": {func(r *rig) {
			rename(r, "f", "g")
			r.create("f", 0o644)
			rename(r, "g", "g~")
			r.create("g", 0o600)
			r.ok(procRemove, r.root, "g~")
		}, false},
		"closed, and its backup removed after another snapshot": {func(r *rig) {
			rename(r, "f", "f~")
			r.create("f", 0o600)
			r.group.do(volume.CreateSnapshot{Name: "later"})
			r.ok(procRemove, r.root, "f~")
		}, false},
		"closed, and its backup rotated away": {func(r *rig) {
			rename(r, "f", "1")
			r.create("f", 0o600)
			rename(r, "1", "2")
			rename(r, "2", "3")
			rename(r, "3", "4")
			r.ok(procRemove, r.root, "4")
		}, false},
		"moved out of reach before its backup is removed": {func(r *rig) {
			rename(r, "f", "backup")
			r.create("f", 0o644)
			rename(r, "backup", "older")
			saveWithBackup(r)
			hide(r, "f")
			r.ok(procRemove, r.root, "older")
		}, false},
		"saved with a backup in a private directory": {func(r *rig) {
			hide(r, "f")
			r.create("f", 0o644)
			r.ok(procRemove, r.lookup(r.root, "private"), "f")
		}, true},
		"renamed, then moved out of reach as a link": {func(r *rig) {
			rename(r, "f", "g")
			rename(r, "g", "f")
			moveByLink(r)
		}, false},
		"a new link removed": {func(r *rig) {
			r.ok(procLink, r.lookup(r.root, "f"), r.ok(procMkdir, r.root, "private", withMode(0o700)).opaque, "f")
			r.ok(procRemove, r.lookup(r.root, "private"), "f")
		}, true},
		"one of two names moved": {func(r *rig) {
			r.ok(procLink, r.lookup(r.root, "f"), r.root, "link")
			hide(r, "link")
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.uid = 1
			f := r.file(r.create("f", 0o644))
			r.group.do(volume.CreateSnapshot{Name: "s"})
			old := r.walk(r.root, ".snapshot/s/f")
			c.change(r)
			r.wantReader("another user", 2, old, c.reads)
			r.wantReader("the owner", 1, old, true)

			view := volume.View{Reader: r.group.Reader()}
			for _, s := range view.Snapshots() {
				r.group.do(volume.DeleteSnapshot{ID: s.ID}, volume.SweepSnapshot{ID: s.ID})
			}
			equal(t, "the traced directory after the sweep", view.Whereabouts(f.Ino).Dir, 0)
		})
	}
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
	equal(t, "the ctime after a change of the live data", r.attr(old).Ctime, after)
}

// A client keeps a refusal too, so the ctime must also move when the file comes back.
func TestSnapshotShowsMove(t *testing.T) {
	r := newRig(t)
	r.create("f", 0o644)
	private := r.ok(procMkdir, r.root, "private", withMode(0o700)).opaque
	r.group.do(volume.CreateSnapshot{Name: "s"})
	old := r.walk(r.root, ".snapshot/s/f")
	before := r.attr(old).Ctime
	r.ok(procRename, r.root, "f", r.root, "g")
	equal(t, "the ctime after a rename within the directory", r.attr(old).Ctime, before)
	r.ok(procRename, r.root, "g", private, "f")
	hidden := r.attr(old).Ctime
	equal(t, "the ctime has moved with the file", hidden != before, true)
	r.ok(procRename, private, "f", r.root, "f")
	equal(t, "the ctime has moved with the file's return", r.attr(old).Ctime != hidden, true)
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
