package node

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// startCoded starts nodes whose volume has a code, with some files that are coded.
func startCoded(t *testing.T, nodes int, code string, files int, change func(*conf.Config)) *testCluster {
	t.Helper()
	x := startCluster(t, nodes, func(_ int, c *conf.Config) {
		c.EC.After, c.EC.Every = time.Second, 100*time.Millisecond
		if change != nil {
			change(c)
		}
	})
	n := x.nodes[0]
	if _, err := n.SetClass(within(t), api.Class{Path: "/main", Code: code}); err != nil {
		t.Fatal(err)
	}
	n.use(func(nc *client.Client) {
		root, err := nc.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		for i := range files {
			put(t, nc, root, fmt.Sprint("f", i), content(uint64(i), 700_000+i))
		}
	})
	for i := range files {
		n.becomes(t, fmt.Sprint("/main/f", i), code)
	}
	return x
}

// reads reads all files, and reports whether each is right.
func (x *testCluster) reads(n *testNode, files int) {
	x.t.Helper()
	n.use(func(nc *client.Client) {
		for i := range files {
			if !bytes.Equal(get(x.t, nc, fmt.Sprint("/main/f", i)), content(uint64(i), 700_000+i)) {
				x.t.Fatalf("f%d has other bytes", i)
			}
		}
	})
}

// codedSets returns the sets of a code that have blobs.
func (x *testCluster) codedSets(n *testNode) (sets []volume.ReplicaSet) {
	v, err := n.member.Volume(1)
	if err != nil {
		return nil
	}
	for _, s := range v.View().ReplicaSets() {
		if !s.Code.IsZero() && v.View().HasBlobs(s.ID) {
			sets = append(sets, s)
		}
	}
	return sets
}

// on reports whether a used set of a code has one of these stores, or is read-only.
func (x *testCluster) on(n *testNode, ids ...cluster.StoreID) bool {
	sets := x.codedSets(n)
	return len(sets) == 0 || slices.ContainsFunc(sets, func(s volume.ReplicaSet) bool {
		return s.State != volume.Writable || slices.ContainsFunc(ids, func(id cluster.StoreID) bool { return slices.Contains(s.Members, id) })
	})
}

// victims returns two nodes that have shards, and their stores, without which the
// groups keep their majorities: neither the first nor the last node.
func (x *testCluster) victims(n *testNode) (nodes []int, stores []cluster.StoreID) {
	x.t.Helper()
	eventually(x.t, "two nodes can be lost", func() bool {
		left := map[cluster.GroupID]int{} // voters that may be lost
		votes := map[cluster.NodeID][]cluster.GroupID{}
		for _, g := range n.member.Status().Groups {
			voters := 0
			for _, m := range g.Members {
				if m.Voter {
					voters++
					votes[m.Node] = append(votes[m.Node], g.ID)
				}
			}
			left[g.ID] = (voters - 1) / 2
		}
		nodes, stores = nil, nil
		for i := 1; i < len(x.nodes)-1 && len(nodes) < 2; i++ {
			name := x.confs[i].Node.Name
			id := x.storeOf(name)
			in := votes[cluster.NodeID(name)]
			if !x.on(n, id) || slices.ContainsFunc(in, func(g cluster.GroupID) bool { return left[g] == 0 }) {
				continue
			}
			for _, g := range in {
				left[g]--
			}
			nodes, stores = append(nodes, i), append(stores, id)
		}
		return len(nodes) == 2
	})
	return nodes, stores
}

