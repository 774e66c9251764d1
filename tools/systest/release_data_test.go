package systest

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The levels of the first releases with these features.
const (
	levelOfSnapshots = 5 // also of backups, quotas, seals, erasure codes and NFSv4 ACLs
	levelOfSealTimes = 6 // a sealed file shows a change time that is 1 ns later than the stored one
	levelOfPOSIXACLs = 8
	levelOfWideRules = 9 // lifecycle rules delete more from here on
)

// storedTree fills the current directory with each kind of file, and with $small small files.
const storedTree = `
	head -c 5000000 /dev/urandom >large; head -c 40960 /dev/urandom >medium; cp medium copy; : >empty
	dd if=medium of=large bs=4096 seek=100 conv=notrunc status=none
	truncate -s 1M sparse; cat medium >>sparse
	mkdir -p dir/deep many; echo text >dir/small; chown 7:8 dir/small; chmod 4750 dir/small; touch -d 2001-02-03 dir/small
	ln medium dir/hard; ln -s small dir/soft; mknod dir/null c 1 3; mkfifo dir/fifo; echo name >'dir/deep/naïve name'
	setfattr -n user.color -v red medium; setfattr -n user.size -v 0x00ff dir
	for i in $(seq $small); do echo $i >many/$i; done; rm many/1?; mv many/20 dir/moved
`

// laterChanges changes storedTree, so that a snapshot and a backup differ from the files.
const laterChanges = `
	head -c 8192 /dev/urandom | dd of=large bs=4096 seek=3 conv=notrunc status=none; truncate -s 100 copy
	rm many/2?; mv dir/deep deeper; echo more >>dir/small; chmod 600 medium; setfattr -n user.color -v blue medium
`

// A storedCluster is a cluster of a release, with a record of what a client has seen in it.
type storedCluster struct {
	*testCluster
	from    release
	k       *client
	vault   string            // the directory for backups
	volumes map[string]string // the description of each volume
	// The descriptions of main when its snapshot, its first backup and its second backup were made.
	snapshot string
	backups  [2]string
}

// TestDataOfReleases opens the data of each release but the oldest. The wide tier takes only the newest.
func TestDataOfReleases(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	for _, r := range testtier.Pick([]release{previousRelease}, releases[1:]) {
		t.Run(r.name, func(t *testing.T) { openDataOf(t, r) })
	}
}

// TestDataOfOldestRelease has a shard of its own, because that release needs other libraries, which take minutes to compile.
func TestDataOfOldestRelease(t *testing.T) {
	testtier.FullOnly(t)
	openDataOf(t, releases[0])
}

// openDataOf writes data with the program of a release, kills all nodes, and opens that data with this program.
func openDataOf(t *testing.T, r release) {
	c := startStoredCluster(t, r)
	c.store()
	c.killAll(1, 2, 3)
	for i := 1; i <= 3; i++ {
		c.relink(i, hawser)
	}
	c.must(1, "check", "--offline")

	t.Log("two of three nodes suffice to open the data")
	c.startTogether(1, 2)
	c.wantVolumes(2)
	c.start(3)
	c.awaitOpened()
	c.wantVolumes(3)
	c.wantSnapshotAndBackups("opened")

	c.must(1, "upgrade", "finish")
	c.wantFeatureLevel(3, newestLevel)
	c.changeAndBackUp()
	c.wantVolumes(1)
	c.wantSnapshotAndBackups("finished")
	t.Log(c.must(1, "check", "--data"))
	c.wantNoRebuilds()
}

