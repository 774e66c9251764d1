package shardset

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/acl"
)

// A shard has no ACLs, and the mode of a file with an ACL can allow more than that ACL. The group bits are the mask of a
// POSIX ACL, and any ACL can deny a named user or group what the other bits allow.

// ShowsPOSIXACLs reports whether the file system of a directory has POSIX ACLs.
func ShowsPOSIXACLs(dir string) bool {
	_, err := unix.Getxattr(dir, xattr.POSIXDefault, nil)
	return err == nil || errors.Is(err, unix.ENODATA)
}

// OverstatedBits returns the permission bits of a file or directory that would give someone more rights without its ACL.
// hasACL is false if the mode says everything. posix is the result of ShowsPOSIXACLs for its file system.
func OverstatedBits(path string, mode fs.FileMode, posix bool) (bits fs.FileMode, hasACL bool, _ error) {
	get := func(name string, value []byte) (int, error) { return unix.Lgetxattr(path, name, value) }
	stored, err := xattr.ReadACL(get, xattr.Query{NFS4: true})
	if err != nil {
		return 0, false, &os.PathError{Op: "read the ACL of", Path: path, Err: err}
	}
	if stored.Exists() {
		bits, hasACL = overstatedBy(mode, stored)
	} else if stored.Refused && posix {
		bits, hasACL = mode&0o077, true
	}
	return bits, hasACL, nil
}

// overstatedBy is OverstatedBits for an ACL that exists. One that cannot be translated leaves only the owner's bits.
func overstatedBy(mode fs.FileMode, stored xattr.ACL) (bits fs.FileMode, hasACL bool) {
	a := cluster.Attr{Type: cluster.TypeRegular, Mode: uint32(mode.Perm())}
	if mode.IsDir() {
		a.Type = cluster.TypeDirectory
	}
	_, err := stored.Translate(&a, distinctIDs())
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
