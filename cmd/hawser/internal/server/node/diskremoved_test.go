package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// openFiles returns the files below dir that this process has open.
func openFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	links, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target+"/", dir+"/") {
			files = append(files, target)
		}
	}
	return files
}

// TestRemovedDiskIsClosed removes the disk with the only copies of some files by force. It must be
// closed at once, must give those files back when it is added again, and must leave its path to a new disk.
func TestRemovedDiskIsClosed(t *testing.T) {
	t.Parallel()
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := config(t, "n1")
	path := c.Node.Disks[0]
	n := startSingle(t, c, api.Class{Copies: 1})
	n.use(func(c *client.Client) { writeFiles(t, c, "main") })
	n.stop() // empties the cache
	n = start(t, c)
	n.Configured(func() (conf.Config, error) { return c, nil })
	n.serving()
	remove := func() {
		t.Helper()
		if len(openFiles(t, path)) == 0 {
			t.Fatal("the disk is not open")
		}
		_, err := n.RemoveDisk(within(t), api.DiskRequest{Store: 1, Force: true})
		ok(err)
		if open, scrubs := openFiles(t, path), n.jobs.Scrubs.Status(); len(open) > 0 || len(scrubs) > 0 {
			t.Errorf("after the removal, the files %q are open, and the scrubs are %+v", open, scrubs)
		}
	}
	add := func(replaces cluster.StoreID) (api.Disk, error) {
		return n.AddDisk(within(t), api.FolderRequest{Folder: path, Replaces: replaces, AllowUnmounted: true})
	}

	remove()
	if _, err := add(1); err == nil || len(openFiles(t, path)) > 0 {
		t.Errorf("the removed store as a replacement: got %v, and %q are open", err, openFiles(t, path))
	}
	if d, err := add(0); err != nil || !d.Removed {
		t.Fatalf("adding the removed store: got %+v, %v", d, err)
	}
	eventually(t, "the store is reachable", func() bool { _, up := n.member.Addr(1); return up })
	n.use(func(c *client.Client) { readFiles(t, c, "main") })
	remove()

	ok(os.Rename(path, path+".pulled"))
	if d, err := add(0); err != nil || d.Store != 2 || d.Removed || len(n.disks.Problems(nil)) > 0 {
		t.Errorf("a new disk in the same path: got %+v, %v, and the problems %q", d, err, n.disks.Problems(nil))
	}
}

// TestHiddenStore makes the path of an open store lead to another file system, as a mount over it
// does. The store must be down and reported until that is undone, and then serve its files.
func TestHiddenStore(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c, store := config(t, "n1"), t.TempDir()
	path := filepath.Join(t.TempDir(), "disk")
	link := func(target string) {
		t.Helper()
		if err := errors.Join(os.Symlink(target, path+".new"), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
	}
	link(store)
	c.Node.Disks = []string{path}
	n := startSingle(t, c, api.Class{Copies: 1})
	n.use(func(c *client.Client) { writeFiles(t, c, "main") })

	link(os.DevNull) // on another file system that has a size, and nothing can be created in it
	eventually(t, "the store is withdrawn", func() bool { _, served := n.disks.Server.Local(1); return !served })
	if reports, problems := n.disks.Reports(), n.disks.Problems(nil); len(reports) > 0 || !strings.Contains(strings.Join(problems, ""), "another file system") {
		t.Errorf("got the reports %+v and the problems %q", reports, problems)
	}
	n.Configured(func() (conf.Config, error) { return c, nil })
	for _, replaces := range []cluster.StoreID{0, 1} {
		_, err := n.AddDisk(within(t), api.FolderRequest{Folder: path, Replaces: replaces})
		if err == nil || !strings.Contains(err.Error(), "hawser disk remove 1") {
			t.Errorf("adding a disk in the path of the hidden store, in place of store %d: got %v", replaces, err)
		}
	}
	link(store)
	eventually(t, "the store is served", func() bool { _, served := n.disks.Server.Local(1); return served && len(n.disks.Reports()) == 1 })
	n.use(func(c *client.Client) { readFiles(t, c, "main") })
}

// TestCheckAfterDiskRemoval removes a disk that empty replica sets still name. A check right
// afterwards must not report the closed disk as a problem.
func TestCheckAfterDiskRemoval(t *testing.T) {
	t.Parallel()
	n := startSingle(t, config(t, "n1"), api.Class{Copies: 1})
	n.serving()
	eventually(t, "a replica set names the disk", func() bool { return len(n.member.Volumes()[0].View().ReplicaSets()) > 0 })
	if _, err := n.RemoveDisk(within(t), api.DiskRequest{Store: 1, Force: true}); err != nil {
		t.Fatal(err)
	}
	n.clean()
}
