package node

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// A lossTest is a node whose volume has one copy of the files /main/f0 and /main/f1, on disk 1.
type lossTest struct{ *testNode }

func startLossTest(t *testing.T) lossTest {
	testtier.FullOnly(t)
	t.Parallel()
	c := config(t, "n1")
	c.EC.Every = 100 * time.Millisecond
	n := startSingle(t, c, api.Class{Copies: 1})
	n.writeNumbered("f", 0, 2)
	return lossTest{n}
}

func (n lossTest) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// restart empties the cache, and adds a second disk. It calls stopped in between.
func (n *lossTest) restart(stopped func()) {
	c := n.conf
	n.stop()
	stopped()
	n.testNode = start(n.t, c)
	c.Node.Disks = []string{c.Node.Disks[0], n.t.TempDir()}
	n.Configured(func() (conf.Config, error) { return c, nil })
	n.serving()
	n.addDisk(c.Node.Disks[1])
}

func (n lossTest) addDisk(dir string) {
	_, err := n.AddDisk(within(n.t), api.FolderRequest{Folder: dir, AllowUnmounted: true})
	n.must(err)
}

// awaitLostFiles waits until the list of lost files is as given.
func (n *testNode) awaitLostFiles(want ...string) {
	n.t.Helper()
	eventually(n.t, "the lost files are "+strings.Join(want, ", "), func() bool {
		var got []string
		_, err := n.Check(within(n.t), api.CheckRequest{Lost: true}, func(e api.CheckEvent) {
			if e.Problem != "" {
				got = append(got, strings.TrimPrefix(e.Problem, "lost: "))
			}
		})
		slices.Sort(got)
		return err == nil && slices.Equal(got, want)
	})
}

// expectEIO reads a file whose data is lost.
func (n *testNode) expectEIO(path string) {
	n.t.Helper()
	n.use(func(c *client.Client) {
		must := lossTest{n}.must
		fh, err := c.Walk(within(n.t), path)
		must(err)
		f, _, err := c.OpenFH(within(n.t), fh, 1)
		must(err)
		if _, err := f.ReadAll(within(n.t)); err == nil || !strings.Contains(err.Error(), "NFS4ERR_IO") {
			n.t.Errorf("reading %s: got %v, want an I/O error", path, err)
		}
		must(f.Close(within(n.t)))
	})
}

// deleteFile truncates the file first, because a restarted node keeps deleted files for its former clients.
func (n lossTest) deleteFile(name string) {
	n.use(func(c *client.Client) {
		fh, err := c.Walk(within(n.t), "main/"+name)
		n.must(err)
		n.must(c.Setattr(within(n.t), fh, client.Stateid{}, &client.SetAttr{Size: new(uint64)}))
		root, err := c.Walk(within(n.t), "main")
		n.must(err)
		_, err = c.Remove(within(n.t), root, name)
		n.must(err)
	})
}

func (n lossTest) expectSecondFile() {
	n.use(func(c *client.Client) {
		if !bytes.Equal(get(n.t, c, "main/f1"), content(1, 100_000)) {
			n.t.Error("f1 has other content")
		}
	})
}

// TestLostDiskReturns removes the only disk of two files. All their names must be listed,
// and reads must give EIO. When the disk is opened again, their data must move to the other disk.
func TestLostDiskReturns(t *testing.T) {
	n := startLossTest(t)
	_, err := n.CreateSnapshot(within(t), api.SnapshotRequest{Volume: "main", Name: "s"})
	n.must(err)
	v := n.member.Volumes()[0]
	first, _ := v.View().Lookup(cluster.RootIno, "f0")
	second, _ := v.View().Lookup(cluster.RootIno, "f1")
	n.must(v.Commit(within(t), volume.RemoveTree{Dir: cluster.RootIno, Name: "f0", Ino: first.Ino, Path: "/f0", Due: v.Group.Now() + cluster.Time(time.Hour)}))
	n.must(v.Commit(within(t), volume.Link{Ino: second.Ino, Dir: cluster.RootIno, Name: "link"}))
	n.restart(func() {})
	_, err = n.RemoveDisk(within(t), api.DiskRequest{Store: 1, Force: true})
	n.must(err)
	n.awaitProblem("195 KiB of data has no intact copy")
	n.awaitLostFiles("/main/.snapshot/s/f0", "/main/.snapshot/s/f1", "/main/f0 (in the trash)", "/main/f1", "/main/link")
	n.expectEIO("main/f1")
	if sum, _ := n.scrubNow(api.ScrubRequest{}); slices.Contains(sum.Skipped, 1) {
		t.Error("a scrub of the cluster is incomplete because of the removed disk")
	}
	eventually(t, "a scrub reports the loss", func() bool {
		sum, _ := n.scrubNow(api.ScrubRequest{FilePath: new(api.NewFilePath("/main/f1"))})
		return sum.Failed == 1
	})

	n.addDisk(n.conf.Node.Disks[0])
	n.awaitLostFiles()
	_, err = n.RemoveDisk(within(t), api.DiskRequest{Store: 1})
	n.must(err)
	n.expectSecondFile()
	n.clean()
}

