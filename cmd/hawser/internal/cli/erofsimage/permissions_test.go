package erofsimage

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"slices"
	"testing"

	"github.com/erofs/go-erofs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/acl"
)

// posixValue encodes a POSIX ACL with one named user. The owner may do everything.
func posixValue(user, group, mask, others uint16) []byte {
	le := binary.LittleEndian
	value := le.AppendUint32(nil, 2)
	add := func(tag acl.POSIXTag, bits uint16) {
		value = le.AppendUint16(value, uint16(tag))
		value = le.AppendUint16(value, bits)
		value = le.AppendUint32(value, uint32(os.Getuid()))
	}
	add(acl.POSIXOwner, 7)
	add(acl.POSIXUser, user)
	add(acl.POSIXOwningGroup, group)
	add(acl.POSIXMask, mask)
	add(acl.POSIXOthers, others)
	return value
}

// TestImageNeverWidensAccess packs files and a directory with POSIX ACLs. Their modes in the image must give nobody
// a right that the ACL has withheld, and the result must count and name them.
func TestImageNeverWidensAccess(t *testing.T) {
	o := Options{Source: t.TempDir(), Dest: t.TempDir(), ImageSize: 1 << 20, Jobs: 1}
	cases := []struct {
		name string
		acl  []byte
		want fs.FileMode
	}{
		{"dir/for one user", posixValue(4, 0, 4, 0), 0o700},
		{"dir/for all but one user", posixValue(0, 4, 4, 4), 0o700},
		{"dir/written by one user", posixValue(6, 4, 6, 4), 0o744},
		{"dir", posixValue(7, 5, 7, 0), 0o750},
	}
	writeFile(t, o.Source+"/plain", "data")
	for _, c := range cases[:3] {
		writeFile(t, o.Source+"/"+c.name, "data")
	}
	for _, c := range cases {
		err := unix.Setxattr(o.Source+"/"+c.name, xattr.POSIXAccess, c.acl, 0)
		if errors.Is(err, unix.ENOTSUP) {
			t.Skip("the temporary directory has no POSIX ACLs")
		}
		must(t, err)
	}
	named := map[string]fs.FileMode{}
	o.LostACL = func(path string, mode fs.FileMode) { named[path] = mode }
	r := pack(t, o)
	f, err := os.Open(o.Dest + "/" + r.Images[0].Name)
	must(t, err)
	defer f.Close()
	image, err := erofs.Open(f)
	must(t, err)
	for _, c := range cases {
		info, err := fs.Stat(image, c.name)
		must(t, err)
		if got := info.Mode().Perm(); got != c.want || named[c.name] != got {
			t.Errorf("%s has mode %o in the image and %o in the report, want %o", c.name, got, named[c.name], c.want)
		}
	}
	counted := func(c shardset.Count) bool { return c.Reason == noteACL && c.Count == int64(len(cases)) }
	if !slices.ContainsFunc(r.Notes, counted) {
		t.Errorf("the notes are %+v, want %d files with an ACL", r.Notes, len(cases))
	}
}

func TestDroppedXattrsAreCounted(t *testing.T) {
	o := Options{Source: t.TempDir(), Dest: t.TempDir(), ImageSize: 1 << 20, Jobs: 1}
	writeFile(t, o.Source+"/plain", "data")
	writeFile(t, o.Source+"/tagged", "data")
	err := unix.Setxattr(o.Source+"/tagged", "user.origin", []byte("camera"), 0)
	if errors.Is(err, unix.ENOTSUP) {
		t.Skip("the temporary directory has no extended attributes")
	}
	must(t, err)
	if r := pack(t, o); !slices.Contains(r.Notes, shardset.Count{Reason: noteXattrs, Count: 1, Example: "tagged"}) {
		t.Errorf("the notes are %+v, want one file with extended attributes", r.Notes)
	}
}
