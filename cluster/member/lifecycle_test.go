package member

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// state returns what a node's records say of a volume.
func (n *testNode) state(id cluster.VolumeID) registry.VolumeState {
	r, err := n.Registry()
	if err != nil {
		return 99
	}
	v, _ := r.Volume(id)
	return v.State
}

// hasGroup reports whether a node has anything of a group.
func (n *testNode) hasGroup(id cluster.GroupID) bool {
	_, err := os.Stat(n.groupDir(id))
	_, open := n.Volume(id)
	return !errors.Is(err, os.ErrNotExist) || open == nil
}

// TestDeletedVolume: a deleted volume keeps its group and what is in it until it comes
// back, but for what clients held there.
func TestDeletedVolume(t *testing.T) { simulate(t, testDeletedVolume) }

func testDeletedVolume(t *testing.T) {
	n := startNode(t, "n1", t.TempDir(), loopback.Any())
	ctx := within(t, 60*time.Second)
	if err := n.Init(ctx, "test", cluster.Class{Copies: 1}); err != nil {
		t.Fatal(err)
	}
	told := make(chan cluster.VolumeID, 100)
	defer n.OnVolumeRecord(func(id cluster.VolumeID) { told <- id })()
	if id := <-told; id != 1 {
		t.Fatalf("told of volume %d first", id)
	}
	v, err := n.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	mk := func(name string) cluster.Ino {
		t.Helper()
		body, err := propose(ctx, v.Group, &volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 1})
		if err != nil {
			t.Fatal(err)
		}
		res, err := volume.DecodeCreateResult(body)
		if err != nil {
			t.Fatal(err)
		}
		return res.Attr.Ino
	}
	ino := mk("kept")
	if _, err := propose(ctx, v.Group, &volume.Lock{Ino: ino, Client: 77, Owner: volume.LockOwner{1}, End: 9, Exclusive: true}); err != nil {
		t.Fatal(err)
	}

	deleted, err := n.DeleteVolume(ctx, 1, time.Hour)
	if err != nil || deleted.State != registry.VolumeDeleted {
		t.Fatalf("deleted: %+v, %v", deleted, err)
	}
	if id := <-told; id != 1 || v.Name() != "main (deleted, 1)" {
		t.Errorf("told of volume %d, which is called %s", id, v.Name())
	}
	if err := n.Init(ctx, "test", cluster.Class{Copies: 1}); err == nil {
		t.Error("a cluster without main can be made once more")
	}
	if _, err := n.CreateVolume(ctx, "main", cluster.Class{Copies: 1}); err != nil {
		t.Fatal(err)
	}
	if _, err := n.UndeleteVolume(ctx, 1, ""); !errors.Is(err, cluster.EEXIST) {
		t.Errorf("back under the name of another one: %v", err)
	} else {
		fails(t, "a taken name", err, "hawser volume undelete 1 --as NAME")
	}
	if _, err := n.UndeleteVolume(ctx, 1, "old"); err != nil {
		t.Fatal(err)
	}
	if _, ok := v.View().Lookup(cluster.RootIno, "kept"); !ok || v.Name() != "old" {
		t.Errorf("volume %s came back without its file", v.Name())
	}
	if _, held := v.View().AnyClient(); held {
		t.Error("a lock of before the deletion is there, which nobody will release")
	}
	if _, err := n.PurgeVolume(ctx, 1); !errors.Is(err, cluster.EPERM) {
		t.Errorf("purging a live volume: %v", err)
	}
}

// TestUndeleteAwaitsFrontEnds checks that UndeleteVolume returns only when another node's front-end has
// mounted the volume, which here takes longer than that node needs to report that it has applied the change.
// It runs in real time, because the slow callback holds a mutex.
func TestUndeleteAwaitsFrontEnds(t *testing.T) {
	testtier.Slow(t)
	nodes := startCluster(t, 2, cluster.Class{Copies: 1})
	ctx := within(t, testtier.Guard)
	_, err := nodes[0].DeleteVolume(ctx, 1, time.Hour)
	succeed(t, err)
	var mounted atomic.Bool
	defer nodes[1].OnVolumeRecord(func(id cluster.VolumeID) {
		if nodes[1].state(id) == registry.VolumeLive {
			time.Sleep(1500 * time.Millisecond)
			mounted.Store(true)
		}
	})()
	_, err = nodes[0].UndeleteVolume(ctx, 1, "")
	succeed(t, err)
	if !mounted.Load() {
		t.Error("the other node has not mounted the volume yet")
	}
}

// A mountLosingNetwork breaks the connection that carries the next Mount request, while lose is set.
type mountLosingNetwork struct {
	peer.Network
	lose      atomic.Bool
	delivered atomic.Bool // a Mount request was sent intact
}

func (n *mountLosingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return mountLosingConn{conn, n}, nil
}

type mountLosingConn struct {
	net.Conn
	network *mountLosingNetwork
}

func (c mountLosingConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(`"mount":true`)) {
		if c.network.lose.Swap(false) {
			return 0, syscall.ECONNRESET
		}
		c.network.delivered.Store(true)
	}
	return c.Conn.Write(p)
}

