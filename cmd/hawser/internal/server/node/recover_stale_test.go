package node

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// writeNumbered writes files that each take a blob.
func (n *testNode) writeNumbered(prefix string, seed uint64, files int) {
	n.use(func(c *client.Client) {
		root, err := c.Walk(within(n.t), "main")
		if err != nil {
			n.t.Fatal(err)
		}
		for i := range files {
			put(n.t, c, root, fmt.Sprint(prefix, i), content(seed+uint64(i), 100_000))
		}
	})
}

// The cluster is recovered from a node that missed a new writer, whose blobs return with the other disks.
func TestRecoverFromStaleNode(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 3, nil)
	for i, n := range x.nodes {
		n.writeNumbered(fmt.Sprint("old", i), 1, 1)
	}
	eventually(t, "any node may stop", func() bool {
		c, err := x.nodes[0].SafeToStop(within(t), "n1")
		return err == nil && len(c.Reasons) == 0
	})
	x.nodes[0].stop()
	x.nodes[1].stop()
	x.nodes[1] = start(t, x.confs[1])
	x.nodes[1].writeNumbered("lost", 10, 20)
	x.nodes[1].stop()
	x.nodes[2].stop()

	if err := offline.Recover(within(t), x.confs[0], goOn); err != nil {
		t.Fatal(err)
	}
	n1 := start(t, x.confs[0])
	n1.writeNumbered("alone", 100, 3)
	x.nodes = []*testNode{n1, start(t, emptied(t, x.confs[1], "n2")), start(t, emptied(t, x.confs[2], "n3"))}
	for _, n := range x.nodes[1:] {
		if err := n.Join(within(t), api.JoinRequest{Address: x.confs[0].Listen.Peer}); err != nil {
			t.Fatal(err)
		}
	}
	n1.writeNumbered("joined", 200, 3)
	x.whole(n1)
	x.nodes[2].use(func(c *client.Client) {
		if !bytes.Equal(get(t, c, "main/alone0"), content(100, 100_000)) {
			t.Error("a file written after the recovery has other content")
		}
	})
}

// After a recovery by an earlier release, a returning disk has other content under the ids of live blobs.
func TestRepairReplacesBlobsOfALostHistory(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 1, nil)
	n1 := x.nodes[0]
	n1.writeNumbered("new", 100, 2)
	v, err := n1.member.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	n2, other := start(t, config(t, "n2")), content(9, 50_000)
	view := adapter.RepairView(v.View)
	for _, set := range view.Sets() {
		for _, b := range view.Blobs(set.ID, 0, 10) {
			key := cluster.BlobKey{Group: 1, Blob: b.ID}
			if err := n2.disks.All()[0].Put(within(t), key, segment.Meta{Set: set.ID, Epoch: 9}, checksum.Sums(nil).Append(other), other); err != nil {
				t.Fatal(err)
			}
		}
	}
	if n2.disks.All()[0].Usage().Blobs == 0 {
		t.Fatal("there is no blob to conflict with")
	}
	if err := n2.Join(within(t), api.JoinRequest{Address: x.confs[0].Listen.Peer}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "every blob has two copies", func() bool {
		for _, set := range view.Sets() {
			if set.Used && len(set.Members) < 2 {
				return false
			}
		}
		return true
	})
	n1.clean()
}
