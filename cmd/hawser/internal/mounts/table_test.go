package mounts

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The NFS mount points do not exist, so any access to them would fail.
func TestFindMountDoesNotAccessIt(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	t.Chdir(dir)
	if err := errors.Join(err, os.Symlink("a b/x", "relative"), os.Symlink(dir+"/a b", "absolute"), os.Symlink("loop", "loop"), os.Mkdir("a bc", 0o700)); err != nil {
		t.Fatal(err)
	}
	table := Parse("1 0 8:1 / / rw - ext4 root rw\n" +
		"2 1 0:2 / " + dir + "/a\\040b rw - autofs auto rw\n" +
		"3 2 0:3 / " + dir + "/a\\040b rw - nfs4 outer rw\n" +
		"4 3 0:4 / " + dir + "/a\\040b/main rw - nfs4 inner rw\n")
	for path, want := range map[string]string{"a b/": "outer", "relative": "outer", "relative/../main": "inner", dir + "/absolute/main/f": "inner", "a bc": "root"} {
		if m, err := table.Find(path); err != nil || m.Source != want {
			t.Errorf("%s: got %q, %v; want %q", path, m.Source, err, want)
		}
	}
	for path, want := range map[string]error{"loop": unix.ELOOP, "missing": unix.ENOENT} {
		if _, err := table.Find(path); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", path, err, want)
		}
	}
}

func TestParse(t *testing.T) {
	table := Parse(`21 1 0:20 / /a\040b rw - tmpfs none rw
22 21 0:44 / /a\040b ro,relatime shared:1 - nfs4 10.0.0.1:/main rw,vers=4.2
23 1 0:45 / /a rw - tmpfs none ro
`)
	if m := table["/a b"]; m.Device != "0:44" || !m.IsNFS() || !m.ReadOnly || m.Options["vers"] != "4.2" {
		t.Errorf("got %+v, want the upper mount", m)
	}
	if m := table["/a"]; m.Type != "tmpfs" || m.ReadOnly || len(table) != 2 {
		t.Errorf("got %+v, and %d mount points", m, len(table))
	}
}

func TestSourceDevice(t *testing.T) {
	dir, number := t.TempDir(), unix.Mkdev(8, 17)
	disk := filepath.Join(dir, "disk")
	if err := unix.Mknod(disk, unix.S_IFBLK, int(number)); err != nil {
		testtier.Missing(t, "the right to create a device file")
	}
	for source, want := range map[string]bool{disk: true, dir: false, disk + "-missing": false, "tmpfs": false} {
		got, ok := Parse("1 0 0:33 / / rw - btrfs " + source + " rw").SourceDevice(dir)
		if ok != want || ok && got != number {
			t.Errorf("%s: got %#x, %v", source, got, ok)
		}
	}
}
