package erofsimage

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
)

// An image has no ACLs, and the mode of a file with an ACL can allow more than that ACL. The group bits are the mask of a
// POSIX ACL, and any ACL can deny a named user or group what the other bits allow.

// The extended attributes that hold ACLs.
const (
	posixACL = "system.posix_acl_access"
	nfs4ACL  = "system.nfs4_acl"
)

// overstatedBits returns the permission bits of a file or directory that would give someone more rights without its ACL.
// hasACL is false if the mode says everything.
func overstatedBits(path string, mode fs.FileMode) (bits fs.FileMode, hasACL bool, _ error) {
	posix, err := readACL(path, posixACL)
	if err != nil {
		return 0, false, err
	}
	var nfs4 []byte
	if posix == nil {
		nfs4, err = readACL(path, nfs4ACL)
	}
	if err != nil || posix == nil && nfs4 == nil {
		return 0, false, err
	}
	bits, hasACL = overstatedBy(mode, posix, nfs4)
	return bits, hasACL, nil
}

// overstatedBy is overstatedBits for the value of one of the two attributes. An ACL that cannot be translated leaves only the owner's bits.
func overstatedBy(mode fs.FileMode, posix, nfs4 []byte) (bits fs.FileMode, hasACL bool) {
	a := cluster.Attr{Type: cluster.TypeRegular, Mode: uint32(mode.Perm())}
	if mode.IsDir() {
		a.Type = cluster.TypeDirectory
	}
	entries, err := acl.ParsePOSIX(posix)
	switch {
	case err != nil:
		acl.RestrictToOwner(&a)
	case posix != nil:
		err = acl.FromPOSIX(&a, entries, nil)
	default:
		_, err = acl.FromXDR(&a, nfs4, distinctIDs())
	}
	bits = mode.Perm() &^ fs.FileMode(acl.SafeMode(&a))
	return bits, bits != 0 || a.ACL != "" || err != nil
}

// distinctIDs returns a function that numbers the principals of one ACL. The safe mode does not depend on who they are.
func distinctIDs() func(name string, group bool) (uint32, bool) {
	ids := map[string]uint32{}
	return func(name string, _ bool) (uint32, bool) {
		if ids[name] == 0 {
			ids[name] = uint32(len(ids) + 1)
		}
		return ids[name], true
	}
}

// readACL returns the value of an extended attribute, or nil if the file or its file system has none.
func readACL(path, name string) ([]byte, error) {
	for size := 1 << 10; ; size *= 8 { // Linux refuses a value over 64 KiB with E2BIG
		value := make([]byte, size)
		n, err := unix.Lgetxattr(path, name, value)
		switch {
		case errors.Is(err, unix.ERANGE) && size < 64<<10:
		case errors.Is(err, unix.ENODATA), errors.Is(err, unix.ENOTSUP), err == nil && n == 0:
			return nil, nil
		case err != nil:
			return nil, &os.PathError{Op: "read the ACL of", Path: path, Err: err}
		default:
			return value[:n], nil
		}
	}
}
