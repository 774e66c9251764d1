package backend

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/acl"
)

// TestNewOwnersKeepACL gives other owners to a private directory that its ACL shares with one user.
func TestNewOwnersKeepACL(t *testing.T) {
	ctx, n := startMember(t)
	svc, v := &directoryService{member: n}, n.Volumes()[0]
	shared := acl.New(acl.Entry{Who: acl.Owner, Rights: acl.Read}, acl.Entry{Who: acl.User, ID: 7, Rights: acl.Read})
	wantError(t, v.Commit(ctx, &volume.SetAttr{Ino: cluster.RootIno, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: shared}}), "")
	d, err := svc.Directory(ctx, "/main")
	if err != nil {
		t.Fatal(err)
	}
	wantError(t, svc.SetPermissions(ctx, api.DirectoryRequest{FilePath: api.NewFilePath("/main"), Mode: d.Mode, UID: 8, GID: 9}), "")
	a, _ := v.View().Inode(cluster.RootIno)
	if admitted := volume.Allowed(&a, &cluster.Cred{UID: 7, GID: 7}, volume.MayRead); !admitted || a.UID != 8 || a.GID != 9 {
		t.Errorf("the owners are %d:%d, and the ACL's user is admitted: %t", a.UID, a.GID, admitted)
	}
}