// TestUndeleteRepeatsLostMountRequest breaks the connection over which UndeleteVolume asks another node to
// mount the volume. That node is still up, so UndeleteVolume must ask it again before it returns.
func TestUndeleteRepeatsLostMountRequest(t *testing.T) {
	simulate(t, func(t *testing.T) {
		network := &mountLosingNetwork{Network: testNetwork}
		testNetwork = network
		nodes := startCluster(t, 2, oneCopy)
		ctx := within(t, time.Minute)
		_, err := nodes[0].DeleteVolume(ctx, 1, time.Hour)
		succeed(t, err)
		network.delivered.Store(false)
		network.lose.Store(true)
		_, err = nodes[0].UndeleteVolume(ctx, 1, "")
		succeed(t, err)
		if network.lose.Load() {
			t.Fatal("no request was lost")
		}
		if !network.delivered.Load() {
			t.Error("the other node was not asked again")
		}
	})
}

// TestPurgedWhileAway: the group of a purged volume ends on every node, also on one that
// was away then, and which can't bring it back to life.
func TestPurgedWhileAway(t *testing.T) { simulate(t, testPurgedWhileAway) }

func testPurgedWhileAway(t *testing.T) {
	nodes := votingCluster(t, 3, threeCopies)
	ctx := within(t, 90*time.Second)
	info, err := nodes[1].CreateVolume(ctx, "scratch", cluster.Class{Copies: 1})
	if err != nil {
		t.Fatal(err)
	}
	id := info.ID
	// The first time all nodes have to be there, to say that they know of it.
	if _, err := nodes[0].DeleteVolume(ctx, id, time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := nodes[0].UndeleteVolume(ctx, id, ""); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the volume is on n3", func() bool { return nodes[2].hasGroup(id) })
	dir, addr := nodes[2].dir, nodes[2].addr
	nodes[2].stop(t)

	// Any node may be asked. The time is over at once, which the leader has to decide.
	if _, err := nodes[1].DeleteVolume(ctx, id, 0); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes[:2] {
		eventually(t, "the group is gone", func() bool { return n.state(id) == registry.VolumePurged && !n.hasGroup(id) })
	}
	if _, err := nodes[0].UndeleteVolume(ctx, id, ""); !errors.Is(err, cluster.ESTALE) {
		t.Errorf("a purged volume comes back: %v", err)
	}

	nodes[2] = startNode(t, "n3", dir, addr)
	eventually(t, "n3 has removed it, too", func() bool { return nodes[2].state(id) == registry.VolumePurged && !nodes[2].hasGroup(id) })
	if err := nodes[2].Ready(ctx); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		if n.hasGroup(id) {
			t.Errorf("node %s has the group again", n.Self())
		}
		// What asks every volume does not wait for it.
		if err := n.failover.fenceNodes(ctx, "nobody"); err != nil {
			t.Errorf("node %s: %v", n.Self(), err)
		}
	}
	eventually(t, "all is well", func() bool { return len(nodes[2].Status().Problems) == 0 })
	next, err := nodes[2].CreateVolume(ctx, "scratch", cluster.Class{Copies: 1})
	if err != nil || next.ID == id {
		t.Errorf("the next volume is %+v, %v", next, err)
	}
}

// TestPurgeInterrupted: a node whose folder was removed by half finishes that, and does
// not take the volume for a new one.
func TestPurgeInterrupted(t *testing.T) { simulate(t, testPurgeInterrupted) }

func testPurgeInterrupted(t *testing.T) {
	n := startNode(t, "n1", t.TempDir(), loopback.Any())
	ctx := within(t, 60*time.Second)
	if err := n.Init(ctx, "test", cluster.Class{Copies: 1}); err != nil {
		t.Fatal(err)
	}
	v, err := n.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.DeleteVolume(ctx, 1, time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := n.PurgeVolume(ctx, 1); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the group is gone", func() bool { return !n.hasGroup(1) })
	// A node that is starting may have listed the volume before the purge.
	if err := n.lifecycle.waitVolume(ctx, 1, time.Time{}); err != nil {
		t.Error(err)
	}
	if err := v.Sync(ctx); err != nil || v.View().Formatted() {
		t.Errorf("who was looking at the volume does not find it empty: %v", err)
	}
	// A crash now leaves what is on disk, which must say already that the volume is purged.
	crashed := t.TempDir()
	if err := os.CopyFS(crashed, os.DirFS(filepath.Join(n.groupDir(cluster.ClusterGroup), "state"))); err != nil {
		t.Fatal(err)
	}
	m, err := fsm.Open(fsm.Options{Dir: crashed, Core: registry.New()})
	if err != nil {
		t.Fatal(err)
	}
	if v, _ := (registry.View{Reader: m.Reader()}).Volume(1); v.State != registry.VolumePurged {
		t.Errorf("after a crash the volume would be %s, and its group begin anew", v.State)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	dir, addr := n.dir, n.addr
	left := n.groupDir(1)
	n.stop(t)
	if err := os.MkdirAll(left+"/log", 0o750); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, "n1", dir, addr)
	if err := n.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	eventually(t, "what was left is gone", func() bool { return !n.hasGroup(1) })
}