// TestLoneRestartInOldCluster starts this program on one node of a running cluster that is two releases
// old. The node must say what to do, and the release must be able to take its place again.
func TestLoneRestartInOldCluster(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startStoredCluster(t, release07)
	c.store()
	c.install(3, hawser)
	before := c.filesOf(3)

	const remedy = "stop all nodes"
	if out, _ := c.admin(3, "config", "check"); !strings.Contains(out, remedy) {
		t.Errorf("config check says %q, want %q", out, remedy)
	}
	if err := c.launch(3); err != nil {
		t.Fatal(err)
	}
	c.wait(testtier.Guard, "the node to say what to do", func() error {
		if out, _ := c.admin(3, "status"); !strings.Contains(out, remedy) {
			return fmt.Errorf("its status is %q", out)
		}
		return nil
	})
	c.change(1)
	c.install(3, release07.build(t))
	if after := c.filesOf(3); after != before {
		t.Errorf("the node's files were\n%s\nand are now\n%s", before, after)
	}

	c.start(3)
	c.waitHealthy(testtier.Guard)
	c.wantFeatureLevel(3, release07.level)
	c.wantVolumes(3)
}

func startStoredCluster(t *testing.T, from release) *storedCluster {
	old := from.build(t)
	c := &storedCluster{from: from, vault: t.TempDir(), volumes: map[string]string{}}
	config := nodeConfig
	if from.level >= levelOfSnapshots {
		config += "backup: {directories: [" + c.vault + "]}\n"
	}
	c.testCluster = startClusterOf(t, 3, 1, config, withBinary(t, old))
	c.awaitReleasedVoters(3, 3)
	c.k = c.client(1, "256M")
	return c
}

// in runs a script in a directory of the namespace, on a new mount of a node.
func (c *storedCluster) in(node int, dir, script string) string {
	c.t.Helper()
	return c.k.run(testtier.Guard, fmt.Sprintf("# in %[2]s\n%[1]s; cd /mnt/nfs/%s\n%s\nsync; cd /; umount /mnt/nfs", c.mountCommand(node, "vers=4.2"), dir, script))
}

// describe returns the names, contents and attributes of all files in a directory. The format of find(1)
// that identity has is added for each file.
func (c *storedCluster) describe(node int, dir, identity string) string {
	c.t.Helper()
	script := `find . -mindepth 1 -printf '%p %y %m %U:%G %n %T@ %l ` + identity + `\n' | sort
		find . -type f -printf '%p %s\n' | sort; find . -type f -print0 | sort -z | xargs -0 md5sum
		stat -c %t:%T dir/null; getfattr -d -e hex medium dir`
	if c.from.level >= levelOfSnapshots {
		script += "; nfs4_getfacl large sparse"
	}
	return c.in(node, dir, script)
}

// describeLive is describe with the inode numbers and change times, which a copy of a file does not keep.
func (c *storedCluster) describeLive(node int, volume string) string {
	c.t.Helper()
	hasSeal := volume == "relaxed" && c.from.level >= levelOfSnapshots
	if hasSeal && c.from.level < levelOfSealTimes {
		return c.describe(node, volume, "%i")
	}
	return c.describe(node, volume, "%i %C@")
}

// store fills a strict, a relaxed and an erasure-coded volume.
func (c *storedCluster) store() {
	c.t.Helper()
	c.must(1, "volume", "create", "relaxed", "--consistency", "relaxed")
	volumes := []string{"main", "relaxed"}
	if c.from.level >= levelOfSnapshots {
		c.must(1, "volume", "create", "coded")
		c.must(1, "class", "set", "/coded", "ec=2+1")
		volumes = append(volumes, "coded")
	}
	c.waitHealthy(testtier.Guard)
	small := testtier.Pick(30, 600) // the full tier makes more changes than a Raft log keeps
	for _, volume := range volumes {
		c.in(1, volume, fmt.Sprint("small=", small, storedTree))
	}
	if c.from.level >= levelOfSnapshots {
		c.in(1, "main", "nfs4_setfacl -a A::2002:R large")
		if c.from.level >= levelOfPOSIXACLs {
			c.k.run(testtier.Guard, "mount -t nfs -o vers=3,nolock "+c.lab.HostAddr(1)+":/main /mnt/nfs; setfacl -m u:2003:rw /mnt/nfs/sparse; umount /mnt/nfs")
		}
		c.must(1, "quota", "set", "/main/many", "--size", "7GiB")
		c.must(1, "snapshot", "create", "/main", "stored")
		c.must(1, "backup", "create", "/main", c.vault+"/main")
		c.snapshot = c.describe(1, "main", "")
		c.backups[0] = c.snapshot
		c.in(2, "main", laterChanges)
		c.must(1, "backup", "create", "/main", c.vault+"/main")
		c.backups[1] = c.describe(1, "main", "")
		c.must(1, "dataset", "seal", "/relaxed/many")
	}
	c.in(3, "main", "echo last >last")
	for _, volume := range volumes {
		c.volumes[volume] = c.describeLive(2, volume)
	}
}

