package source

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
)

// traits are what a volume cannot keep, and files usually inherit from their directory. A finding for every file would
// hide the other losses, so an entry is reported only where it differs from its directory. The root is compared with zero.
type traits struct {
	label   string // of SELinux
	project uint32
	flags   uint32 // of chattr
	site    bool   // the entry or a directory above it has an attribute for which isSiteXattr holds
}

// isSiteXattr reports whether an extended attribute describes where Lustre stores a file, or how an NFSv4 ACL is inherited and audited.
func isSiteXattr(name string) bool {
	switch name {
	case "system.nfs4_dacl", "system.nfs4_sacl", "lustre.lov",
		"trusted.lov", "trusted.lmv", "trusted.dmv", "trusted.lma", "trusted.link", "trusted.som", "trusted.hsm", "trusted.version":
		return true
	}
	return false
}

// inheritedFlags are the flags of linux/fs.h that programs can notice, and that are not among fileFlags.
var inheritedFlags = []struct {
	bit  uint32
	name string
}{{0x8, "synchronous"}, {0x80, "no-atime"}, {0x800, "encrypted"}, {0x10000, "synchronous-directory"}, {0x40000000, "case-folding"}}

// projectOf returns the field fsx_projid of the ioctl FS_IOC_FSGETXATTR.
func projectOf(fd int) (uint32, error) {
	const read = unix.FS_IOC_GETFLAGS & 0xe0000000 // the direction's bits depend on the architecture
	var fsxattr [7]uint32
	const request = read | unsafe.Sizeof(fsxattr)<<16 | 'X'<<8 | 31
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(&fsxattr))); errno != 0 {
		return 0, errno
	}
	return fsxattr[3], nil
}

// readTraits returns the traits of a file with the extended attributes names. Those that it cannot have are the directory's.
func (f *localFile) readTraits(x xattrs, names []string) (traits, error) {
	t := f.inherited
	t.site = t.site || slices.ContainsFunc(names, isSiteXattr)
	if slices.Contains(names, xattr.SELinux) {
		label, err := x.get(xattr.SELinux)
		if err != nil {
			return t, err
		}
		t.label = strings.TrimRight(string(label), "\x00")
	}
	if x.pathOnly {
		return t, nil
	}
	// File systems refuse these calls with many different errors.
	flags, flagsErr := unix.IoctlGetUint32(x.fd, unix.FS_IOC_GETFLAGS)
	project, projectErr := projectOf(x.fd)
	if flagsErr == nil {
		t.flags = flags
	}
	if projectErr == nil {
		t.project = project
	}
	if errors.Is(flagsErr, unix.EINTR) || errors.Is(projectErr, unix.EINTR) {
		return t, unix.EINTR
	}
	return t, nil
}

// loadTraits records the traits of a directory for its entries. After an error, they are compared with the directory above.
func (f *localFile) loadTraits(fd int) {
	x := xattrs{fd: fd}
	names, _ := x.names()
	f.own, _ = f.readTraits(x, names)
}

// noteTraits reports the traits that the file does not share with its directory.
func (f *localFile) noteTraits(x xattrs, names []string, d *Details) error {
	t, err := f.readTraits(x, names)
	if t.label != f.inherited.label {
		d.lose(fmt.Sprintf("the SELinux label %.255q cannot be kept", t.label))
	}
	if t.project != 0 && t.project != f.inherited.project {
		d.lose(fmt.Sprintf("the project ID %d cannot be kept", t.project))
	}
	for _, flag := range inheritedFlags {
		if t.flags&^f.inherited.flags&flag.bit != 0 {
			d.lose(fmt.Sprintf("the %s flag cannot be kept", flag.name))
		}
	}
	if t.site && !f.inherited.site {
		example := names[slices.IndexFunc(names, isSiteXattr)]
		d.lose(fmt.Sprintf("the attributes of the source's own file system, such as %q, are kept neither here nor below", example))
	}
	return err
}
