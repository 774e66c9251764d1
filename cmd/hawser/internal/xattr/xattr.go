// Package xattr reads the extended attributes of local files, including those that hold ACLs.
package xattr

import (
	"errors"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
)

// The extended attributes that hold ACLs.
const (
	POSIXAccess  = "system.posix_acl_access"
	POSIXDefault = "system.posix_acl_default"
	NFS4ACL      = "system.nfs4_acl"
)

// SELinux holds a file's label.
const SELinux = "security.selinux"

// Names returns the names that a call of the family listxattr lists.
func Names(list func([]byte) (int, error)) ([]string, error) {
	text, err := Fetch(list)
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == 0 }), err
}

// Fetch calls read for the size of a value, and then for the value. An attribute that is absent or
// unsupported is nil.
func Fetch(read func([]byte) (int, error)) ([]byte, error) {
	size, err := read(nil)
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, unix.ENOTSUP):
		return nil, nil
	case err != nil || size == 0:
		return nil, err
	}
	value := make([]byte, size)
	if size, err = read(value); err != nil {
		return nil, err
	}
	return value[:size], nil
}

// An ACL holds the values of a file's attributes: either the POSIX ones, or the one of NFSv4.
type ACL struct {
	Access, Default, NFS4 []byte
	// Refused means that the file system did not say whether the file has a POSIX ACL. If it does for
	// other files, this file has an ACL of another kind, as on an NFSv3 mount of Hawser.
	Refused bool
}

// A Query selects the attributes to read besides POSIXAccess.
type Query struct{ Default, NFS4 bool }

// ReadACL asks getxattr for a file's ACL by name, because not every file system lists it.
func ReadACL(getxattr func(name string, value []byte) (int, error), q Query) (a ACL, err error) {
	get := func(name string) ([]byte, error) {
		return Fetch(func(value []byte) (int, error) {
			size, err := getxattr(name, value)
			if name == POSIXAccess {
				a.Refused = errors.Is(err, unix.ENOTSUP)
			}
			return size, err
		})
	}
	a.Access, err = get(POSIXAccess)
	if err == nil && q.Default {
		a.Default, err = get(POSIXDefault)
	}
	if err == nil && q.NFS4 && !a.Exists() {
		a.NFS4, err = get(NFS4ACL)
	}
	return a, err
}

// Exists reports whether the file has any of the attributes.
func (a ACL) Exists() bool { return a.Access != nil || a.Default != nil || a.NFS4 != nil }

// Translate gives attr an ACL that exists, and returns what it could not keep, like acl.FromXDR.
// After an error, attr admits only its owner.
func (a ACL) Translate(attr *cluster.Attr, resolve func(name string, group bool) (uint32, bool)) (lost []string, _ error) {
	if a.NFS4 != nil {
		return acl.FromXDR(attr, a.NFS4, resolve)
	}
	access, accessErr := acl.ParsePOSIX(a.Access)
	defaults, defaultErr := acl.ParsePOSIX(a.Default)
	if accessErr != nil || defaultErr != nil {
		acl.RestrictToOwner(attr)
		return nil, errors.New("the ACL is malformed")
	}
	return nil, acl.FromPOSIX(attr, access, defaults)
}
