package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestDiskUnavailableAtStart restarts a node whose second disk is unmounted,
// unreadable, and finally replaced.
func TestDiskUnavailableAtStart(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := config(t, "n1")
	path := filepath.Join(t.TempDir(), "second")
	n := startSingle(t, c, api.Class{})
	restart := func(change func()) {
		n.stop()
		change()
		n = start(t, c)
		n.Configured(func() (conf.Config, error) { return c, nil })
	}
	reports := func(want string) {
		t.Helper()
		eventually(t, "status reports "+want, func() bool {
			st, err := n.Status(within(t))
			return err == nil && strings.Contains(strings.Join(st.Cluster.Problems, "\n"), want)
		})
	}
	add := func(req api.FolderRequest) (api.Disk, error) {
		req.Folder, req.AllowUnmounted = path, true
		return n.AddDisk(within(t), req)
	}

	restart(func() { c.Node.Disks = append(slices.Clone(c.Node.Disks), path) })
	eventually(t, "the new path is added", func() bool {
		_, err := add(api.FolderRequest{})
		return err == nil
	})
	eventually(t, "a new path becomes a store, and status shows it", func() bool {
		stores := n.member.Status().Stores
		return len(stores) == 2 && stores[1].Path == path
	})

	for _, upgraded := range []bool{false, true} {
		restart(func() {
			ok(os.Rename(path, path+".unmounted"))
			ok(os.Mkdir(path, 0o700))
			if upgraded { // the first release kept no inventory
				ok(os.Remove(filepath.Join(c.Node.Data, "disks.json")))
			}
		})
		reports("hawser disk replace 2 " + path)
		for _, req := range []api.FolderRequest{{}, {Replaces: 1}} {
			if _, err := add(req); err == nil || !strings.Contains(err.Error(), "disk replace 2") {
				t.Errorf("upgraded %v, %+v: got %v, want a refusal that names disk replace", upgraded, req, err)
			}
		}
		ok(os.Remove(path)) // fails if anything was written to the mount point
		ok(os.Rename(path+".unmounted", path))
		if d, err := add(api.FolderRequest{}); err != nil || d.Store != 2 {
			t.Fatalf("after mounting: got %+v, %v; want store 2", d, err)
		}
	}
	if _, err := add(api.FolderRequest{Replaces: 2}); err == nil {
		t.Error("a store was accepted as its own replacement")
	}

	restart(func() { ok(os.WriteFile(filepath.Join(path, "super"), []byte("garbage"), 0o600)) })
	reports("failed to open disk " + path)
	n.serving()
	ok(os.RemoveAll(path))
	for range 2 { // the second request is a retry
		if d, err := add(api.FolderRequest{Replaces: 2}); err != nil || d.Store != 3 {
			t.Fatalf("replacing: got %+v, %v; want store 3", d, err)
		}
	}
	if got := n.disks.Problems(nil); len(got) > 0 {
		t.Errorf("problems after the replacement: %q", got)
	}
}