// TestRepairCoded: a node is emptied, and two are lost for good at once, as many as
// the code makes up for; what is coded is read right all the time, and all shards come back.
func TestRepairCoded(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	const files = 6
	x := startCoded(t, 6, "2+2", files, nil)
	n := x.nodes[0]
	n.clean()

	// The last node is emptied: its shards are copied.
	last := x.storeOf("n6")
	if err := n.DrainNode(within(t), api.NodeRequest{Node: "n6"}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it is empty", func() bool { return !x.on(n, last) })
	x.reads(n, files)
	n.clean()
	v, err := n.member.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	// What it has of them goes, once its sets are settled.
	o := collect.New(collect.Config{Group: 1, Volume: jobs.CollectVolume(v), Stores: n.data, Inspector: n.data})
	eventually(t, "its shards go", func() bool {
		for done := false; !done; {
			if done, err = o.StepOrphans(t.Context(), last); err != nil {
				t.Fatal(err)
			}
		}
		copies, err := n.data.List(t.Context(), last, 1, cluster.BlobKey{Group: 1}, 1000)
		return err == nil && !slices.ContainsFunc(copies, func(c collect.Copy) bool { return c.Key.Shard > 0 })
	})
	if err := n.DrainNode(within(t), api.NodeRequest{Node: "n6", Undo: true}); err != nil {
		t.Fatal(err)
	}

	gone, lost := x.victims(n)
	if c, err := n.SafeToStop(within(t), x.confs[gone[0]].Node.Name); err != nil || len(c.Reasons) > 0 {
		t.Errorf("one of four shards is needed: %v, %v", c.Reasons, err)
	}
	for _, i := range gone {
		x.nodes[i].stop()
		x.nodes[i] = nil
	}
	x.reads(n, files)
	other := n // one that has no copy of the blobs in memory
	for _, m := range x.nodes[1:5] {
		if m != nil {
			other = m
		}
	}
	rounds := 0
	eventually(t, "all shards are back", func() bool {
		x.reads(other, files)
		rounds++
		return !x.on(n, lost...)
	})
	x.reads(n, files)
	if sum := x.clean(n); sum.Blobs < files || sum.Copies < 4*files {
		t.Errorf("checked: %+v", sum)
	}
	var list []api.VolumeRepair
	eventually(t, "its leader says how the repair stands", func() bool {
		var err error
		list, err = n.RepairStatus(within(t))
		return err == nil && len(list) == 1 && list[0].Error == ""
	})
	t.Logf("stores %v were lost; %d rounds of reads meanwhile; %+v", lost, rounds, list)
	// All shards are there, so that one more node may stop, as far as data goes.
	if c, err := n.SafeToStop(within(t), "n6"); err != nil || strings.Contains(strings.Join(c.Reasons, ";"), "shards") {
		t.Errorf("with all shards there one node is needed: %v, %v", c.Reasons, err)
	}
}

// TestScrubCoded: shards that are damaged, or not there, are made again of the
// others.
func TestScrubCoded(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const files = 3
	x := startCoded(t, 3, "2+1", files, func(c *conf.Config) { c.Scrub.Every = 24 * time.Hour })
	n := x.nodes[0]
	sets := x.codedSets(n)
	v, err := n.member.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	// A background pass would repair shards that the scrubs below must find. The first one
	// pauses for seconds if it begins before its node has opened the volume.
	eventually(t, "the first scrub passes are over", func() bool {
		return !slices.ContainsFunc(x.nodes, func(m *testNode) bool {
			st := m.jobs.Scrubs.Status()
			return len(st) == 0 || st[0].State.Ended.IsZero()
		})
	})

	// Of each blob another member has its shard no more.
	lost := 0
	for _, s := range sets {
		v.View().SetBlobs(s.ID, 0, func(b cluster.BlobID) bool {
			i := lost % len(s.Members)
			for _, m := range x.nodes {
				if m.storeOf() == s.Members[i] {
					if err := m.disks.All()[0].Delete(within(t), []cluster.BlobKey{{Group: 1, Blob: b, Shard: uint8(i + 1)}}); err != nil {
						t.Fatal(err)
					}
					lost++
				}
			}
			return true
		})
	}
	x.reads(n, files)
	// Reads have told of some; a scrub finds the others.
	n.scrubCompletely(api.ScrubRequest{}, 0)
	whole := func() bool {
		for _, s := range x.codedSets(n) {
			whole := true
			v.View().SetBlobs(s.ID, 0, func(b cluster.BlobID) bool {
				blob, _ := v.View().StoredBlob(b)
				for i, id := range s.Members {
					whole = whole && n.data.Has(within(t), id, cluster.BlobKey{Group: 1, Blob: b, Shard: uint8(i + 1)}, s.Code.ShardLen(blob.Len), 0)
				}
				return whole
			})
			if !whole {
				return false
			}
		}
		return true
	}
	eventually(t, "all shards are there again", whole)
	if lost < files {
		t.Errorf("only %d shards were lost", lost)
	}
	// Bits change on the disk of a member, under a data shard or parity: not one that a
	// read has told of, which may be looked at again at any time.
	var flipped int
	v.View().SetBlobs(sets[0].ID, 0, func(b cluster.BlobID) bool {
		i := (flipped + 1) % len(sets[0].Members)
		key := cluster.BlobKey{Group: 1, Blob: b, Shard: uint8(i + 1)}
		for k, m := range x.nodes {
			if m.storeOf() != sets[0].Members[i] {
				continue
			}
			buf, err := m.data.Client.Get(within(t), "", sets[0].Members[i], key, 5000, 64)
			if err != nil {
				t.Fatal(err)
			}
			flipAll(t, x.confs[k], buf.Bytes)
			buf.Release()
			flipped++
		}
		return true
	})
	if sum := n.scrubCompletely(api.ScrubRequest{}, 0); flipped == 0 || sum.Bad-sum.Failed != uint64(flipped) || sum.Repaired != uint64(flipped) {
		t.Errorf("%d shards were damaged, and the scrubs counted %+v", flipped, sum)
	}
	x.reads(n, files)
	n.clean()
}

// scrubCompletely repeats a scrub until it reaches its stores, repairs all that it finds, and calls
// exactly the given number of stores incomplete. It returns the sum of the counts. While a
// heartbeat is late, a scrub can neither reach that node's store nor repair from it.
func (n *testNode) scrubCompletely(req api.ScrubRequest, incomplete int) (total scrub.Counts) {
	n.t.Helper()
	testtier.Retry(n.t, "a complete scrub", func() error {
		sum, problems := n.scrubNow(req)
		total.Add(sum.Counts)
		unreached := slices.ContainsFunc(sum.Skipped, func(id cluster.StoreID) bool { return !slices.Contains(sum.Stores, id) })
		if len(problems) > 0 || unreached || len(sum.Skipped) != incomplete {
			return fmt.Errorf("%+v, %q", sum, problems)
		}
		return nil
	})
	return total
}

// flipAll changes a bit on a node's disk wherever it has these bytes.
func flipAll(t *testing.T, c conf.Config, of []byte) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(c.Node.Disks[0], "seg-*"))
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, name := range segments {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		for at := 0; ; at++ {
			i := bytes.Index(text[at:], of)
			if i < 0 {
				break
			}
			at += i
			found++
			if _, err := f.WriteAt([]byte{text[at] ^ 1}, int64(at)); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if found == 0 {
		t.Fatal("no segment has it")
	}
}
