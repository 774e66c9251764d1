package vfstest

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/vfs"
)

var aclTests = map[string]func(*T){
	"ACLOperations":  testACLOperations,
	"ACLChmod":       testACLChmod,
	"ACLInheritance": testACLInheritance,
	"ACLRemove":      testACLRemove,
}

func withACL(entries ...acl.Entry) vfs.SetAttr {
	return vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New(entries...)}
}

func allow(c vfs.Cred, rights acl.Rights) acl.Entry {
	return acl.Entry{Who: acl.User, ID: c.UID, Rights: rights}
}

var allowAll = acl.Entry{Who: acl.Everyone, Rights: acl.AllRights}

// denying returns an ACL that refuses only the given rights to c's group.
func denying(c vfs.Cred, rights acl.Rights) vfs.SetAttr {
	return withACL(acl.Entry{Deny: true, Who: acl.Group, ID: c.GID, Rights: rights}, allowAll)
}

func (t *T) set(c vfs.Cred, f vfs.File, set vfs.SetAttr) error {
	return errorOf(t.FS.Setattr(req(c), f, set, false))
}

func errorOf[V any](_ V, err error) error { return err }

func (t *T) wantAccess(r *vfs.Request, f vfs.File, want uint32) {
	t.Helper()
	if got, err := t.FS.Access(r, f, vfs.AccessRead|vfs.AccessModify|vfs.AccessExecute|vfs.AccessDelete); err != nil || got != want {
		t.Errorf("access of user %d: got %#x, %v; want %#x", r.Cred().UID, got, err, want)
	}
}

// Each operation fails if its right alone is denied, and succeeds if it alone is allowed.
func testACLOperations(t *T) {
	var d, f vfs.File
	create := func(name string, args vfs.CreateArgs) func() error {
		return func() error { return errorOf(t.FS.Create(req(Carol), d, name, args)) }
	}
	set := func(s vfs.SetAttr) func() error { return func() error { return t.set(Carol, f, s) } }
	truncate := vfs.SetAttr{Mask: cluster.SetSize}
	for _, c := range []struct {
		name    string
		on      *vfs.File
		right   acl.Rights
		refusal vfs.Errno
		do      func() error
	}{
		{"lookup", &d, acl.Execute, cluster.EACCES, func() error { _, _, err := t.FS.Lookup(req(Carol), d, "f"); return err }},
		{"list", &d, acl.Read, cluster.EACCES, func() error {
			return errorOf(t.FS.ReadDir(req(Carol), d, 0, false, func(*vfs.Dirent) bool { return true }))
		}},
		{"create", &d, acl.Write, cluster.EACCES, create("new", vfs.CreateArgs{Type: cluster.TypeRegular})},
		{"mkdir", &d, acl.Append, cluster.EACCES, create("new", vfs.CreateArgs{Type: cluster.TypeDirectory})},
		{"link", &d, acl.Write, cluster.EACCES, func() error { _, _, err := t.FS.Link(req(Carol), f, d, "new"); return err }},
		{"remove", &d, acl.DeleteChild, cluster.EACCES, func() error { return errorOf(t.FS.Remove(req(Carol), d, "f")) }},
		{"delete", &f, acl.Delete, cluster.EACCES, func() error { return errorOf(t.FS.Remove(req(Carol), d, "f")) }},
		{"move out", &d, acl.DeleteChild, cluster.EACCES, func() error { _, _, err := t.FS.Rename(req(Carol), d, "f", t.Dir, "f"); return err }},
		{"move in", &d, acl.Write, cluster.EACCES, func() error { _, _, err := t.FS.Rename(req(Carol), t.Dir, "f", d, "f"); return err }},
		{"truncate", &f, acl.Write, cluster.EACCES, set(truncate)},
		{"open to truncate", &f, acl.Write, cluster.EACCES, create("f", vfs.CreateArgs{Type: cluster.TypeRegular, Attr: truncate})},
		{"chmod", &f, acl.WriteACL, cluster.EPERM, set(mode(0o600))},
		{"set ACL", &f, acl.WriteACL, cluster.EPERM, set(withACL())},
		{"set times", &f, acl.WriteAttributes, cluster.EPERM, set(vfs.SetAttr{Mask: cluster.SetMtime})},
		{"setxattr", &f, acl.Write, cluster.EACCES, func() error { return errorOf(t.FS.Setxattr(req(Carol), f, "x", nil, vfs.Unchecked)) }},
		{"listxattr", &f, acl.Read, cluster.EACCES, func() error { return errorOf(t.FS.Listxattr(req(Carol), f)) }},
	} {
		d = t.mkdir(t.Dir, c.name)
		f = t.make(Root, d, "f", cluster.TypeRegular, 0o600).File
		t.ok(t.set(Root, *c.on, denying(Carol, c.right)))
		t.result(c.name+" denied", c.do(), c.refusal)
		t.ok(t.set(Root, *c.on, withACL(allow(Carol, c.right|acl.Execute))))
		t.result(c.name+" allowed", c.do(), cluster.OK)
	}
}

