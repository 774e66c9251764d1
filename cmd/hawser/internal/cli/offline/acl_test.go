package offline

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/acl"
)

// TestExportACLs exports a volume into a directory with a default ACL of its own. POSIX ACLs must arrive exactly, and
// no file may keep the destination's entries. A file whose NFSv4 ACL is lost must be named, and lose the bits that were denied.
func TestExportACLs(t *testing.T) {
	sharedWith := func(uid uint32) []acl.POSIXEntry {
		return []acl.POSIXEntry{
			{Tag: acl.POSIXOwner, Bits: 7},
			{Tag: acl.POSIXUser, ID: uid, Bits: 7},
			{Tag: acl.POSIXOwningGroup},
			{Tag: acl.POSIXMask, Bits: 5},
			{Tag: acl.POSIXOthers},
		}
	}
	to := t.TempDir()
	if err := unix.Setxattr(to, xattr.POSIXDefault, acl.XattrOfPOSIX(sharedWith(66)), 0); errors.Is(err, unix.ENOTSUP) {
		t.Skip("the temporary directory has no POSIX ACLs")
	}
	team := acl.POSIX{Access: sharedWith(9), Default: sharedWith(10)}
	denial := acl.New(acl.Entry{Deny: true, Who: acl.User, ID: 9, Rights: acl.Read}, acl.Entry{Who: acl.Everyone, Rights: acl.Read})
	cases := []struct {
		name string
		kind cluster.FileType
		set  cluster.SetAttr
		mode os.FileMode
		want acl.POSIX
	}{
		{"team", cluster.TypeDirectory, cluster.SetAttr{Mask: cluster.SetACL, ACL: team.Encode()}, 0o750, team},
		{"plain", cluster.TypeDirectory, cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o770}, 0o770, acl.POSIX{}},
		{"denied", cluster.TypeRegular, cluster.SetAttr{Mask: cluster.SetACL, ACL: denial}, 0o400, acl.POSIX{}},
	}
	v := jobtest.NewVolume(t)
	commit := func(c fsm.Body) {
		if _, err := v.Apply(c, func(uint64) fsm.Envelope { return fsm.Envelope{Time: v.Now()} }); err != nil {
			t.Fatal(err)
		}
	}
	commit(volume.Format{Mode: 0o755, Class: cluster.Class{Copies: 1}})
	for _, c := range cases {
		commit(volume.Create{Dir: cluster.RootIno, Name: c.name, Type: c.kind, Gen: 1, Attr: c.set})
	}
	var reports []string
	x := &exporter{
		ctx: t.Context(), view: v.View(), to: to, sum: new(ExportSummary), ownerOff: true,
		report: func(text string) { reports = append(reports, text) }, progress: func(string) {},
	}
	if err := x.run("/"); err != nil || len(reports) != 1 || !strings.Contains(reports[0], "denied: ") {
		t.Errorf("got the error %v and the reports %q, want one for the denial", err, reports)
	}
	for _, c := range cases {
		path := filepath.Join(to, c.name)
		get := func(name string, value []byte) (int, error) { return unix.Getxattr(path, name, value) }
		stored, readErr := xattr.ReadACL(get, xattr.Query{Default: true})
		access, _ := acl.ParsePOSIX(stored.Access)
		defaults, _ := acl.ParsePOSIX(stored.Default)
		got, parseErr := acl.POSIX{Access: access, Default: defaults}.Canonical()
		info, statErr := os.Stat(path)
		if err := errors.Join(readErr, parseErr, statErr); err != nil {
			t.Fatal(err)
		}
		if !got.Equal(c.want) || info.Mode().Perm() != c.mode {
			t.Errorf("%s has the mode %o and %v, want %o and %v", c.name, info.Mode().Perm(), got, c.mode, c.want)
		}
	}
}
