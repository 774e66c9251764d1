package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

// goldenACLs sets, inherits and restricts ACLs in /acl.
func goldenACLs(l *goldenLog) {
	set := func(entries ...acl.Entry) cluster.SetAttr {
		return cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.New(entries...)}
	}
	dir := l.create(cluster.RootIno, "acl", cluster.TypeDirectory)
	l.add(volume.SetAttr{Ino: dir, Attr: set(
		acl.Entry{Deny: true, Who: acl.User, ID: 7, Flags: acl.FileInherit, Rights: acl.Write},
		acl.Entry{Who: acl.Group, ID: 8, Flags: acl.FileInherit | acl.DirectoryInherit, Rights: acl.AllRights},
		acl.Entry{Who: acl.OwningGroup, Flags: acl.FileInherit | acl.NoPropagate, Rights: acl.AllRights},
	)})
	sub := l.create(dir, "chmod", cluster.TypeDirectory)
	l.add(volume.SetAttr{Ino: sub, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o750}})
	l.add(volume.Create{Dir: dir, Name: "umask", Type: cluster.TypeRegular, Gen: 9, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o644, Umasked: 0o022}})
	l.add(volume.Create{Dir: dir, Name: "own", Type: cluster.TypeRegular, Gen: 9, Attr: set(acl.Entry{Who: acl.Everyone, Rights: acl.Read})})
	l.lastIno += 2
}

func describeACLs(v volume.View) (text string) {
	dir, _ := v.Lookup(cluster.RootIno, "acl")
	v.ReadDir(dir.Ino, 0, func(d *volume.Dirent) bool {
		a, _ := v.Inode(d.Ino)
		text += fmt.Sprintf("/acl/%s: mode %o, ACL %v\n", d.Name, a.Mode, acl.Entries(&a))
		return true
	})
	return text
}
