package node

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestOnlyDiskIsRetired retires the only disk of a cluster, which also has a volume without data and so without
// a writable replica set. After a restart, the disk must still be out of service, and clients must read from it.
// Repair must then copy its data to a new disk, so that it can be removed.
func TestOnlyDiskIsRetired(t *testing.T) {
	t.Parallel()
	c := config(t, "n1")
	n := startSingle(t, c, api.Class{Copies: 1})
	empty, err := n.CreateVolume(within(t), api.Volume{Name: "empty"})
	if err != nil {
		t.Fatal(err)
	}
	n.use(func(c *client.Client) { writeFiles(t, c, "main") })
	n.disks.All()[0].Retire("a test")
	eventually(t, "the empty volume has no writable set", func() bool {
		v, err := n.member.Volume(cluster.VolumeID(empty.ID))
		return err == nil && !slices.ContainsFunc(v.View().ReplicaSets(), func(s volume.ReplicaSet) bool { return s.State == volume.Writable })
	})
	n.stop()

	n = start(t, c)
	n.use(func(c *client.Client) { readFiles(t, c, "main") })
	c.Node.Disks = append(c.Node.Disks, filepath.Join(t.TempDir(), "new"))
	n.Configured(func() (conf.Config, error) { return c, nil })
	if _, err := n.AddDisk(within(t), api.FolderRequest{Folder: c.Node.Disks[0]}); err == nil {
		t.Error("the retired disk was added again")
	}
	if _, err := n.AddDisk(within(t), api.FolderRequest{Folder: c.Node.Disks[1], AllowUnmounted: true}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the retired disk can be removed", func() bool {
		_, err := n.RemoveDisk(within(t), api.DiskRequest{Store: 1})
		return err == nil
	})
	n.clean()
	n.use(func(c *client.Client) { readFiles(t, c, "main") })
}
