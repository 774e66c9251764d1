package node

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// blobsOf counts what a node's stores have of a group.
func (n *testNode) blobsOf(g cluster.GroupID) (blobs int) {
	n.t.Helper()
	for _, s := range n.disks.All() {
		infos, err := s.List(g, cluster.BlobKey{Group: g}, 100000)
		if err != nil {
			n.t.Fatal(err)
		}
		blobs += len(infos)
	}
	return blobs
}

// TestScrubDuringPurge checks a copy again and again while its volume is purged. The store loses it
// while the volume's replica may still be open, and the scrub must not count that as a missing copy.
func TestScrubDuringPurge(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1, nil).nodes[0]
	store := n.disks.Server.Stores()[0]
	for _, name := range []string{"a", "b", "c"} {
		v, err := n.CreateVolume(within(t), api.Volume{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		id := cluster.VolumeID(v.ID)
		n.use(func(c *client.Client) { writeFiles(t, c, "/"+name) })
		infos, err := n.disks.All()[0].List(id, cluster.BlobKey{Group: id}, 1)
		if err != nil || len(infos) == 0 {
			t.Fatalf("the volume has the blobs %v (error: %v)", infos, err)
		}
		ctx, purged := within(t), make(chan error, 1)
		go func() {
			_, err := n.DeleteVolume(ctx, api.VolumeRequest{Volume: name, Now: true})
			purged <- err
		}()
		check := jobs.ScrubRequest{Op: jobs.ScrubCheck, Store: store, Keys: []cluster.BlobKey{infos[0].Key}}
		for open := true; open || n.blobsOf(id) > 0; {
			reply, err := n.jobs.Scrubs.Ask(ctx, store, check, testtier.Guard)
			if err != nil || ctx.Err() != nil || reply.Result.Missing > 0 {
				t.Fatalf("the check has the result %+v (error: %v)", reply, err)
			}
			_, err = n.member.Volume(id)
			open = err == nil
		}
		if err := <-purged; err != nil {
			t.Fatal(err)
		}
	}
}

// TestDeleteVolume is the life of a deleted volume, as clients see it and on the stores:
// it comes back whole, and when it is purged nothing of it stays anywhere, and all of the
// others does.
func TestDeleteVolume(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	x := startCluster(t, 3, nil)
	n1, n2 := x.nodes[0], x.nodes[1]
	v, err := n2.CreateVolume(within(t), api.Volume{Name: "scratch", Copies: 3})
	if err != nil {
		t.Fatal(err)
	}
	id := cluster.VolumeID(v.ID)
	stale := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, proto.ErrStale) {
			t.Errorf("%s in a deleted volume: %v", what, err)
		}
	}
	n1.use(func(c *client.Client) {
		ctx := within(t)
		writeFiles(t, c, "/main")
		testtier.Retry(t, "n1 opens the volume that n2 has created", func() error {
			_, err := c.Walk(ctx, "/scratch")
			return err
		})
		writeFiles(t, c, "/scratch")
		var open [2]*client.File
		var dirs [2]client.FH
		for i, dir := range []string{"/main", "/scratch"} {
			if dirs[i], err = c.Walk(ctx, dir); err != nil {
				t.Fatal(err)
			}
			if open[i], err = c.CreateFile(ctx, dirs[i], "open", 0o644); err != nil {
				t.Fatal(err)
			}
			if err := open[i].Lock(ctx, "me", client.Range{Type: proto.WriteLt, Length: 9}); err != nil {
				t.Fatal(err)
			}
		}
		session := c.ID()

		deleted, err := n2.DeleteVolume(ctx, api.VolumeRequest{Volume: "scratch"})
		if err != nil || deleted.Until == nil || deleted.State != "deleted" {
			t.Fatalf("deleted: %+v, %v", deleted, err)
		}
		_, err = c.Getattr(ctx, dirs[1])
		stale("GETATTR", err)
		_, err = open[1].Write(ctx, 0, []byte("x"), 2)
		stale("WRITE", err)
		stale("CLOSE", open[1].Close(ctx))
		if _, err := c.Walk(ctx, "/scratch"); !errors.Is(err, proto.ErrNoent) {
			t.Errorf("it is in server:/ still: %v", err)
		}
		if err := open[0].WriteAll(ctx, 0, []byte("goes on")); err != nil {
			t.Errorf("what the client does elsewhere: %v", err)
		}
		if err := errors.Join(open[0].Unlock(ctx, "me", client.Range{Type: proto.WriteLt, Length: 9}), open[0].Close(ctx)); err != nil {
			t.Error(err)
		}
		readFiles(t, c, "/main")
		if c.ID() != session {
			t.Error("the client had to begin anew")
		}
		n1.clean()

		if _, err := n1.UndeleteVolume(ctx, api.VolumeRequest{Volume: "scratch"}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Getattr(ctx, dirs[1]); err != nil {
			t.Errorf("its handles are not what they were: %v", err)
		}
		readFiles(t, c, "/scratch")
		put(t, c, dirs[1], "open", []byte("nobody has it locked")) // an UNCHECKED create
		if got := get(t, c, "/scratch/open"); !bytes.Equal(got, []byte("nobody has it locked")) {
			t.Errorf("read %q", got)
		}
	})

	// It is purged while one node is away.
	if n1.blobsOf(id)+n2.blobsOf(id) == 0 {
		t.Fatal("there is nothing to be removed")
	}
	x.nodes[2].stop()
	x.nodes[2] = nil
	if _, err := n2.DeleteVolume(within(t), api.VolumeRequest{Volume: "scratch", Now: true}); err != nil {
		t.Fatal(err)
	}
	for _, n := range []*testNode{n1, n2} {
		eventually(t, "the volume's blobs are deleted", func() bool { return n.blobsOf(id) == 0 })
	}
	if _, err := n1.UndeleteVolume(within(t), api.VolumeRequest{Volume: "scratch"}); err == nil || !strings.Contains(err.Error(), "is purged") {
		t.Errorf("a purged volume comes back: %v", err)
	}
	// Nothing more is put there; what was under way then is found later.
	late := cluster.BlobKey{Group: id, Blob: cluster.MakeBlobID(1, 1<<20)}
	data := []byte("late")
	sums := checksum.Sums(nil).Append(data)
	if _, err := n1.data.Client.Put(within(t), "", n1.disks.Server.Stores()[0], late, blob.PutOptions{Meta: segment.Meta{Set: 1, Epoch: 1}}, sums, [][]byte{data}); !errors.Is(err, cluster.ESTALE) {
		t.Errorf("a put of a purged volume: %v", err)
	}
	if err := n1.disks.All()[0].Put(within(t), late, segment.Meta{Set: 1, Epoch: 1}, sums, data); err != nil {
		t.Fatal(err)
	}
	x.nodes[2] = start(t, x.confs[2])
	eventually(t, "the blobs on the node that was away are deleted", func() bool { return x.nodes[2].blobsOf(id) == 0 })
	x.nodes[2].use(func(c *client.Client) { readFiles(t, c, "/main") })
	x.whole(n1)
	eventually(t, "the late blob is deleted", func() bool { return n1.blobsOf(id) == 0 })
	list, err := n1.Volumes(within(t))
	if err != nil || len(list) != 1 || list[0].Name != "main" {
		t.Errorf("volumes: %+v, %v", list, err)
	}
	st, err := n1.Status(within(t))
	if err != nil || len(st.Cluster.Volumes) != 1 {
		t.Errorf("status: %+v, %v", st, err)
	}
	eventually(t, "n3 is safe to stop", func() bool { return n1.stopReasons("n3") == "" })
	// The last one, too.
	if _, err := n1.DeleteVolume(within(t), api.VolumeRequest{Volume: "main"}); err != nil {
		t.Fatal(err)
	}
	n2.use(func(c *client.Client) {
		root, err := c.Root(within(t))
		if err != nil {
			t.Fatal(err)
		}
		if all, err := c.ReadAllDir(within(t), root); err != nil || len(all) > 0 {
			t.Errorf("server:/ has %v, %v", all, err)
		}
	})
}
