package migrate

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/acl"
)

// TestPOSIXACLsAcrossAnUpgrade has the copy of a directory whose mask limits an entry, with the NFSv4 ACL that release 0.4 gave it.
// The first pass after the upgrade must not close that directory to its users, and a new copy must have the exact ACLs.
func TestPOSIXACLsAcrossAnUpgrade(t *testing.T) {
	list := []acl.POSIXEntry{
		{Tag: acl.POSIXOwner, Bits: 7},
		{Tag: acl.POSIXUser, ID: 1001, Bits: 7},
		{Tag: acl.POSIXOwningGroup},
		{Tag: acl.POSIXMask, Bits: 5},
		{Tag: acl.POSIXOthers},
	}
	s := newSite(t)
	share := func(dir string) {
		s.write(dir+"/f", 1)
		s.setXattr(dir, xattr.POSIXAccess, acl.XattrOfPOSIX(list))
		s.setXattr(dir, xattr.POSIXDefault, acl.XattrOfPOSIX(list))
	}
	checkOld := func() error {
		if n := s.copyOf("old"); acl.IsPOSIX(n.ACL) || acl.Bits(&n.Attr, &cluster.Cred{UID: 1001, GID: 1001}) != 5 {
			t.Errorf("the earlier copy has the mode %o and the ACL %q", n.Mode, n.ACL)
		}
		return nil
	}
	share("old")
	s.migrate(Options{})
	old := s.copyOf("old").Attr
	check(acl.ToNFS4(&old))
	s.do(volume.SetAttr{Ino: old.Ino, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: old.ACL}})
	check(checkOld())

	share("new")
	s.write("old/added", 1)
	s.when("details", "added", checkOld)
	s.migrate(Options{})
	if n := s.copyOf("new"); n.ACL != (acl.POSIX{Access: list, Default: list}).Encode() || n.Mode != 0o750 {
		t.Errorf("the new copy has the mode %o and the ACL %q", n.Mode, n.ACL)
	}
}