// filesOf returns the name and checksum of each file that a node has stored.
func (c *storedCluster) filesOf(node int) string {
	c.t.Helper()
	list := exec.Command("sh", "-c", "find data disk -type f | sort | xargs md5sum")
	list.Dir = c.path(node, "")
	out, err := list.Output()
	if err != nil {
		c.t.Fatal(err)
	}
	return string(out)
}

// awaitOpened waits until the cluster is well at the lowest level at which this program serves.
func (c *storedCluster) awaitOpened() {
	c.t.Helper()
	if c.from.level >= levelOfSnapshots && c.from.level < levelOfWideRules {
		if out := c.must(1, "status"); !strings.Contains(out, "deletions of the cluster are paused") {
			c.t.Errorf("the automatic deletions are not paused:\n%s", out)
		}
		c.must(1, "deletions", "resume")
	}
	c.waitHealthy(testtier.Guard)
	for i := 1; i <= 3; i++ {
		c.wantFeatureLevel(i, int(cluster.OldestLevel))
	}
}

func (c *storedCluster) wantSame(what, got, want string) {
	c.t.Helper()
	if got != want {
		c.t.Fatalf("%s has\n%s\nwant\n%s", what, got, want)
	}
}

func (c *storedCluster) wantVolumes(node int) {
	c.t.Helper()
	c.wait(testtier.Guard, "the node to serve", func() error {
		_, err := c.k.tryQuietly(testtier.Guard, c.mountCommand(node, "vers=4.2,retry=0")+"; umount /mnt/nfs")
		return err
	})
	for volume, want := range c.volumes {
		c.wantSame("volume "+volume, c.describeLive(node, volume), want)
	}
}

// wantSnapshotAndBackups compares the snapshot, and restores each backup into a volume whose name has a prefix.
func (c *storedCluster) wantSnapshotAndBackups(prefix string) {
	c.t.Helper()
	if c.from.level < levelOfSnapshots {
		return
	}
	c.wantSame("the snapshot", c.describe(1, "main/.snapshot/stored", ""), c.snapshot)
	c.must(2, "backup", "verify", c.vault+"/main")
	for i, want := range c.backups {
		volume := fmt.Sprint(prefix, i+1)
		c.must(2, "backup", "restore", c.vault+"/main", "/"+volume, "--backup", fmt.Sprint(i+1))
		c.wantSame("the restored volume "+volume, c.describe(2, volume, ""), want)
	}
	if out := c.must(3, "quota", "list", "/main"); !strings.Contains(out, "/main/many") {
		c.t.Errorf("the quota is missing in\n%s", out)
	}
	c.in(3, "relaxed", "(touch many/new 2>&1 || true) | grep -i read-only")
}

// change changes a file of each volume through a node.
func (c *storedCluster) change(node int) {
	c.t.Helper()
	for volume := range c.volumes {
		c.in(node, volume, "head -c 3000000 /dev/urandom >>large; rm empty")
		c.volumes[volume] = c.describeLive(node, volume)
	}
}

// changeAndBackUp changes each volume, and adds a backup to those of the release.
func (c *storedCluster) changeAndBackUp() {
	c.t.Helper()
	c.change(3)
	if c.from.level >= levelOfSnapshots {
		c.must(1, "backup", "create", "/main", c.vault+"/main")
		c.must(2, "backup", "restore", c.vault+"/main", "/continued")
		c.wantSame("the continued backup", c.describe(2, "continued", ""), c.describe(2, "main", ""))
	}
}
