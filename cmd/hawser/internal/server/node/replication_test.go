package node

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// twoNodes starts a cluster with data on both nodes, of which only the first votes.
func twoNodes(t *testing.T) (*testCluster, *testNode) {
	x := startCluster(t, 2, func(_ int, c *conf.Config) {
		c.Repair.After, c.EC.Every = time.Hour, 50*time.Millisecond
	})
	n := x.nodes[0]
	n.awaitProblem("")
	n.writeBlob("/main", "f")
	return x, n
}

func (n *testNode) writeBlob(dir, name string) {
	n.t.Helper()
	n.use(func(c *client.Client) {
		fh, err := c.Walk(within(n.t), dir)
		if err != nil {
			n.t.Fatal(err)
		}
		put(n.t, c, fh, name, content(1, 100_000))
	})
}

// awaitProblem waits until status reports a problem with the text, or none for "".
func (n *testNode) awaitProblem(text string) {
	n.t.Helper()
	eventually(n.t, "problem "+text, func() bool {
		st, err := n.Status(n.t.Context())
		got := strings.Join(st.Cluster.Problems, "\n")
		return err == nil && strings.Contains(got, text) && (text != "" || got == "")
	})
}

func (n *testNode) stopReasons(node string) string {
	n.t.Helper()
	c, err := n.SafeToStop(within(n.t), node)
	if err != nil {
		n.t.Fatal(err)
	}
	return strings.Join(c.Reasons, "\n")
}

func TestSafeToStopFollowsMinCopies(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	x, n := twoNodes(t)
	class := api.Class{Path: "/main", MinCopies: new(uint8(1))}
	// Without a conversion, the existing file keeps the default.
	for _, class.Convert = range []bool{false, true} {
		if got, want := n.stopReasons("n2"), "writes with copies=3 "; !strings.Contains(got, want) {
			t.Fatalf("got reasons %q, want %q", got, want)
		}
		if _, err := n.SetClass(within(t), class); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "n2 is safe to stop", func() bool { return n.stopReasons("n2") == "" })
	x.nodes[1].stop()
	n.writeBlob("/main", "g")
	n.awaitProblem("data in 1 replica set is under-replicated")

	// The sets of one store are not for other classes.
	job, err := n.frontEnd().FS().Job(within(t), 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, minCopies := range []uint8{0, 2} {
		class := cluster.Class{Copies: 3, MinCopies: minCopies}
		if _, err := job.Put(within(t), class, placement.Replicas(class.Replication()), [][]byte{{1}}); !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("put with min_copies=%d: got %v, want EAGAIN", minCopies, err)
		}
	}
	x.nodes[1] = start(t, x.confs[1])
	n.awaitProblem("")
}

func TestBlockedDrainIsReported(t *testing.T) {
	t.Parallel()
	x, n := twoNodes(t)
	if err := x.nodes[1].DrainNode(within(t), api.NodeRequest{Node: "n2"}); err != nil {
		t.Fatal(err)
	}
	list, err := n.RepairStatus(within(t))
	if err != nil || len(list) != 1 || len(list[0].Status.Waits) == 0 {
		t.Errorf("repair status right after the drain began: got %+v, %v, want a waiting set", list, err)
	}
	for _, m := range x.nodes {
		m.awaitProblem("drain of disk 2 is blocked")
	}
	if err := n.DrainNode(within(t), api.NodeRequest{Node: "n2", Undo: true}); err != nil {
		t.Fatal(err)
	}
	n.awaitProblem("")
}

func TestMinCopiesOfVolume(t *testing.T) {
	t.Parallel()
	_, n := twoNodes(t)
	if v, err := n.CreateVolume(within(t), api.Volume{Name: "v", Copies: 3, MinCopies: 2}); err != nil || v.MinCopies != 2 {
		t.Fatalf("got %+v, %v, want min_copies=2", v, err)
	}
	n.awaitProblem("")
	n.writeBlob("/v", "f")
	if c, err := n.Class(within(t), "/v/f"); err != nil || c.MinCopies == nil || *c.MinCopies != 2 {
		t.Errorf("a new file: got %+v, %v, want min_copies=2", c, err)
	}
	v, err := n.member.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.jobs.Packers.Mover(v).Put(within(t), pack.Class{Copies: 3, MinCopies: 3}, []byte{1}); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("packing with min_copies=3 on two stores: got %v, want EAGAIN", err)
	}
	set := func(c api.Class) error {
		_, err := n.SetClass(within(t), c)
		return err
	}
	for want, err := range map[string]error{
		"more than copies=1":       set(api.Class{Path: "/v", Copies: 1}),
		"number of usable disks":   set(api.Class{Path: "/v", MinCopies: new(uint8(3))}),
		"min_copies=2 would block": n.DrainNode(within(t), api.NodeRequest{Node: "n2"}),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	if c, err := n.SetClass(within(t), api.Class{Path: "/v", MinCopies: new(uint8)}); err != nil || c.MinCopies != nil {
		t.Errorf("restoring the default: got %+v, %v", c, err)
	}
}
