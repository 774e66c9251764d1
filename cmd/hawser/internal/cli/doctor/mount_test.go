package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMountOptions(t *testing.T) {
	const base = "vers=4.2,rsize=1048576,wsize=1047532,local_lock=none,"
	const tuned = "rw,nconnect=8,lookupcache=pos"
	for options, want := range map[string][]string{
		// The three mounts of docs/training.md, as the kernel shows them.
		tuned:                               nil,
		"ro,nconnect=8,nocto,acregmin=3600": nil,
		"ro,vers=3,nolock,local_lock=all,nconnect=8,nocto,acregmin=3600": nil,

		"rw":                        {"note nconnect=8", "note lookupcache=positive"},
		"ro,nconnect=8":             {"note nocto,actimeo=3600"},
		tuned + ",soft":             {"error hard"},
		tuned + ",softerr":          {"error hard"},
		tuned + ",softreval":        nil,
		tuned + ",nocto":            {"warning remove nocto"},
		tuned + ",local_lock=flock": {"warning local_lock"},
		tuned + ",sync":             {"warning remove sync"},
		tuned + ",acregmax=0":       {"warning actimeo=0"},
		tuned + ",rsize=32768":      {"warning remove rsize"},
		tuned + ",vers=4.0":         {"note vers=4.2"},
	} {
		t.Run(options, func(t *testing.T) {
			m := parseMounts("2 1 0:50 / /mnt rw shared:1 - nfs4 s:/main " + base + options)["/mnt"]
			expect(t, slices.Concat(reviewSafety(m), reviewSpeed(m)), want...)
		})
	}
}

// The NFS mount points do not exist, so any access to them would fail.
func TestFindMountDoesNotAccessIt(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	t.Chdir(dir)
	if err := errors.Join(err, os.Symlink("a b/x", "relative"), os.Symlink(dir+"/a b", "absolute"), os.Symlink("loop", "loop"), os.Mkdir("a bc", 0o700)); err != nil {
		t.Fatal(err)
	}
	table := parseMounts("1 0 8:1 / / rw - ext4 root rw\n" +
		"2 1 0:2 / " + dir + "/a\\040b rw - autofs auto rw\n" +
		"3 2 0:3 / " + dir + "/a\\040b rw - nfs4 outer rw\n" +
		"4 3 0:4 / " + dir + "/a\\040b/main rw - nfs4 inner rw\n")
	for path, want := range map[string]string{"a b/": "outer", "relative": "outer", "relative/../main": "inner", dir + "/absolute/main/f": "inner", "a bc": "root"} {
		if m, err := table.find(path); err != nil || m.source != want {
			t.Errorf("%s: got %q, %v; want %q", path, m.source, err, want)
		}
	}
	for path, want := range map[string]error{"loop": unix.ELOOP, "missing": unix.ENOENT} {
		if _, err := table.find(path); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", path, err, want)
		}
	}
}

func TestReadAhead(t *testing.T) {
	file := filepath.Join(t.TempDir(), "kb")
	for text, want := range map[string][]string{"128\n": {"note echo 16384 > " + file}, "16384\n": nil} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		expect(t, checkReadAhead(file), want...)
	}
}
