package nfs3

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A volume beyond a junction is a file system of its own, whose root does not have the fileid of
// the outer root. No handle ever changes its fsid or fileid.
func TestJunctionIdentity(t *testing.T) {
	r := newRig(t)
	g := r.newGroup(cluster.Class{Copies: 1})
	r.fs.Mount(vfs.Mount{
		ID: 2, Name: "inner", FSID: vfs.FSID{Major: 8, Minor: 2},
		Group: g, Lease: lonenode.NoLease(g), View: volume.View{Reader: g.Reader()}, Machine: g,
	})
	defer func() { r.must(r.fs.Shutdown(context.Background())) }() // before g closes
	identity := func(a *fattr) [2]uint64 { return [2]uint64{a.fsid, a.fileid} }
	byName := func() []byte { return r.lookup(r.fs.AppendHandle(nil, vfs.Root), "inner") }
	direct := byName()
	plain := r.attr(direct)

	table := *r.table.Load()
	table.Version++
	table.Junctions = exports.NewJunctions(1, []exports.Junction{{Parent: 1, Target: 2, Path: "/j", Dirs: []exports.Dir{exports.Dir(r.file(r.mkdir("j")))}, Active: true}})
	r.table.Store(&table)
	found := r.ok(procLookup, r.root, "j")
	inner, root, outer := found.opaque, found.attrs[0], r.attr(r.root)
	if root.fileid == outer.fileid || root.fsid == outer.fsid || root.fsid == plain.fsid {
		t.Errorf("the junction is %v, the outer root %v, and the volume under its name %v", identity(root), identity(outer), identity(plain))
	}
	equal(t, "the outer root in LOOKUP", identity(found.attrs[1]), identity(outer))
	equal(t, "the volume under its name", identity(r.attr(byName())), identity(plain))

	made := r.ok(procMkdir, inner, "d", withMode(0o777))
	equal(t, "the fsid of a new directory", r.attr(made.opaque).fsid, root.fsid)
	equal(t, "its fileid", made.attrs[0].fileid, r.attr(r.lookup(direct, "d")).fileid)
	equal(t, "its parent", string(r.lookup(made.opaque, "..")), string(inner))
	list := func(dir []byte) []listed { return r.ok(procReaddirplus, dir, uint64(0), uint64(0), 4096, 4096).entries }
	equal(t, "the junction's entry", list(r.root)[2].fileid, root.fileid)
	equal(t, "the entry .", list(inner)[0].fileid, root.fileid)
	equal(t, "the entry ..", list(made.opaque)[1].fileid, root.fileid)
	equal(t, "a listed handle", string(list(inner)[2].handle), string(made.opaque))

	// Clients keep all three for as long as they are mounted.
	want, err := os.ReadFile("../../../testdata/golden/v6/junction-handle.txt")
	r.must(err)
	equal(t, "the golden junction", fmt.Sprintf("handle %x\nfsid %x\nfileid %x\n", inner, root.fsid, root.fileid), string(want))

	r.export(vfs.Root, "rw") // without the junction
	equal(t, "the root after the junction's removal", identity(r.attr(inner)), identity(root))

	r.export(r.file(r.root), "rw")
	r.want(errStale, r.message(procGetattr, inner)) // the prefix grants nothing
}

// TestJunctionParent has the volume inner at /main/private/team/j, and enters it by its own name.
// LOOKUP and READDIRPLUS must give the handle of team only to a user who can look it up in main.
func TestJunctionParent(t *testing.T) {
	r := newRig(t)
	g := r.newGroup(cluster.Class{Copies: 1})
	r.fs.Mount(vfs.Mount{
		ID: 2, Name: "inner", FSID: vfs.FSID{Major: 8, Minor: 2},
		Group: g, Lease: lonenode.NoLease(g), View: volume.View{Reader: g.Reader()}, Machine: g,
	})
	defer func() { r.must(r.fs.Shutdown(context.Background())) }() // before g closes
	inner := r.lookup(r.fs.AppendHandle(nil, vfs.Root), "inner")
	r.uid = 1
	private := r.mkdir("private")
	team := r.ok(procMkdir, private, "team", withMode(0o777)).opaque
	covered := r.ok(procMkdir, team, "j", withMode(0o777)).opaque
	dir := func(handle []byte) exports.Dir { return exports.Dir(r.file(handle)) }
	junction := exports.Junction{Parent: 1, Target: 2, Path: "/private/team/j", Dirs: []exports.Dir{dir(private), dir(team), dir(covered)}, Active: true}
	export := func(handle []byte, options string) exports.Export {
		rule, err := exports.ParseRule("*(insecure," + options + ")")
		r.must(err)
		return exports.Export{Dir: dir(handle), Rules: []exports.Rule{rule}}
	}
	mode := func(mode uint32) vfs.SetAttr { return vfs.SetAttr{Mask: cluster.SetMode, Mode: mode} }
	denyUser2 := vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New(
		acl.Entry{Deny: true, Who: acl.User, ID: 2, Rights: acl.AllRights}, acl.Entry{Who: acl.Everyone, Rights: acl.AllRights},
	)}
	open := []exports.Export{export(r.root, "no_root_squash")}
	for i, c := range []struct {
		name          string
		root, private vfs.SetAttr
		exports       []exports.Export
		uid           uint32
		want          []byte
	}{
		{"a user whom the mode excludes", mode(0o755), mode(0o700), open, 2, inner},
		{"the owner", mode(0o755), mode(0o700), open, 1, team},
		{"a user who can only search", mode(0o711), mode(0o711), open, 2, team},
		{"a user whom the outer root excludes", mode(0o700), mode(0o777), open, 2, inner},
		{"root", mode(0o755), mode(0o700), open, 0, team},
		{"root, squashed only outside", mode(0o755), mode(0o700), []exports.Export{export(r.root, "root_squash"), export(inner, "no_root_squash")}, 0, inner},
		{"the owner, squashed only inside", mode(0o755), mode(0o700), append(open, export(inner, "all_squash")), 1, team},
		{"the owner, squashed only in private", mode(0o755), mode(0o700), append(open, export(private, "all_squash")), 1, inner},
		{"a user with an export of team alone", mode(0o700), mode(0o700), []exports.Export{export(team, "rw")}, 2, team},
		{"a user whom the outer export refuses", mode(0o755), mode(0o755), []exports.Export{export(r.root, "xprtsec=tls"), export(team, "rw")}, 2, inner},
		{"a user whom an ACL excludes", mode(0o755), denyUser2, open, 2, inner},
		{"a user whom an ACL admits", mode(0o755), denyUser2, open, 3, team},
	} {
		r.group.do(volume.SetAttr{Ino: cluster.RootIno, Attr: c.root}, volume.SetAttr{Ino: r.file(private).Ino, Attr: c.private})
		r.table.Store(&exports.Table{Version: uint64(i + 1), Exports: c.exports, Junctions: exports.NewJunctions(1, []exports.Junction{junction})})
		r.uid = c.uid
		equal(t, "LOOKUP by "+c.name, r.file(r.lookup(inner, "..")), r.file(c.want))
		listed := r.ok(procReaddirplus, inner, uint64(0), uint64(0), 4096, 4096).entries[1]
		equal(t, "READDIRPLUS by "+c.name, r.file(listed.handle), r.file(c.want))
	}
}
