package nfsd

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/nfs4/nfs4test"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// TestHideACLsTurnsOffNFSACL checks that an identity has the program NFSACL unless ACLs are hidden.
func TestHideACLsTurnsOffNFSACL(t *testing.T) {
	for _, hide := range []bool{false, true} {
		v4, err := nfs4test.New(nfs4.Config{FS: memfs.New(memfs.Options{}), ServerOwner: "test", Scope: "test", HideACLs: hide})
		if err != nil {
			t.Fatal(err)
		}
		id := NewIdentity(v4, IdentityConfig{V3: true, V3Meter: new(V3Meter)})
		if slices.ContainsFunc(id.Programs(), func(p oncrpc.Program) bool { return p.Number == 100227 }) == hide {
			t.Errorf("with HideACLs=%v, the programs are %+v", hide, id.Programs())
		}
	}
}
