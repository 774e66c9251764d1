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

// TestRenameAfterTheLookup moves a directory's parent away after its path has been resolved. Neither
// a change nor the next batch of a scan may follow the directory.
func TestRenameAfterTheLookup(t *testing.T) {
	ctx, n := startMember(t)
	const name = "/main/tree/dir"
	for _, dir := range []string{"/main/tree", name} {
		wantError(t, (&directoryService{member: n}).CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath(dir)}), "")
	}
	v, a, err := Lookup(ctx, n, name)
	wantError(t, err, "")
	source := sourceAt(v, name, a.Ino)
	wantError(t, v.Commit(ctx, volume.Rename{FromDir: cluster.RootIno, FromName: "tree", ToDir: cluster.RootIno, ToName: "outside"}), "")

	chown := volume.SetAttr{Ino: a.Ino, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}}
	wantError(t, commitAt(ctx, v, name, a.Ino, chown), "was moved or removed")
	_, _, err = source()
	wantError(t, err, "was moved or removed")
	if now, _ := v.View().Inode(a.Ino); now.UID != 0 {
		t.Error("the change has followed the directory")
	}
}
