package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/check"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// three starts a cluster of three nodes with some files.
func three(t *testing.T, change func(*conf.Config)) (nodes []*testNode) {
	t.Helper()
	nodes, _ = startNodes(t, 3, func(_ int, c *conf.Config) { change(c) })
	eventually(t, "all is well", func() bool {
		st, err := nodes[2].Status(within(t))
		return err == nil && len(st.Cluster.Problems) == 0 && len(st.Cluster.Stores) == 3 && st.Cluster.Volumes[0].Sets.Healthy > 3
	})
	nodes[1].use(func(c *client.Client) { writeFiles(t, c, "/main") })
	return nodes
}

// storeOf returns the number of a node's store.
func (n *testNode) storeOf() cluster.StoreID {
	n.t.Helper()
	ids := n.disks.Server.Stores()
	if len(ids) != 1 {
		n.t.Fatalf("the node has the stores %v", ids)
	}
	return ids[0]
}

func (n *testNode) scrubNow(req api.ScrubRequest) (api.ScrubSummary, []string) {
	n.t.Helper()
	var problems []string
	sum, err := n.Client.Scrub(within(n.t), req, func(e api.ScrubEvent) {
		if e.Problem != "" {
			problems = append(problems, e.Problem)
		}
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return sum, problems
}

// lose deletes the copies that a node's store has of a file.
func (n *testNode) lose(path string) (lost int) {
	n.t.Helper()
	f, err := n.File(within(n.t), path, false)
	if err != nil {
		n.t.Fatal(err)
	}
	v := n.member.Volumes()[0]
	for _, id := range blobIDs(n, path) {
		if err := n.disks.All()[0].Delete(within(n.t), []cluster.BlobKey{{Group: v.Info.ID, Blob: id}}); err != nil {
			n.t.Fatal(err)
		}
		lost++
	}
	if lost != len(f.Blobs) || lost == 0 {
		n.t.Fatalf("%s has %d blobs, %d were lost", path, len(f.Blobs), lost)
	}
	return lost
}

func blobIDs(n *testNode, path string) []cluster.BlobID {
	n.t.Helper()
	v, a, err := backend.Lookup(within(n.t), n.member, path)
	if err != nil {
		n.t.Fatal(err)
	}
	return adapter.FileBlobs(v.View(), a.Ino)
}

// threeScrubbed is like three, and also waits for the stores' first background pass, which
// would otherwise repair what the test damages.
func threeScrubbed(t *testing.T, change func(*conf.Config)) []*testNode {
	t.Helper()
	nodes := three(t, change)
	eventually(t, "every store has had a pass", func() bool {
		list, err := nodes[0].ScrubStatus(within(t))
		if err != nil || len(list) != 3 {
			t.Fatalf("%+v, %v", list, err)
		}
		for _, n := range list {
			if n.Error != "" || len(n.Stores) != 1 || n.Stores[0].State.Ended.IsZero() {
				return false
			}
		}
		return true
	})
	return nodes
}

// awaitVerified waits until all copies of a file are verified. On a slow machine, late heartbeats
// can make a node count as down for a moment.
func (n *testNode) awaitVerified(path string) {
	n.t.Helper()
	blobs := len(blobIDs(n, path))
	eventually(n.t, "every copy is verified", func() bool {
		f, err := n.File(within(n.t), path, true)
		if err != nil || f.Health.Whole != blobs || f.Health.Degraded+f.Health.Lost > 0 {
			return false
		}
		for _, b := range f.Blobs {
			for _, c := range b.Copies {
				if c.Health != "verified" || c.Node == "" {
					n.t.Errorf("a copy of %s: %+v", b.Blob, c)
				}
			}
		}
		return true
	})
}

// TestReadRepairsCopies damages and loses copies, which the reads that meet them get repaired.
// It has its own cluster, because the reads' reports can still cause repairs after it has ended.
func TestReadRepairsCopies(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodes := threeScrubbed(t, func(*conf.Config) {})
	blobs := len(blobIDs(nodes[1], "/main/large"))

	t.Run("a read that meets a damaged copy", func(t *testing.T) {
		nodes[0].awaitVerified("/main/large")
		flip(t, nodes[1].conf)
		f, err := nodes[0].File(within(t), "/main/large", true)
		if err != nil || f.Health.Degraded != 1 {
			t.Errorf("%+v, %v", f.Health, err)
		}
		// That was a read: it is repaired by now, or soon.
		eventually(t, "the copy is whole", func() bool {
			f, err := nodes[2].File(within(t), "/main/large", true)
			return err == nil && f.Health.Whole == blobs
		})
		nodes[0].clean()
	})

	t.Run("a read that meets a missing copy", func(t *testing.T) {
		nodes[0].lose("/main/large")
		nodes[0].use(func(c *client.Client) { readFiles(t, c, "/main") })
		eventually(t, "the copies are there", func() bool {
			f, err := nodes[0].File(within(t), "/main/large", true)
			return err == nil && f.Health.Whole == blobs
		})
	})

	t.Run("another node's missing copy, met by a read", func(t *testing.T) {
		lost := nodes[1].lose("/main/large")
		for _, b := range blobIDs(nodes[0], "/main/large") {
			nodes[0].jobs.Scrubs.Report(placementProblem(b, nodes[1].storeOf()))
		}
		eventually(t, "the copies are there", func() bool {
			f, err := nodes[0].File(within(t), "/main/large", true)
			return err == nil && f.Health.Whole == lost
		})
	})
}

// TestScrub damages and loses copies, and has them repaired on demand.
func TestScrub(t *testing.T) {
	t.Parallel()
	nodes := threeScrubbed(t, func(c *conf.Config) {
		if c.Node.Name == "n3" {
			c.Scrub.MaxErrors = 3
		}
	})
	nodes[1].awaitVerified("/main/large")
	blobs := len(blobIDs(nodes[1], "/main/large"))

	t.Run("on demand", func(t *testing.T) {
		for _, req := range []api.ScrubRequest{
			{}, {FilePath: new(api.NewFilePath("/main"))}, {FilePath: new(api.NewFilePath("/main/large"))}, {Node: "n2"}, {Store: nodes[1].storeOf()},
		} {
			lost := nodes[1].lose("/main/large")
			if sum := nodes[2].scrubCompletely(req, 0); sum.Repaired == 0 || sum.Repaired > uint64(lost) || sum.Missing-sum.Failed != sum.Repaired || sum.Bad != 0 {
				t.Errorf("%+v: %+v", req, sum)
			}
			eventually(t, "all is whole", func() bool {
				f, err := nodes[2].File(within(t), "/main/large", true)
				return err == nil && f.Health.Whole == lost
			})
		}
		// Where nobody reads: on the store that has not lost anything yet. A put that
		// was slow may have gone to the two others.
		if _, err := nodes[2].disks.All()[0].Stat(cluster.BlobKey{Group: 1, Blob: blobIDs(nodes[2], "/main/large")[1]}); err == nil {
			flip(t, nodes[2].conf)
			if sum := nodes[1].scrubCompletely(api.ScrubRequest{}, 0); sum.Bad-sum.Failed != 1 || sum.Repaired != 1 {
				t.Errorf("%+v", sum)
			}
		}
		nodes[0].awaitVerified("/main/large")
		for _, req := range []api.ScrubRequest{{Node: "n9"}, {Store: 99}, {FilePath: new(api.NewFilePath("/main/none"))}, {FilePath: new(api.NewFilePath("/main")), Node: "n1"}} {
			if _, err := nodes[0].Client.Scrub(within(t), req, func(api.ScrubEvent) {}); err == nil {
				t.Errorf("%+v: no error", req)
			}
		}
	})

	t.Run("stopped", func(t *testing.T) {
		ctx, cancel := context.WithCancel(within(t))
		cancel()
		if _, err := nodes[0].backend.Scrub(ctx, api.ScrubRequest{}, func(api.ScrubEvent) {}); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
	})

	t.Run("what can't be repaired is told of", func(t *testing.T) {
		copies := 0
		f, err := nodes[0].File(within(t), "/main/large", false)
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range f.Blobs {
			copies += len(b.Copies)
		}
		for _, n := range nodes {
			n.lose("/main/large")
		}
		sum, problems := nodes[0].scrubNow(api.ScrubRequest{FilePath: new(api.NewFilePath("/main/large"))})
		if int(sum.Failed) != copies || len(problems) != copies || !strings.Contains(problems[0], "is missing, and could not be repaired") {
			t.Errorf("%+v, %q", sum, problems)
		}
		st, err := nodes[1].Status(within(t))
		if err != nil || !strings.Contains(strings.Join(st.Cluster.Problems, "\n"), "could not be repaired") {
			t.Errorf("status: %q, %v", st.Cluster.Problems, err)
		}
		f, err = nodes[0].File(within(t), "/main/large", false)
		if err != nil || f.Health.Lost != blobs || f.Blobs[0].Copies[0].Health != "missing" {
			t.Errorf("%+v, %v", f, err)
		}
	})

	t.Run("a disk with too many damaged copies is retired", func(t *testing.T) {
		d := nodes[2].disks.All()[0]
		if d.Failed() != nil {
			t.Fatal("it is retired already")
		}
		for n := range uint32(3) {
			d.Damaged(cluster.BlobKey{Group: 1, Blob: cluster.MakeBlobID(1, 1000+n)}, cluster.ECORRUPT)
		}
		if d.Failed() == nil {
			t.Error("it is not retired")
		}
		eventually(t, "the cluster knows", func() bool {
			st, err := nodes[0].Status(within(t))
			return err == nil && strings.Contains(strings.Join(st.Cluster.Problems, "\n"), "on node n3 has failed")
		})
		st, err := nodes[2].Status(within(t))
		if err != nil || !strings.Contains(strings.Join(st.Cluster.Problems, "\n"), "is retired and will not return: replace it") {
			t.Errorf("its own node reports %q, %v", st.Cluster.Problems, err)
		}
	})
}

// A pass goes on where it was when its node was stopped; a node that is down is
// named.
func TestScrubOfStoppedNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodes := three(t, func(c *conf.Config) {})
	eventually(t, "the first pass is over", func() bool {
		st := nodes[2].jobs.Scrubs.Status()
		return len(st) == 1 && !st[0].State.Ended.IsZero()
	})
	began := nodes[2].jobs.Scrubs.Status()[0].State.Began
	c := nodes[2].conf
	nodes[2].stop()
	eventually(t, "the node is down", func() bool {
		_, up := nodes[0].member.Addr(3)
		return !up
	})
	// A late heartbeat of the second node makes a scrub skip its store too.
	eventually(t, "a scrub skips only that node's store", func() bool {
		sum, _ := nodes[0].scrubNow(api.ScrubRequest{})
		return fmt.Sprint(sum.Skipped) == "[3]" && len(sum.Stores) == 2
	})
	list, err := nodes[0].ScrubStatus(within(t))
	if err != nil || list[2].Node != "n3" || list[2].Error == "" {
		t.Errorf("%+v, %v", list, err)
	}
	n := start(t, c)
	eventually(t, "its scrub is known again", func() bool { return len(n.jobs.Scrubs.Status()) == 1 })
	if st := n.jobs.Scrubs.Status()[0]; !st.State.Began.Equal(began) || st.Running {
		t.Errorf("after a restart the pass begins anew: %+v, it began at %v", st, began.Format(time.RFC3339Nano))
	}
}

func placementProblem(b cluster.BlobID, id cluster.StoreID) placement.Problem {
	return placement.Problem{Group: 1, Blob: b, Store: id, Err: cluster.ENOBLOB}
}

// TestCheckOutlastsLeader stops the volume's leader while another node runs a check, which must finish.
func TestCheckOutlastsLeader(t *testing.T) {
	testtier.FullOnly(t)
	nodes := three(t, func(*conf.Config) {})
	var leader int
	eventually(t, "the volume has a leader", func() bool {
		leader = slices.IndexFunc(nodes, func(n *testNode) bool { return n.member.Volumes()[0].Group.IsLeader() })
		return leader >= 0
	})
	n := nodes[(leader+1)%len(nodes)]
	// An unexpected copy makes the check ask the leader.
	stray, data := cluster.BlobKey{Group: n.member.Volumes()[0].Info.ID, Blob: cluster.MakeBlobID(999, 1)}, []byte("stray")
	if err := n.disks.All()[0].Put(within(t), stray, segment.Meta{}, checksum.Sums(nil).Append(data), data); err != nil {
		t.Fatal(err)
	}
	stopped := false
	sum, err := check.Live(within(t), n.member, n.data, nil, check.Request{}, false, func(e check.Event) {
		if strings.HasSuffix(e.Progress, "verifying the state machine") {
			nodes[leader].stop()
			stopped = true
		}
		if e.Problem != "" {
			t.Error(e.Problem)
		}
	})
	if err != nil || !stopped || sum.Volumes != 1 {
		t.Errorf("got %+v, %v; the leader was stopped: %v", sum, err, stopped)
	}
}
