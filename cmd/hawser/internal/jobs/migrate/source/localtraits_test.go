package source

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// dirForTraits returns an empty directory. In the full tier, which has root, it is on XFS, which has project IDs.
func dirForTraits(t *testing.T) string {
	dir := t.TempDir()
	if !testtier.Full() {
		return dir
	}
	run := func(program string, args ...string) {
		out, err := exec.Command(program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", program, err, out)
		}
	}
	image := t.TempDir() + "/image"
	run("mkfs.xfs", "-q", "-d", "file,size=300m,name="+image)
	run("mount", "-o", "loop", image, dir)
	t.Cleanup(func() { run("umount", "--lazy", dir) })
	return dir
}

// TestTraitsAreReported gives a directory and a file in it the same trait, and then a file in another directory.
// The report must name the directory and the second file, whose loss no other finding covers.
func TestTraitsAreReported(t *testing.T) {
	setXattr := func(name string) func(int) error {
		return func(fd int) error { return unix.Fsetxattr(fd, name, []byte("system_u:object_r:httpd_t:s0\x00"), 0) }
	}
	for want, set := range map[string]func(fd int) error{
		`label "system_u:object_r:httpd_t:s0" `: setXattr(xattr.SELinux),
		"trusted.lov":                           setXattr("trusted.lov"),
		"no-atime": func(fd int) error {
			flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
			return errors.Join(err, unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags|0x80)))
		},
		"project ID 42": func(fd int) error {
			const setFSXattr = 0x401c5820
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), setFSXattr, uintptr(unsafe.Pointer(&[7]uint32{3: 42}))); errno != 0 {
				return errno
			}
			return nil
		},
	} {
		t.Run(want, func(t *testing.T) {
			dir := dirForTraits(t)
			err := errors.Join(os.Mkdir(dir+"/marked", 0o700), os.Mkdir(dir+"/plain", 0o700))
			for _, name := range []string{"/marked/same", "/plain/odd", "/plain/plain"} {
				err = errors.Join(err, os.WriteFile(dir+name, nil, 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"/marked", "/marked/same", "/plain/odd"} {
				f, err := os.Open(dir + name)
				if err == nil {
					err = errors.Join(set(int(f.Fd())), f.Close())
				}
				if err != nil {
					t.Skipf("the user or the temporary directory cannot have this trait: %v", err)
				}
			}
			for path, reported := range map[string]bool{"marked": true, "marked/same": false, "plain": false, "plain/odd": true, "plain/plain": false} {
				if lost := lossesOf(t, dir, path); strings.Contains(lost, want) != reported || !reported && lost != "" {
					t.Errorf("%s has the losses %q", path, lost)
				}
			}
		})
	}
}

// TestFileWithoutProjectLosesNothing has a file without a project ID in a directory that has one.
func TestFileWithoutProjectLosesNothing(t *testing.T) {
	file, err := os.Create(t.TempDir() + "/f")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	x := xattrs{fd: int(file.Fd())}
	if project, err := projectOf(x.fd); err != nil || project != 0 {
		t.Skipf("the temporary directory has the project ID %d: %v", project, err)
	}
	var d Details
	f := localFile{inherited: traits{project: 42}}
	if err := f.noteTraits(x, nil, &d); err != nil || strings.Contains(strings.Join(d.Lost, ""), "project") {
		t.Errorf("got the losses %q and %v", d.Lost, err)
	}
}

func lossesOf(t *testing.T, dir, path string) string {
	ctx := t.Context()
	tree, err := Opener{Directories: []string{dir}}.Open(ctx, Location{Source: dir})
	if err != nil {
		t.Fatal(err)
	}
	f := tree.Root
	defer f.Close(ctx)
	for name := range strings.SplitSeq(path, "/") {
		e, err := f.Lookup(ctx, Name(name))
		if err == nil {
			f, err = f.Open(ctx, &e)
		}
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close(ctx)
	}
	d, err := f.Details(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(d.Lost, "; ")
}
