package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	nfs "github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// fullConfig has the default watermarks. Its timeouts suit a machine that is busy with twenty disks.
const fullConfig = `
node: {name: n%[1]d, data: %[2]s/data, disks: [%[2]s/d0, %[2]s/d1, %[2]s/d2, %[2]s/d3, %[2]s/d4]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:2049"], admin: %[2]s/admin.sock}
store: {reserve: 16MiB, free_delay: 1s}
cache: {data: 16MiB, metadata: 32MiB}
pack: {every: 1h}
health: {takeover_after: 8s, down_after: 15s, disk_timeout: 1m}
`

const (
	fullBlob     = 128 << 10
	blobsPerFile = 8
	disksPerNode = 5
)

// TestUpgradeOfFullCluster has release 0.5, whose replica sets are large, fill twenty disks to 87%. One disk is
// removed by force, after the upgrade or before it. The new release must give all data its three copies.
func TestUpgradeOfFullCluster(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	old := release05.build(t)
	t.Run("filled", func(t *testing.T) {
		c, files := startFullCluster(t, old)
		c.upgradeFullCluster()
		c.must(1, "disk", "remove", "3", "--force", "--yes")
		c.wantRepaired(files)
	})
	// The release places its sets at random, and can sometimes repair them all. That leaves nothing to test.
	const tries = 6
	wasStuck := false
	for try := 0; try < tries && !wasStuck && !t.Failed(); try++ {
		t.Run("stuck", func(t *testing.T) {
			c, files := startFullCluster(t, old)
			c.must(1, "disk", "remove", "3", "--force", "--yes")
			wasStuck = c.repairGetsStuck()
			if wasStuck {
				c.upgradeFullCluster()
				c.wantRepaired(files)
			}
		})
	}
	if !wasStuck && !t.Failed() {
		t.Fatalf("the release has repaired each of %d clusters", tries)
	}
}

// startFullCluster starts four nodes with a binary, and fills their disks. It also returns the number of files.
func startFullCluster(t *testing.T, binary string) (*testCluster, int) {
	c := startClusterOf(t, 4, 1, fullConfig, func(dir string) {
		for i := range disksPerNode {
			mountSmallDisk(t, filepath.Join(dir, fmt.Sprint("d", i)))
		}
	}, withBinary(t, binary))
	c.awaitReleasedVoters(3, 3)
	return c, c.fillTo(87)
}

// repairGetsStuck waits until the repair has finished, or until five moves have failed and sets still wait.
func (c *testCluster) repairGetsStuck() (stuck bool) {
	c.wait(5*testtier.Guard, "the release's repair to fail or finish", func() error {
		time.Sleep(2 * time.Second)
		p := c.repaired(c.t)
		stuck = p.failed >= 5 && p.waits > 0
		finished := p.done > 0 && p.moves+p.waits == 0
		if !stuck && !finished {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
	return stuck
}

// upgradeFullCluster stops all nodes, starts them with this release, and finishes the upgrade.
func (c *testCluster) upgradeFullCluster() {
	t := c.t
	t.Logf("the release leaves the fills %.0f and the repair %+v", c.fills(), c.repaired(t))
	for i := 1; i <= len(c.nodes); i++ {
		c.install(i, hawser)
	}
	c.startTogether(1, 2, 3, 4)
	c.wait(testtier.Guard, "the end of the upgrade", func() error {
		_, err := c.admin(1, "upgrade", "finish")
		return err
	})
}

// wantRepaired waits until all data has three copies, and verifies the files.
func (c *testCluster) wantRepaired(files int) {
	t := c.t
	c.wait(3*testtier.Guard, "three copies of everything", func() error {
		time.Sleep(2 * time.Second)
		if p := c.repaired(t); p.moves+p.waits > 0 || p.done == 0 {
			return fmt.Errorf("the fills are %.0f:\n%s", c.fills(), c.must(1, "repair", "status"))
		}
		return c.checkThreeCopies(t)
	})
	t.Logf("the fills are %.0f after the repair %+v", c.fills(), c.repaired(t))
	c.verifyFill(files)
}

// mountSmallDisk mounts a disk of 100 MiB. Its segments are small in proportion, which the configuration does not allow.
func mountSmallDisk(t *testing.T, dir string) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("hawser-test", dir, "tmpfs", 0, "size=116m,mode=755"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	scratch := t.TempDir()
	store, err := segment.Open(scratch, segment.Options{SegmentSize: 4*(fullBlob+segment.Align) + 3*segment.Align})
	if err != nil {
		t.Fatal(err)
	}
	super, err := os.ReadFile(filepath.Join(scratch, "super")) // the release makes all other files
	if err := errors.Join(err, store.Close(), os.WriteFile(filepath.Join(dir, "super"), super, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// fills returns the percentage that is taken of each disk of mountSmallDisk, in the order of the nodes.
func (c *testCluster) fills() (percent []float64) {
	dirs, _ := filepath.Glob(filepath.Join(c.dir, "n?", "d?")) // the pattern is valid
	for _, dir := range dirs {
		var fs syscall.Statfs_t
		if err := syscall.Statfs(dir, &fs); err != nil {
			c.t.Fatal(err)
		}
		percent = append(percent, float64(fs.Blocks-fs.Bfree)*float64(fs.Bsize)/(1<<20))
	}
	return percent
}

func (c *testCluster) meanFill() (mean float64) {
	fills := c.fills()
	for _, percent := range fills {
		mean += percent / float64(len(fills))
	}
	return mean
}

// fileOpener connects to a node, and returns a function that opens or creates a numbered file of the volume main.
func (c *testCluster) fileOpener(node int) func(n int) *nfs.File {
	t := c.t
	k, err := nfs.Dial(t.Context(), c.lab.HostAddr(node)+":2049", nfs.Options{Dial: c.lab.Dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = k.Abort() })
	root, err := k.Walk(t.Context(), "/main")
	if err != nil {
		t.Fatal(err)
	}
	return func(n int) *nfs.File {
		f, err := k.CreateFile(t.Context(), root, fmt.Sprint(n), 0o666)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
}

func fillContent(file int) (data []byte) {
	for i := range blobsPerFile {
		data = append(data, bytes.Repeat(fmt.Appendf(nil, "%7d%d", file, i), fullBlob/8)...)
	}
	return data
}

// fillTo writes files until the disks have a mean fill, and returns their number. A node prefers its own disks, so
// each file goes through the node with the emptiest disk.
func (c *testCluster) fillTo(percent float64) (files int) {
	var openers []func(int) *nfs.File
	for _, n := range c.nodes {
		openers = append(openers, c.fileOpener(n.i))
	}
	for ; c.meanFill() < percent; files++ {
		fills := c.fills()
		node := slices.Index(fills, slices.Min(fills)) / disksPerNode
		f, data := openers[node](files), fillContent(files)
		for off := 0; off < len(data); off += fullBlob {
			c.wait(testtier.Guard, "a set with room", func() error {
				_, err := f.Write(c.t.Context(), uint64(off), data[off:off+fullBlob], proto.FileSync)
				return err
			})
		}
		if err := f.Close(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
	}
	return files
}

// verifyFill reads the files of fillTo.
func (c *testCluster) verifyFill(files int) {
	open := c.fileOpener(2)
	for n := range files {
		data, err := open(n).ReadAll(c.t.Context())
		if err != nil {
			c.t.Fatal(err)
		}
		if !bytes.Equal(data, fillContent(n)) {
			c.t.Fatalf("file %d has changed", n)
		}
	}
}
