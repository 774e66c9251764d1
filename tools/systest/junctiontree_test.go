package systest

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestTreeCommands snapshots, seals, backs up and restores a tree that spans two pools, and reads each result with a kernel client.
func TestTreeCommands(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	dir := t.TempDir()
	c := startInPools(t, 1, nodeConfig+"backup: {directories: ["+dir+"]}\n", "a", "b")
	c.must(1, "volume", "create", "far", "--pool", "b")
	k := c.client(1, "256M")
	mount := func(node int) string {
		return "mount -t nfs4 -o actimeo=0 " + c.lab.HostAddr(node) + ":/ /mnt/nfs; cd /mnt/nfs\n"
	}
	const unmount = "\ncd /; umount -R /mnt/nfs"
	k.run(testtier.Guard, mount(1)+"mkdir -p main/sets/far; echo outer >main/sets/name"+unmount)
	c.must(1, "junction", "add", "/main/sets/far", "far")
	k.run(testtier.Guard, mount(1)+"echo old >main/sets/far/name"+unmount)
	c.must(2, "snapshot", "create", "/main", "s")
	k.run(testtier.Guard, mount(1)+"echo inner >main/sets/far/name"+unmount)
	c.must(2, "backup", "create", "/main", dir+"/main")
	c.must(2, "dataset", "seal", "/main/sets")
	c.must(1, "backup", "restore", dir+"/main", "/copy")
	k.run(testtier.Guard, refused+mount(2)+`
		test "$(cat main/sets/far/.snapshot/s/name copy/sets/name copy/sets/far/name | xargs)" = "old outer inner"
		refused Read-only touch main/sets/far/new; touch copy/sets/far/new`+unmount)
}
