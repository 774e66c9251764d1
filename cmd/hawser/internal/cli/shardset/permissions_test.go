package shardset

import (
	"io/fs"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/acl"
)

// TestHiddenACL asks about a file of procfs, which refuses the question for a POSIX ACL. In a tree whose
// other files answer it, that means a hidden ACL, and only the owner may keep any rights.
func TestHiddenACL(t *testing.T) {
	if ShowsPOSIXACLs("/proc") {
		t.Error("procfs seems to have POSIX ACLs")
	}
	for posix, want := range map[bool]fs.FileMode{false: 0, true: 0o044} {
		bits, hasACL, err := OverstatedBits("/proc/version", 0o444, posix)
		if bits != want || hasACL != posix || err != nil {
			t.Errorf("posix=%v: got the bits %o, hasACL=%v and %v, want %o", posix, bits, hasACL, err, want)
		}
	}
}

// TestOverstatedBits checks the ACLs that a local file system cannot have: those of an NFSv4 mount, and malformed ones.
func TestOverstatedBits(t *testing.T) {
	file := cluster.Attr{Type: cluster.TypeRegular, Mode: 0o644}
	denial := acl.Entry{Deny: true, Who: acl.User, ID: 1002, Rights: acl.Read}
	withDenial := file
	withDenial.ACL = acl.New(append([]acl.Entry{denial}, acl.Entries(&file)...)...)
	for name, c := range map[string]struct {
		posix, nfs4 []byte
		want        fs.FileMode
	}{
		"the equivalent of the mode": {nfs4: acl.XDR(&file)},
		"a denial":                   {nfs4: acl.XDR(&withDenial), want: 0o044},
		"a malformed NFSv4 ACL":      {nfs4: []byte{0, 0, 0, 1}, want: 0o044},
		"a malformed POSIX ACL":      {posix: []byte{1}, want: 0o044},
	} {
		bits, hasACL := overstatedBy(0o644, xattr.ACL{Access: c.posix, NFS4: c.nfs4})
		if bits != c.want || hasACL != (c.want != 0) {
			t.Errorf("%s: got the bits %o and hasACL=%v, want %o", name, bits, hasACL, c.want)
		}
	}
}
