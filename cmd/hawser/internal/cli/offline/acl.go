package offline

import (
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
)

const (
	nativeACL = "system.nfs4_acl"
	// savedACL is outside the user namespace, where anyone who can write a file could forge it.
	savedACL = "trusted.nfs4_acl"
)

// exportACL sets a's ACL on path, or saves it there if the destination has no NFSv4 ACLs.
func (x *exporter) exportACL(a *cluster.Attr, path string) {
	if a.ACL == "" {
		return
	}
	value := acl.XDR(a)
	if unix.Lsetxattr(path, nativeACL, value, 0) == nil {
		return
	}
	// ENOSPC does not end the export: it can mean that the value is too large.
	if err := unix.Lsetxattr(path, savedACL, value, 0); err != nil {
		x.fail("%s: failed to save its ACL: %v", path, err)
	} else if !x.savedACL {
		x.savedACL = true
		x.lack("the destination does not accept NFSv4 ACLs: they are saved in the extended attribute %s, and are not enforced", savedACL)
	}
}
