package mounts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestMatch checks that a pattern matches only disks that are mounted at or below its last wildcard.
func TestMatch(t *testing.T) {
	dir := resolve(t.TempDir())
	if err := os.Symlink(".", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	table := Parse(strings.ReplaceAll(`1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 8:2 / DIR rw - ext4 /dev/sda2 rw
3 2 8:16 / DIR/a rw - xfs /dev/sdb rw
4 2 8:32 / DIR/b/hawser rw - xfs /dev/sdc rw
5 2 8:1 /var/x DIR/bound rw - ext4 /dev/sda1 rw
6 2 0:40 / DIR/auto rw - autofs systemd-1 rw
7 2 0:41 / DIR/home rw - nfs4 filer:/home rw
8 2 8:48 / DIR/c/other rw - xfs /dev/sdd rw
9 1 8:64 / /hawser-test-1 rw - xfs /dev/sde rw
`, "DIR", dir))
	for pattern, want := range map[string]string{
		"DIR/*/hawser":       "DIR/a/hawser DIR/b/hawser",
		"DIR/link/a*/hawser": "DIR/link/a/hawser",
		"DIR/*":              "DIR/a",
		"DIR/*/*":            "DIR/b/hawser DIR/c/other",
		"DIR/a/*":            "",
		"/hawser-test-*/x/y": "/hawser-test-1/x/y",
	} {
		var paths []string
		for _, m := range table.Match(strings.Replace(pattern, "DIR", dir, 1)) {
			paths = append(paths, strings.Replace(m.Path, dir, "DIR", 1))
		}
		if got := strings.Join(paths, " "); got != want {
			t.Errorf("%s: got %q, want %q", pattern, got, want)
		}
	}
}