func testACLChmod(t *T) {
	f := t.make(Alice, t.Dir, "f", cluster.TypeRegular, 0o644).File
	t.moves("setting an ACL", f, func() { t.ok(t.set(Alice, f, withACL(allow(Carol, acl.AllRights)))) })
	t.wantAccess(req(Bob), f, 0)
	t.fails(t.set(Carol, f, mode(0o4777)), cluster.EPERM)
	t.fails(t.set(Carol, f, vfs.SetAttr{Mask: cluster.SetUID, UID: Carol.UID}), cluster.EPERM)
	t.ok(t.set(Alice, f, mode(0o600)))
	t.wantAccess(req(Carol), f, 0)
	t.fails(t.set(Carol, f, mode(0o666)), cluster.EPERM)
	t.ok(t.set(Alice, f, mode(0o640)))
	t.fails(t.set(Alice, f, withACL(make([]acl.Entry, acl.MaxEntries+1)...)), cluster.EINVAL)
	t.fails(t.set(Alice, f, withACL(acl.Entry{Flags: acl.FileInherit})), cluster.ENOTSUP)
	t.wantAccess(req(Carol), f, vfs.AccessRead)

	// The ACL also holds for the rest of a request that has changed the file.
	t.ok(t.set(Alice, f, denying(Carol, acl.AllRights)))
	r := req(Carol)
	_, _, err := t.FS.Link(r, f, t.Dir, "link")
	t.ok(err)
	t.wantAccess(r, f, 0)
}

func testACLInheritance(t *T) {
	const both, readWrite = acl.FileInherit | acl.DirectoryInherit, vfs.AccessRead | vfs.AccessModify
	entry := func(who acl.Who, id uint32, flags acl.Flags) acl.Entry {
		return acl.Entry{Who: who, ID: id, Flags: flags, Rights: acl.AllRights}
	}
	carol := entry(acl.User, Carol.UID, both)
	umask022 := vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o644, Umasked: 0o022}
	for i, c := range []struct {
		entry       acl.Entry
		attr        vfs.SetAttr
		mode, carol uint32
	}{
		{carol, umask022, 0o664, readWrite},
		{carol, mode(0o640), 0o640, vfs.AccessRead},
		{carol, mode(0o600), 0o600, 0},
		{carol, withACL(), 0, 0},
		{entry(acl.OwningGroup, 0, both), umask022, 0o660, 0},
		{entry(acl.User, Carol.UID, acl.FileInherit), umask022, 0o664, readWrite},
		{entry(acl.User, Carol.UID, acl.DirectoryInherit), umask022, 0o644, vfs.AccessRead},
		{entry(acl.User, Carol.UID, both|acl.NoPropagate), umask022, 0o644, vfs.AccessRead},
	} {
		t.ok(t.set(Root, t.Dir, withACL(c.entry, allowAll)))
		sub := t.make(Alice, t.Dir, fmt.Sprint(i), cluster.TypeDirectory, 0o700).File
		made, err := t.FS.Create(req(Alice), sub, "f", vfs.CreateArgs{Type: cluster.TypeRegular, Attr: c.attr})
		t.ok(err)
		if made.Attr.Mode != c.mode {
			t.Errorf("case %d: got mode %o, want %o", i, made.Attr.Mode, c.mode)
		}
		t.wantAccess(req(Carol), made.File, c.carol)
		t.ok(t.set(Alice, made.File, mode(made.Attr.Mode|0o100)))
		t.wantAccess(req(Carol), made.File, c.carol)
	}

	// An exclusive create of NFSv4.0 stays private until its mode arrives.
	made, err := t.FS.Create(req(Alice), t.Dir, "f", vfs.CreateArgs{Type: cluster.TypeRegular, How: vfs.Exclusive})
	t.ok(err)
	t.wantAccess(req(Carol), made.File, 0)
	t.ok(t.set(Alice, made.File, mode(0o660)))
	t.wantAccess(req(Carol), made.File, readWrite)
}

func testACLRemove(t *T) {
	f := t.file("f")
	t.file("other")
	t.ok(t.set(Root, f, denying(Carol, acl.Delete)))
	t.ok(t.set(Root, t.Dir, withACL(allow(Carol, acl.Write|acl.Execute), allow(Bob, acl.DeleteChild|acl.Execute))))
	t.wantAccess(req(Bob), t.Dir, vfs.AccessDelete)
	t.fails(errorOf(t.FS.Remove(req(Carol), t.Dir, "f")), cluster.EACCES)
	_, _, err := t.FS.Rename(req(Carol), t.Dir, "other", t.Dir, "f")
	t.fails(err, cluster.EACCES)
	t.ok(t.set(Root, t.Dir, mode(0o1777)))
	t.fails(errorOf(t.FS.Remove(req(Bob), t.Dir, "other")), cluster.EPERM)
}
