package powerloss

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func watch(t *testing.T, dir string, seed uint64) *Disk {
	t.Helper()
	d, err := Watch(dir, seed)
	if errors.Is(err, errors.ErrUnsupported) {
		testtier.Missing(t, err.Error())
	}
	must(t, err)
	t.Cleanup(d.Close)
	return d
}

func syncPath(t *testing.T, path string) {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	must(t, errors.Join(f.Sync(), f.Close()))
}

// TestCut replaces a file, and omits some of the syncs. Over many power cuts, the file
// must have exactly the states that the remaining syncs allow.
func TestCut(t *testing.T) {
	for _, c := range []struct {
		name              string
		syncFile, syncDir bool
		want              []string
	}{
		{"both", true, true, []string{"new"}},
		{"file", true, false, []string{"old", "new"}},
		{"directory", false, true, []string{"", "new"}},
		{"none", false, false, []string{"old", "", "new"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			seen := map[string]bool{}
			for seed := range uint64(32) {
				dir, after := t.TempDir(), t.TempDir()
				name, temp := filepath.Join(dir, "f"), filepath.Join(dir, "temp")
				must(t, os.WriteFile(name, []byte("old"), 0o600))
				d := watch(t, dir, seed)
				must(t, os.WriteFile(temp, []byte("new"), 0o600))
				if c.syncFile {
					syncPath(t, temp)
				}
				must(t, os.Rename(temp, name))
				if c.syncDir {
					syncPath(t, dir)
				}
				must(t, d.Cut(after))
				data, err := os.ReadFile(filepath.Join(after, "f"))
				must(t, err)
				seen[string(data)] = true
			}
			for _, want := range c.want {
				if !seen[want] || len(seen) != len(c.want) {
					t.Fatalf("the file has the states %v, want %q", seen, c.want)
				}
			}
		})
	}
}

// TestCutBeforeSync lets the power fail before the second of three syncs of a directory.
// Only the name that the first one covers may survive.
func TestCutBeforeSync(t *testing.T) {
	dir, after := t.TempDir(), t.TempDir()
	d := watch(t, dir, 1)
	var trips atomic.Int32
	d.CutBeforeSync(2, func() { trips.Add(1) })
	for _, name := range []string{"a", "b", "c"} {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		syncPath(t, dir)
	}
	must(t, d.Cut(after))
	entries, err := os.ReadDir(after)
	if err != nil || len(entries) != 1 || entries[0].Name() != "a" || trips.Load() != 1 {
		t.Fatalf("after %d power cuts, the directory has %v, %v", trips.Load(), entries, err)
	}
}

// TestSuspend checks that a child of a supervised process can watch a directory, and that
// the parent can sync afterwards.
func TestSuspend(t *testing.T) {
	dir := t.TempDir()
	watch(t, dir, 1)
	must(t, Suspend())
	out, err := exec.Command(os.Args[0], "-test.v", "-test.run=^TestCutBeforeSync$").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Errorf("the child ends with %v:\n%s", err, out)
	}
	must(t, Resume())
	syncPath(t, dir)
}
