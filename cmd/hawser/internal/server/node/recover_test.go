package node

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

func goOn(member.RecoveryPlan) error { return nil }

// folderCopy copies a folder as it is at this moment: what a crash would leave.
// The logs' segments are mostly holes.
func folderCopy(t *testing.T, from string) string {
	t.Helper()
	var err error
	for range 20 {
		to := filepath.Join(t.TempDir(), "data")
		var out []byte
		if out, err = exec.Command("cp", "-r", "--sparse=always", from, to).CombinedOutput(); err == nil {
			return to
		}
		err = fmt.Errorf("%w: %s", err, out) // a file that vanished meanwhile
	}
	t.Fatal(err)
	return ""
}

// emptied is a node whose data folder is new, and whose disks are as they were.
func emptied(t *testing.T, c conf.Config, name string) conf.Config {
	t.Helper()
	c.Node.Name, c.Node.Data = name, filepath.Join(t.TempDir(), "data")
	if err := c.CheckFolders(); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestRecover: two of three nodes are lost, and the cluster is recovered from the
// third. The lost ones are refused if they come back, and their disks serve their
// copies again as those of new nodes.
func TestRecover(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 3, nil)
	n1, confs := x.nodes[0], x.confs
	n1.use(func(c *client.Client) { writeFiles(t, c, "main") })
	stores := map[string]cluster.StoreID{"n1": x.storeOf("n1"), "n2": x.storeOf("n2"), "n3": x.storeOf("n3")}
	if err := offline.Recover(within(t), confs[0], goOn); err == nil || !strings.Contains(err.Error(), "in use by another") {
		t.Errorf("recovered under a running server: %v", err)
	}
	n1.stop()
	if err := offline.Recover(within(t), confs[0], goOn); err == nil || !strings.Contains(err.Error(), "do not run recovery") {
		t.Errorf("recovered while the others are up: %v", err)
	}
	x.nodes[1].stop()
	if err := offline.Recover(within(t), confs[0], goOn); err == nil || !strings.Contains(err.Error(), "node n3 answers") {
		t.Errorf("recovered while another is up: %v", err)
	}
	x.nodes[2].stop()
	no := errors.New("no")
	before := folderCopy(t, confs[0].Node.Data)
	if err := offline.Recover(within(t), confs[0], func(p member.RecoveryPlan) error {
		if len(p.Dropped) != 2 || p.Dropped[0].ID != "n2" || p.Dropped[1].ID != "n3" || len(p.Groups) != 2 || p.Groups[1].Sets == 0 || p.Groups[1].Unreadable != 0 {
			t.Errorf("plan: %+v", p)
		}
		return no
	}); !errors.Is(err, no) {
		t.Errorf("not confirmed: %v", err)
	}

	interruptions(t, confs[0], before)

	old2, old3 := confs[1], confs[2]
	old2.Node.Data, old3.Node.Data = folderCopy(t, old2.Node.Data), folderCopy(t, old3.Node.Data)
	if err := offline.Recover(within(t), confs[0], goOn); err != nil {
		t.Fatal(err)
	}
	changes, _, auditErr := audit.Read(confs[0].Node.Data)
	if n := len(changes); n < 2 || changes[0].Action != "POST /v1/cluster/init" || changes[n-1].Action != "cluster recover" || changes[n-1].Outcome != audit.Succeeded {
		t.Errorf("audit log has %+v, %v; want init first and a successful recovery last", changes, auditErr)
	}
	n1 = start(t, confs[0])
	n1.use(func(c *client.Client) {
		readFiles(t, c, "main")
		root, err := c.Walk(within(t), "main")
		if err != nil {
			t.Fatal(err)
		}
		put(t, c, root, "after", content(7, 100_000))
	})
	v, err := n1.member.Volume(1)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range v.Machine.Writers() {
		if w.Node != "n1" && !w.Fenced {
			t.Errorf("the writer of a lost node is not fenced: %+v", w)
		}
	}

	eventually(t, "a removed node's store does not count as up", func() bool {
		_, up := n1.member.Addr(stores["n2"])
		return !up
	})

	// A node that was left out does not even begin while another says so.
	if n, err := Start(old2, "test", nil, nodetest.Log()); err == nil || !strings.Contains(err.Error(), "was recovered") {
		t.Errorf("an old node starts: %v", errors.Join(err, n.Close()))
	}
	// Two of them that begin when nobody can tell them end when they hear of it.
	n1.stop()
	o2, o3 := start(t, old2), start(t, old3)
	n1 = start(t, confs[0])
	for _, o := range []*testNode{o2, o3} {
		select {
		case <-o.LeftOut():
		case <-time.After(testtier.Guard):
			t.Fatal("an old node goes on")
		}
		if err := o.LeftOutBy(); err == nil || !strings.Contains(err.Error(), "node n1 at") {
			t.Errorf("it says: %v", err)
		}
		o.stop()
	}

	// The disks join again, one under the name that its node had, one under another.
	n2, n4 := start(t, emptied(t, confs[1], "n2")), start(t, emptied(t, confs[2], "n4"))
	for _, n := range []*testNode{n2, n4} {
		if err := n.Join(within(t), api.JoinRequest{Address: confs[0].Listen.Peer}); err != nil {
			t.Fatal(err)
		}
	}
	r, err := n1.member.RegistryAt(within(t))
	if err != nil {
		t.Fatal(err)
	}
	for name, was := range map[string]string{"n2": "n2", "n4": "n3"} {
		s, ok := r.Store(stores[was])
		if !ok || string(s.Node) != name || s.State != registry.StoreUp {
			t.Errorf("the store of %s is %+v", was, s)
		}
	}
	x.nodes = []*testNode{n1, n2, n4}
	x.whole(n4)
	n1.stop()
	n4.use(func(c *client.Client) {
		readFiles(t, c, "main")
		if string(get(t, c, "main/after")) != string(content(7, 100_000)) {
			t.Error("what was written after the recovery is wrong")
		}
	})
}