// TestDrainPastBadBlock drains a disk whose only copy of a file has a bad block. The other file must
// move. The rest of the damaged file must stay readable, and keep the disk, until the file is deleted.
func TestDrainPastBadBlock(t *testing.T) {
	n := startLossTest(t)
	data, dir := content(0, 100_000), n.conf.Node.Disks[0]
	n.restart(func() {
		names, err := filepath.Glob(filepath.Join(dir, "seg-*"))
		n.must(err)
		for _, name := range names {
			segment, err := os.ReadFile(name)
			n.must(err)
			if at := bytes.Index(segment, data); at >= 0 {
				segment[at+len(data)-1] ^= 1
				n.must(os.WriteFile(name, segment, 0o600))
			}
		}
	})
	n.must(n.DrainDisk(within(t), api.DiskRequest{Store: 1}))
	n.awaitLostFiles("/main/f0")
	eventually(t, "only the damaged file needs the disk", func() bool {
		c, err := n.DiskNeeded(within(t), api.DiskRequest{Store: 1})
		return err == nil && len(c.Reasons) == 1 && strings.Contains(c.Reasons[0], "hawser check --lost")
	})
	n.expectEIO("main/f0")
	v, id, head := n.member.Volumes()[0], blobIDs(n.testNode, "/main/f0")[0], make([]byte, 1000)
	n.must(n.jobs.Packers.Mover(v).Read(within(t), id, 0, head))
	if !bytes.Equal(head, data[:len(head)]) {
		t.Error("the intact block has other content")
	}
	if _, collectable := adapter.CollectView(v.View).Home(id); collectable {
		t.Error("the collector may delete the damaged copy")
	}

	n.deleteFile("f0")
	n.awaitProblem("")
	_, err := n.RemoveDisk(within(t), api.DiskRequest{Store: 1})
	n.must(err)
	n.expectSecondFile()
}

// TestLossStallsNoJob takes the only copy of a file from its disk. A scrub must record the loss, and
// a census and a conversion must finish without the file.
func TestLossStallsNoJob(t *testing.T) {
	n := startLossTest(t)
	n.lose("/main/f0")
	n.scrubNow(api.ScrubRequest{FilePath: new(api.NewFilePath("/main/f0"))})
	n.restart(func() {})
	n.awaitLostFiles("/main/f0")
	eventually(t, "the disk is complete", func() bool {
		r := n.disks.Reports()[0]
		return !r.Incomplete && !r.Unverified
	})
	_, err := n.SetClass(within(t), api.Class{Path: "/main", Copies: 2, Convert: true})
	n.must(err)
	n.converted(t, "/main")
	n.deleteFile("f0")
	n.awaitProblem("")
}

// TestCodedLoss deletes two of the three shards of a file, and drains the disk of the first. The
// drain must finish, the file must be listed and give EIO, and every node must be free to stop.
func TestCodedLoss(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCoded(t, 4, "2+1", 2, nil)
	n := lossTest{x.nodes[1]}
	v := n.member.Volumes()[0]
	n.must(v.Sync(within(t)))
	at, err := adapter.Location(v.View(), blobIDs(n.testNode, "/main/f0")[0])
	n.must(err)
	for _, node := range x.nodes {
		if i := slices.Index(at.Members[:2], node.storeOf()); i >= 0 {
			n.must(node.disks.All()[0].Delete(within(t), []cluster.BlobKey{{Group: v.Info.ID, Blob: at.Blob, Shard: uint8(i + 1)}}))
		}
	}
	n.must(n.DrainDisk(within(t), api.DiskRequest{Store: at.Members[0]}))
	eventually(t, "the drain has finished", func() bool { return !x.on(n.testNode, at.Members[0]) })
	n.awaitLostFiles("/main/f0")
	n.expectEIO("main/f0")
	for _, c := range x.confs {
		eventually(t, c.Node.Name+" can stop", func() bool { return n.stopReasons(c.Node.Name) == "" })
	}
}
