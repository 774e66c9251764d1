package volume

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
)

var testACL = cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.New(acl.Entry{Who: acl.User, ID: 7, Rights: acl.Read})}

func TestSealKeepsACL(t *testing.T) {
	e := newSealEnv(t)
	e.must("", SetAttr{Ino: e.file, Attr: testACL})
	e.seal(e.top)
	e.fails(SetAttr{Ino: e.file, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.New()}}, cluster.EROFS)
	if a, _ := e.view.Inode(e.file); a.ACL != testACL.ACL {
		t.Errorf("got ACL %q, want %q", a.ACL, testACL.ACL)
	}
}

func TestCheckFindsBadACL(t *testing.T) {
	e := newSealEnv(t)
	e.must("", SetAttr{Ino: e.file, Attr: testACL})
	n, _ := loadInode(e.view.Reader, e.file)
	for _, n.ACL = range []cluster.ACL{
		testACL.ACL, testACL.ACL[:5], acl.New(acl.Entry{Rights: acl.Read}), acl.New(acl.Entry{Flags: acl.FileInherit}),
	} {
		e.corrupt(raw{string(appendInodeKey(nil, e.file)): appendInode(nil, &n)})
		if got := fmt.Sprint(e.problems()); strings.Contains(got, "ACL") != (n.ACL != testACL.ACL) {
			t.Errorf("ACL %q: got problems %s", n.ACL, got)
		}
	}
}