// interruptions: a recovery that was interrupted before any of its writes is
// finished by the next run, and the server does not start in between.
func interruptions(t *testing.T, c conf.Config, before string) {
	t.Helper()
	in := func(dir string) conf.Config {
		c.Node.Data, c.Listen.Admin = dir, filepath.Join(dir, "s")
		return c
	}
	done := func(dir string) []member.GroupPlan {
		p, err := offline.PlanRecovery(in(dir))
		if err != nil || p.Begun || len(p.Dropped) != 0 || strings.Count(p.ClusterID, ".") != 2 {
			t.Fatalf("not recovered: %+v, %v", p, err)
		}
		for _, g := range p.Groups {
			if fmt.Sprint(g.Voters) != "[n1]" {
				t.Errorf("group %d has the voters %v", g.ID, g.Voters)
			}
		}
		for i := range p.Groups {
			p.Groups[i].Newest, p.Groups[i].Command, p.Groups[i].Applied = 0, nil, 0
			p.Groups[i].Last %= 1 << 20 // Each recovery skips a random multiple of this.
		}
		return p.Groups
	}
	began := time.Now()
	var steps, images []string
	straight := folderCopy(t, before)
	r := offline.Recoverer(in(straight))
	r.Step = func(what string) error {
		steps, images = append(steps, what), append(images, folderCopy(t, straight))
		return nil
	}
	if err := r.Run(); err != nil {
		t.Fatal(err)
	}
	want := done(straight)
	again := func(what, dir string, begun bool) {
		t.Helper()
		if begun {
			if n, err := Start(in(dir), "test", nil, nodetest.Log()); err == nil || !strings.Contains(err.Error(), "was interrupted") {
				t.Fatalf("%s: the server starts: %v", what, errors.Join(err, n.Close()))
			}
		}
		if err := offline.Recoverer(in(dir)).Run(); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		if got := done(dir); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", what, got, want)
		}
	}
	if len(steps) < 12 {
		t.Errorf("only %d steps: %q", len(steps), steps)
	}
	stop := errors.New("stop")
	for i, what := range steps {
		again("crashed before "+what, images[i], i > 0)
		if !strings.HasPrefix(what, "group 1") {
			continue
		}
		// Not crashed, but closed in order: the states are further then.
		dir, k := folderCopy(t, before), 0
		r := offline.Recoverer(in(dir))
		r.Step = func(string) error {
			if k++; k > i {
				return stop
			}
			return nil
		}
		if err := r.Run(); !errors.Is(err, stop) {
			t.Fatalf("stopped before %s: %v", what, err)
		}
		again("stopped before "+what, dir, i > 0)
	}
	t.Logf("%d steps in %v", len(steps), time.Since(began))
}
