package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/acl"
)

// aclXattrs hold the ACL that readACL translates. XFS shows it under a second name.
var aclXattrs = []string{xattr.POSIXAccess, xattr.POSIXDefault, xattr.NFS4ACL, "trusted.SGI_ACL_FILE", "trusted.SGI_ACL_DEFAULT"}

// fileFlags lists the flags of chattr and fsverity that affect how a file can be used. A volume has none.
var fileFlags = []struct {
	bit      uint64
	name     string
	protects bool // it forbids changes that the file's permissions allow
}{
	{unix.STATX_ATTR_IMMUTABLE, "immutable", true},
	{unix.STATX_ATTR_APPEND, "append-only", true},
	{unix.STATX_ATTR_VERITY, "verity", true},
	{unix.STATX_ATTR_NODUMP, "no-dump", false},
}

// noteFlags reports a file's flags, and removes the write permissions that they have overridden.
func (d *Details) noteFlags(flags uint64) {
	for _, flag := range fileFlags {
		switch {
		case flags&flag.bit == 0:
		case flag.protects:
			d.forbidWriting()
			d.lose(fmt.Sprintf("nobody has write permission, because the %s flag cannot be kept", flag.name))
		default:
			d.lose(fmt.Sprintf("the %s flag cannot be kept", flag.name))
		}
	}
}

func (d *Details) forbidWriting() {
	mode := acl.VisibleMode(&d.Attr)
	if acl.IsPOSIX(d.Attr.ACL) && mode&0o070 == 0o020 {
		mode &^= 0o007 // under an empty mask, the named users would get the rights of others
	}
	acl.Chmod(&d.Attr, mode&^0o222)
}

// xattrs reads the extended attributes of an open file.
type xattrs struct {
	fd       int
	pathOnly bool // the descriptor has O_PATH, which the calls that take one refuse
}

func (x xattrs) path() string { return "/proc/self/fd/" + strconv.Itoa(x.fd) }

func (x xattrs) read(name string, p []byte) (int, error) {
	if x.pathOnly {
		return unix.Getxattr(x.path(), name, p)
	}
	return unix.Fgetxattr(x.fd, name, p)
}

func (x xattrs) get(name string) ([]byte, error) {
	return xattr.Fetch(func(p []byte) (int, error) { return x.read(name, p) })
}

func (x xattrs) names() ([]string, error) {
	return xattr.Names(func(p []byte) (int, error) {
		if x.pathOnly {
			return unix.Listxattr(x.path(), p)
		}
		return unix.Flistxattr(x.fd, p)
	})
}

func (f *localFile) Details(ctx context.Context) (Details, error) {
	return use(ctx, f, func(fd int) (Details, error) {
		d := newDetails(&f.entry)
		x := xattrs{fd, !hasData(f.entry.Type)}
		names, err := x.names()
		switch {
		case err != nil:
		case f.entry.Type == cluster.TypeSymlink:
			d.Target, err = readlink(fd)
		default:
			err = f.readACL(ctx, x, f.tree.shows.NFS4ACLs || slices.Contains(names, xattr.NFS4ACL), &d)
		}
		if err == nil {
			d.noteFlags(f.entry.Flags)
			err = readXattrs(x, names, &d)
		}
		if err == nil {
			err = f.noteTraits(x, names, &d)
		}
		if err != nil {
			return d, err
		}
		if f.entry.Name == "" && f.tree.hidesXattrs {
			d.lose("the mount does not offer extended attributes, so none were copied from this tree")
		}
		// If an ACL was removed after the listing, the listed group bits were its mask.
		now, err := f.tree.stat(fd, "")
		if err != nil {
			return d, err
		}
		err = d.confirm(&f.entry, &now)
		return d, err
	})
}

func readlink(fd int) (string, error) {
	target := make([]byte, cluster.MaxSymlink+1)
	n, err := unix.Readlinkat(fd, "", target)
	return string(target[:max(n, 0)]), err
}

func (f *localFile) readACL(ctx context.Context, x xattrs, tryNFS4 bool, d *Details) error {
	stored, err := xattr.ReadACL(x.read, xattr.Query{Default: d.Attr.Type == cluster.TypeDirectory, NFS4: tryNFS4})
	mayHide := !f.tree.shows.POSIXACLs || stored.Refused && hasData(d.Attr.Type)
	switch {
	case err != nil:
	case stored.Exists():
		d.noteACL(stored.Translate(&d.Attr, f.tree.resolver(ctx)))
	case mayHide && !f.tree.trustModes:
		d.restrict("the mount may hide its ACL: use --trust-modes if no file has one")
	}
	return err
}

// restrict is for a file whose ACL cannot be translated.
func (d *Details) restrict(reason string) {
	acl.RestrictToOwner(&d.Attr)
	d.noteACL(nil, errors.New(reason))
}

func readXattrs(x xattrs, names []string, d *Details) error {
	for _, name := range names {
		switch short, user := strings.CutPrefix(name, "user."); {
		case user && !x.pathOnly:
			value, err := x.get(name)
			if err != nil {
				return err
			}
			d.addXattr(short, value)
		case slices.Contains(aclXattrs, name), isSiteXattr(name), name == xattr.SELinux:
		case strings.HasPrefix(name, "system.") && strings.Contains(name, "acl") && d.Attr.Type != cluster.TypeSymlink:
			d.restrict(fmt.Sprintf("the ACL in %q has an unknown format", name))
		default:
			d.lose(fmt.Sprintf("the extended attribute %q is outside the user namespace", name))
		}
	}
	return nil
}
