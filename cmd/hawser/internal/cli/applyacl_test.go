package cli

import (
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/acl"
)

// TestApplyClosesSharedDirectory gives the mode 700 to directories whose ACLs give user 7 a right.
func TestApplyClosesSharedDirectory(t *testing.T) {
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	apply := func(text string) string {
		noError(t, os.WriteFile(dir+"/file", []byte(text), 0o600))
		return "apply -f " + dir + "/file"
	}
	const check = " --dry-run --exit-code"
	owner := acl.Entry{Who: acl.Owner, Rights: acl.AllRights}
	posix := acl.POSIX{Access: []acl.POSIXEntry{
		{Tag: acl.POSIXOwner, Bits: 7}, {Tag: acl.POSIXUser, ID: 7, Bits: 5}, {Tag: acl.POSIXOwningGroup}, {Tag: acl.POSIXMask, Bits: 5}, {Tag: acl.POSIXOthers},
	}}
	for _, x := range []struct {
		acl   cluster.ACL
		right acl.Rights
	}{
		{posix.Encode(), acl.Read},
		{acl.New(owner, acl.Entry{Who: acl.User, ID: 7, Rights: acl.Read | acl.Execute}), acl.Read},
		{acl.New(owner, acl.Entry{Who: acl.Group, ID: 7, Rights: acl.Read, Flags: acl.DirectoryInherit}), acl.Read},
		{acl.New(owner, acl.Entry{Who: acl.Everyone, Rights: acl.WriteACL}), acl.WriteACL},
	} {
		v, root, err := backend.Lookup(t.Context(), f.first.Member(), "/main")
		noError(t, err)
		noError(t, v.Commit(t.Context(), &volume.SetAttr{Ino: root.Ino, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: x.acl}}))
		admits := func(after string, want bool) {
			t.Helper()
			if _, a := f.lookUp("/main"); acl.Allows(&a, &cluster.Cred{UID: 7, GID: 7}, x.right) != want {
				t.Errorf("%q after %s: want user 7 admitted: %t", x.acl, after, want)
			}
		}
		f.says(apply(f.says("cluster dump")) + check)
		f.says(apply("directories: [{path: /main, group: 8}]"))
		if withDefault := apply("directories: [{path: /main, default_acl: 'u::rwx,g::-,o::-'}]"); acl.IsPOSIX(x.acl) {
			f.says(withDefault)
		} else {
			f.fails(withDefault, "has an NFSv4 ACL")
		}
		admits("files without a mode", true)

		closes := apply("directories: [{path: /main, mode: 700}]")
		f.fails(closes+check, "~ directory /main")
		f.says(closes)
		f.says(closes + check)
		admits("mode 700", false)
	}
}

func TestLifecycleSetNamesSnapshots(t *testing.T) {
	f := startForest(t, t.TempDir(), "a")
	const notice = "keep what the purge rule"
	f.mkdir("/main/tmp", "/main/j")
	f.says("lifecycle set /main/tmp --purge-after 30d", "!"+notice)
	f.says("snapshot schedule /main --daily 2 --junctions=false")
	f.says("lifecycle set /main/tmp --purge-after 40d --dry-run", notice)
	f.says("lifecycle set /main/tmp --purge-after 40d", notice)
	f.attach("/main/j", "scratch", "a")
	f.says("lifecycle set /main/j --purge-after 30d", "!"+notice)
}
