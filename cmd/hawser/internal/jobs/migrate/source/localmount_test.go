package source

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/internal/acl"
)

// openDirectory opens a new directory with the file "f", which its group may write.
func openDirectory(t *testing.T) *Tree {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/f", nil, 0o600), os.Chmod(dir+"/f", 0o660)); err != nil {
		t.Fatal(err)
	}
	tree, err := Opener{Directories: []string{dir}}.Open(t.Context(), Location{Source: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tree.Root.Close(t.Context()) })
	return tree
}

// TestMountsThatHideACLs gives a tree the answers of several kinds of mounts. The group bits of a file
// may be a mask, so they must reach the copy only if the mount shows ACLs or the modes are trusted.
func TestMountsThatHideACLs(t *testing.T) {
	const refused, absent, unknown = 0, unix.ENODATA, unix.ENOTSUP
	for name, c := range map[string]struct {
		answers mountAnswers
		mode    uint32
	}{
		"ext4":                  {mountAnswers{posixACL: absent, nfs4ACL: unknown}, 0o660},
		"NFSv3 without NFSACL":  {mountAnswers{posixACL: unknown, nfs4ACL: unknown}, refused},
		"NFSv4 without ACLs":    {mountAnswers{posixACL: absent, nfs4ACL: unknown, isNFS4: true}, refused},
		"NFSv4, a file without": {mountAnswers{posixACL: unknown, isNFS4: true}, 0o600},
		"FUSE without xattrs":   {mountAnswers{posixACL: absent, nfs4ACL: unknown, list: unknown, fsType: unix.FUSE_SUPER_MAGIC}, 0o600},
	} {
		for _, trust := range []bool{false, true} {
			root, want := openDirectory(t).Root, c.mode
			if trust {
				want = 0o660
			}
			err := root.(*isolatedFile).File.(*localFile).tree.adoptMount(c.answers, trust)
			if (want == refused) != errors.Is(err, errMountHidesACLs) {
				t.Errorf("%s, with trust %v: %v", name, trust, err)
			}
			if err != nil {
				continue
			}
			e, _ := root.Lookup(t.Context(), "f")
			f, _ := root.Open(t.Context(), &e)
			d, err := f.Details(t.Context())
			f.Close(t.Context())
			if err != nil || d.Attr.Mode != want || (len(d.Lost) > 0) != (want == 0o600) {
				t.Errorf("%s, with trust %v: got the mode %o, the losses %q and %v", name, trust, d.Attr.Mode, d.Lost, err)
			}
		}
	}
}

// TestRealMountWithoutACLs opens a directory of procfs, which has neither ACLs nor extended attributes.
func TestRealMountWithoutACLs(t *testing.T) {
	o, l := Opener{Directories: []string{"/proc/driver"}}, Location{Source: "/proc/driver"}
	if _, err := o.Open(t.Context(), l); !errors.Is(err, errMountHidesACLs) {
		t.Errorf("without consent: %v", err)
	}
	l.TrustModes = true
	tree, err := o.Open(t.Context(), l)
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Root.Close(t.Context())
	d, err := tree.Root.Details(t.Context())
	if err != nil || len(d.Lost) != 1 || !strings.Contains(d.Lost[0], "extended attributes") {
		t.Errorf("the root has the losses %q: %v", d.Lost, err)
	}
}

// TestFileThatRefusesItsACL reads a directory of procfs as if its mount showed the POSIX ACLs of other
// files. The directory may then have an ACL of another kind, so only its owner may have access.
func TestFileThatRefusesItsACL(t *testing.T) {
	tree, err := Opener{Directories: []string{"/proc/driver"}}.Open(t.Context(), Location{Source: "/proc/driver", TrustModes: true})
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Root.Close(t.Context())
	err = tree.Root.(*isolatedFile).File.(*localFile).tree.adoptMount(mountAnswers{nfs4ACL: unix.ENOTSUP}, false)
	d, detailsErr := tree.Root.Details(t.Context())
	if err != nil || detailsErr != nil || d.Attr.Mode != 0o500 || len(d.Lost) != 1 {
		t.Errorf("got the mode %o, the losses %q, %v and %v", d.Attr.Mode, d.Lost, err, detailsErr)
	}
}

func TestNFS4MountIsFoundByItsDevice(t *testing.T) {
	table := mounts.Parse("36 25 0:50 / /old rw shared:1 - nfs filer:/old rw,vers=3\n37 25 0:51 / /new rw - nfs4 filer:/new rw,vers=4.2\n")
	if isNFS4Mount(table, 0, 50) || !isNFS4Mount(table, 0, 51) || isNFS4Mount(table, 0, 5) {
		t.Error("a device has the type of another")
	}
}

// TestNamesCannotLeaveTheTree passes paths for names, as a task of another node could.
func TestNamesCannotLeaveTheTree(t *testing.T) {
	tree := openDirectory(t)
	for _, name := range []Name{"..", ".", "", "./f"} {
		e := tree.Entry
		e.Name = name
		_, lookupErr := tree.Root.Lookup(t.Context(), name)
		_, openErr := tree.Root.Open(t.Context(), &e)
		if !errors.Is(lookupErr, unix.EINVAL) || !errors.Is(openErr, unix.EINVAL) {
			t.Errorf("%q: got %v and %v", name, lookupErr, openErr)
		}
	}
}

// TestSetGIDIsKeptOrReported copies set-group-id programs with POSIX ACLs, which must keep the bit. After a
// translation to an NFSv4 ACL, clients must see the bit with its effect, or the report must say that it is gone.
func TestSetGIDIsKeptOrReported(t *testing.T) {
	for _, c := range []struct {
		group, named uint32
		kept         bool
	}{{5, 5, true}, {4, 5, false}, {4, 4, false}} {
		e := Entry{Type: cluster.TypeRegular, Mode: 0o2750}
		d := newDetails(&e)
		d.noteACL(nil, acl.FromPOSIX(&d.Attr, []acl.POSIXEntry{
			{Tag: acl.POSIXOwner, Bits: 7},
			{Tag: acl.POSIXOwningGroup, Bits: c.group},
			{Tag: acl.POSIXGroup, ID: 9, Bits: c.named},
			{Tag: acl.POSIXMask, Bits: 5},
			{Tag: acl.POSIXOthers},
		}, nil))
		err := d.confirm(&e, &e)
		if d.Attr.Mode != 0o2750 || d.Lost != nil {
			t.Errorf("%+v: before the translation, got the mode %o and the losses %q", c, d.Attr.Mode, d.Lost)
		}
		d.noteACL(nil, acl.ToNFS4(&d.Attr))
		err = errors.Join(err, d.confirm(&e, &e))
		if err != nil || (acl.VisibleMode(&d.Attr) == 0o2750) != c.kept || (d.Attr.Mode&cluster.ModeSetGID != 0) != c.kept || (d.Lost == nil) != c.kept {
			t.Errorf("%+v: got the mode %o, the losses %q and %v", c, d.Attr.Mode, d.Lost, err)
		}
	}
}
