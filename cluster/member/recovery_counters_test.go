package member

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/tools/loopback"
)

// allocate takes the next value of every counter that a recovery can roll back.
func allocate(t *testing.T, n *testNode, round byte) map[string]uint64 {
	t.Helper()
	ctx, name := within(t, time.Minute), fmt.Sprint("x", round)
	succeed(t, n.Ready(ctx))
	v, err := n.Volume(1)
	succeed(t, err)
	r, err := n.Registry()
	succeed(t, err)
	inVolume := func(command fsm.Body) []byte {
		t.Helper()
		body, err := propose(ctx, v.Group, command)
		succeed(t, err)
		return body
	}
	inRegistry := func(command fsm.Body) {
		t.Helper()
		_, err := n.groups.propose0(ctx, command)
		succeed(t, err)
	}
	got := map[string]uint64{}
	writer, err := fsm.DecodeOpenWriter(inVolume(&fsm.OpenWriter{Node: "n1", Nonce: uint64(round)}))
	succeed(t, err)
	got["writer"] = uint64(writer)
	inVolume(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 1}})
	sets := v.View().ReplicaSets()
	inVolume(volume.PutReplicaSet{Set: sets[0]})
	got["replica set"], got["epoch of a set"] = uint64(sets[len(sets)-1].ID), uint64(sets[0].Epoch)
	inVolume(&volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 1})
	entry, _ := v.View().Lookup(cluster.RootIno, name)
	file, _ := v.View().Inode(entry.Ino)
	got["inode"], got["change attribute"] = uint64(file.Ino), file.Change
	inVolume(volume.CreateSnapshot{Name: name})
	snapshot, _ := v.View().SnapshotNamed(name)
	got["snapshot"] = uint64(snapshot.ID)

	info, err := n.CreateVolume(ctx, name, cluster.Class{Copies: 1})
	succeed(t, err)
	got["volume"] = uint64(info.ID)
	inRegistry(&registry.PutIdentity{Addr: netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 0, 2, round}), 24)})
	all := r.Identities()
	inRegistry(&registry.AssignIdentity{ID: all[0].ID, Epoch: all[0].Epoch, Clean: true})
	got["identity"], got["epoch of an identity"] = uint64(all[len(all)-1].ID), uint64(all[0].Epoch)
	remote := cluster.RemoteID(len(r.Remotes()) + 1)
	inRegistry(&registry.PutRemote{ID: remote, Version: 1, Name: name, Bucket: name})
	got["remote"] = uint64(remote)
	return got
}

// savedState stops n, copies the named entry of its data directory, and starts it again.
// restore puts the copy back while the node is stopped.
func savedState(t *testing.T, n *testNode, name string) (_ *testNode, restore func()) {
	t.Helper()
	dir, saved := filepath.Join(n.dir, name), filepath.Join(t.TempDir(), "saved")
	n = restartWith(t, n, 0, func(t *testing.T, _ string) { succeed(t, os.CopyFS(saved, os.DirFS(dir))) })
	return n, func() {
		succeed(t, os.RemoveAll(dir))
		succeed(t, os.Rename(saved, dir))
	}
}

func TestRecoveryReusesNoValueOfTheLostHistory(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, threeCopies)[0]
		allocate(t, n, 1)
		n, restore := savedState(t, n, ".")
		allocate(t, n, 2)
		lost := allocate(t, n, 3)
		n.stop(t)
		restore()
		n, _ = recoverAndStart(t, n)
		for counter, value := range allocate(t, n, 4) {
			if value <= lost[counter] {
				t.Errorf("%s: got %d after the recovery, and the lost history reached %d", counter, value, lost[counter])
			}
		}
		v, err := n.Volume(1)
		succeed(t, err)
		if !v.View().Deletable(cluster.MakeBlobID(cluster.WriterID(lost["writer"]), 1)) {
			t.Error("the blobs of a lost writer are never collected")
		}
		if v.View().Deletable(cluster.MakeBlobID(fsm.NextWriter(v.Machine.Reader()), 1)) {
			t.Error("the blobs of a future writer can be collected")
		}
		joiner := startNode(t, "n2", t.TempDir(), loopback.Any())
		succeed(t, joiner.Join(within(t, time.Minute), n.addr))
		for id := range cluster.GroupID(2) {
			if c := compareOn(t, n, id); c.Of("n1").Hash == "" || c.Of("n1") != c.Of("n2") {
				t.Errorf("group %d: got %+v, want equal replicas", id, c)
			}
		}
	})
}

// The volume is ahead of group 0, and refers to a store and a remote that it has lost.
func TestRecoveryKeepsTheIDsThatAVolumeUses(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, restore := savedState(t, startCluster(t, 1, threeCopies)[0], "groups/0")
		ctx := within(t, time.Hour)
		for _, command := range []fsm.Body{
			volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1, 2}, Copies: 2}},
			volume.SetClass{Ino: cluster.RootIno, Class: cluster.Class{Copies: 1, Remote: 9}},
		} {
			_, err := propose(ctx, replicaOf(t, n, 1).Group, command)
			succeed(t, err)
		}
		n.stop(t)
		restore()
		n, plan := recoverAndStart(t, n)
		body, err := n.groups.propose0(ctx, &registry.PutStore{UUID: registry.UUID{9}, Node: "n1"})
		succeed(t, err)
		if s, _ := registry.DecodeStore(body); s.ID != 3 {
			t.Errorf("a new, empty store got the id %d, want 3", s.ID)
		}
		r, err := n.Registry()
		succeed(t, err)
		remote, _ := r.Remote(9)
		if got := plan.Groups[1].LostRemotes; !remote.Reserved() || len(got) != 1 || got[0] != remote.Name {
			t.Fatalf("got the remote %+v, and the plan names %q", remote, got)
		}
		_, err = n.groups.propose0(ctx, &registry.PutRemote{ID: 9, Version: 2, Name: remote.Name, Bucket: "b"})
		succeed(t, err)
	})
}

// Earlier releases recovered a cluster without advancing its counters.
func TestEarlierRecoveryIsRepaired(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startCluster(t, 1, threeCopies)[0]
		next := func() cluster.WriterID { return fsm.NextWriter(replicaOf(t, n, 1).Machine.Reader()) }
		if next() != 1 {
			t.Fatalf("a cluster that was never recovered skipped to writer %d", next())
		}
		succeed(t, n.local.update(func(id *identity) { id.Recovery = ".1.00000000" }))
		eventually(t, "the writer ids are skipped", func() bool { return next() == cluster.WriterID(minGap) })
	})
}

func TestSkipCommandsKeepTheirEncoding(t *testing.T) {
	got := ""
	for _, b := range []fsm.Body{&fsm.SkipWriters{Next: 1 << 20}, volume.SkipIDs{Inodes: 1, Sets: 2, Epochs: 3, Snapshots: 4}} {
		got += fmt.Sprintf("command %d %x\n", b.Kind(), b.AppendTo(nil))
	}
	if want, err := os.ReadFile("../../testdata/golden/v6/skip-ids.txt"); err != nil || got != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, got, want)
	}
}
