package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// reload gives a node another configuration.
func (n *testNode) reload(c conf.Config) (conf.Changes, error) {
	n.Configured(func() (conf.Config, error) { return c, nil })
	return n.ReloadConfig(within(n.t))
}

// TestReload checks that new settings reach a running node's components, and that none does if
// the node could not start with the configuration, or a new disk is a device.
func TestReload(t *testing.T) {
	t.Parallel()
	c := config(t, "n1")
	c.Cache.Disk = t.TempDir()
	n := startSingle(t, c, api.Class{})
	n.serving()
	c.Cache.Data, c.Cache.DiskSize, c.Cache.Metadata = 32<<20, 64<<20, 32<<20
	c.NFS.Lease += time.Second
	c.Store.HighWater, c.Scrub.MaxErrors = 99, 1

	renamed, device := c, c
	renamed.Node.Name, device.Node.Disks = "n2", []string{"/dev/null"}
	for want, wrong := range map[string]conf.Config{"cannot be renamed": renamed, "lists the device": device} {
		if _, err := n.reload(wrong); err == nil || !strings.Contains(err.Error(), want) || n.fileSystem().Cache().Limit() != 16<<20 {
			t.Errorf("got %v, want %q and no change", err, want)
		}
	}

	changes, err := n.reload(c)
	if err != nil || len(changes.Applied) != 5 || !slices.Equal(changes.NeedsRestart, []string{"nfs.lease"}) {
		t.Fatalf("got %+v, %v", changes, err)
	}
	if memory, ssd := n.fileSystem().Cache().Usage(); memory.Limit != 32<<20 || ssd.Limit != 64<<20 || n.disks.Marks().Data != 99 {
		t.Errorf("the caches have %d and %d bytes, and the marks are %+v", memory.Limit, ssd.Limit, n.disks.Marks())
	}
	if metadata := n.member.MetadataCache().Size(); metadata != 32<<20 {
		t.Errorf("the metadata cache has %d bytes", metadata)
	}
	d := n.disks.All()[0]
	d.Damaged(cluster.BlobKey{Group: 1, Blob: 1}, cluster.ECORRUPT)
	if d.Failed() == nil {
		t.Error("the disk does not have the new scrub.max_errors")
	}
}

// TestReloadInCluster checks that a lower repair.after makes a stopped node's store count as lost,
// and that another node reports a setting that must not differ.
func TestReloadInCluster(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 3, func(_ int, c *conf.Config) { c.Repair.After = time.Hour })
	n, c, stopped := x.nodes[0], x.confs[0], x.storeOf("n3")
	x.nodes[2].stop()
	x.nodes[2] = nil
	c.Repair.After, c.Store.HighWater = time.Second, 99
	if _, err := n.reload(c); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the store is lost", func() bool {
		stores, _ := n.jobs.Repairs.Stores()
		return slices.ContainsFunc(stores, func(s repair.Store) bool { return s.ID == stopped && s.Lost })
	})
	eventually(t, "n2 reports the difference", func() bool {
		st, err := x.nodes[1].Status(within(t))
		return err == nil && st.Cluster.Details.Has(problem.SettingsDiffer)
	})
}
