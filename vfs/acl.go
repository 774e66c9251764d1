package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
)

// preferPOSIX applies acl.PreferPOSIX to an NFSv4 ACL in set. Both forms give the same rights, so a
// concurrent change of f's ACL does no harm.
func (m *mount) preferPOSIX(r *Request, f File, set *SetAttr) error {
	if set.Mask&cluster.SetACL == 0 || acl.IsPOSIX(set.ACL) {
		return nil
	}
	a, err := m.inodes.attr(r, f)
	if err != nil {
		return err
	}
	set.ACL = acl.PreferPOSIX(&a, set.ACL)
	return nil
}

// directoryAccess returns cred's access rights on a directory with an ACL, which can
// separate adding entries from removing them.
func directoryAccess(a *Attr, cred *Cred) (have uint32) {
	if acl.Allows(a, cred, acl.Read) {
		have |= AccessRead
	}
	if acl.Allows(a, cred, acl.Execute) {
		have |= AccessLookup
	}
	if acl.MayAdd(a, cred, cluster.TypeRegular) {
		have |= AccessModify | AccessExtend
	}
	if acl.MayAdd(a, cred, cluster.TypeDirectory) {
		have |= AccessExtend
	}
	if acl.MayRemove(a, nil, cred) {
		have |= AccessDelete
	}
	return have
}
