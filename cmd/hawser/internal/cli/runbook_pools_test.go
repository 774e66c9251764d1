package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
)

// farGroup is the group of the volume far.
const farGroup cluster.GroupID = 2

// formPools creates a cluster with a node for each letter, which names its pool. The first pool
// has /main/file, and pool b has /far/file.
func (d *drill) formPools(pools string) {
	d.Helper()
	for i, pool := range pools {
		n := d.machine(fmt.Sprint("n", i+1))
		n.conf.Node.Pool = string(pool)
		d.start(n)
		if d.nodes = append(d.nodes, n); i == 0 {
			d.exec(n, "cluster", "init", "--insecure")
		} else {
			d.exec(n, "cluster", "join", d.nodes[0].conf.Listen.Peer)
		}
	}
	d.exec(d.nodes[0], "volume", "create", "far", "--pool", "b")
	d.awaitWell(d.nodes...)
	d.mount(d.nodes[0], "main", d.writeFile)
	d.mount(d.nodes[1], "far", d.writeFile)
}

// leadsFar reports whether a node leads the volume far.
func (d *drill) leadsFar(n *drillNode) bool {
	d.Helper()
	st, err := api.Dial(n.conf.Listen.Admin).Status(d.Context())
	d.must(err)
	return slices.ContainsFunc(st.Cluster.Groups, func(g member.GroupStatus) bool { return g.ID == farGroup && g.Leader == st.Cluster.Self })
}

func drillLostPool(d *drill) {
	d.formPools("abcc") // three nodes must remain for three copies
	n1, n2 := d.nodes[0], d.nodes[1]
	d.wantOutput(d.do(n1, "hawser pool list"), "b")
	d.awaitRefusal(n1, "group 2 would lose quorum", "safe-to-stop", "n2")
	d.until("all three pools vote in group 0", func() (string, bool) {
		out, _, _ := run("pool", "list", "--config", n1.Config())
		return out, !strings.Contains(out, "voters of group 0")
	})
	d.stop(n2)
	d.awaitStatus(n1, "pool b is down, and its volumes are unavailable: far")
	d.wantFile(n1, "main")
	d.do(n1, "hawser volume delete NAME --now", "NAME=far", "--yes")
	d.do(n1, "hawser node remove NAME --force", "NAME=n2")
	d.awaitWell(n1, d.nodes[2], d.nodes[3])
}

// formLargePool creates a cluster whose group 0 survives the loss of n3 and n4, two of the three nodes of pool b.
func (d *drill) formLargePool() {
	d.Helper()
	d.formPools("abbbc")
	d.await(d.nodes[0], "can be stopped safely", "safe-to-stop", "n3")
}

func drillPoolQuorum(d *drill) {
	d.formLargePool()
	n1, n2 := d.nodes[0], d.nodes[1]
	d.wantOutput(d.do(n1, "hawser pool recover POOL", "POOL=b", "--yes"), "nothing to do")
	d.stop(d.nodes[2], d.nodes[3])
	d.awaitStatus(n1, "run `hawser pool recover b`")
	d.await(n1, "volume far has lost its quorum", d.documented("hawser pool recover POOL --dry-run", "POOL=b")...)
	d.awaitRefusal(n1, "not confirmed", "pool", "recover", "b")
	d.wantOutput(d.do(n1, "hawser pool recover POOL", "POOL=b", "--yes"), "frees no space")
	d.wantFile(n1, "main")
	d.wantFile(n2, "far")
	d.do(n1, "hawser pool recover POOL --accept", "POOL=b", "--yes")
	for _, name := range []string{"n3", "n4"} {
		d.await(n1, "", "node", "remove", name, "--force")
	}
	d.awaitWell(n1, n2)
	d.do(n1, "hawser check --data")
}

// A lateAnswer is the input of an administrator who confirms a prompt only after something has happened.
type lateAnswer struct {
	meanwhile func()
	text      string
}

func (a lateAnswer) Read(p []byte) (int, error) {
	a.meanwhile()
	return copy(p, a.text), io.EOF
}

// lastIndex waits until a recovery of pool b lists a replica of a node with some use, and returns its LAST INDEX.
func (d *drill) lastIndex(node, use string) string {
	d.Helper()
	var row []string
	d.until(node+" offers a "+use+" replica", func() (string, bool) {
		out := d.exec(d.nodes[0], "pool", "recover", "b", "--dry-run")
		row = regexp.MustCompile(node + " +" + use + ` +\d+ +(\d+)`).FindStringSubmatch(out)
		return out, row != nil
	})
	return row[1]
}

// drillNewerReplica recovers pool b from a node that has missed a file, and then gets the others back.
func drillNewerReplica(d *drill) {
	d.formLargePool()
	n1, n2, n3, n4 := d.nodes[0], d.nodes[1], d.nodes[2], d.nodes[3]
	d.stop(n2)
	d.mount(n3, "far", func(c *client.Client, root client.FH) {
		dir, err := c.Mkdir(d.Context(), root, "newer", 0o755)
		d.must(err)
		d.writeFile(c, slices.Clone(dir))
	})
	d.stop(n3, n4)
	d.start(n2)
	d.await(n1, "frees no space", "pool", "recover", "b", "--yes")
	d.mount(n2, "far", func(c *client.Client, root client.FH) {
		dir, err := c.Mkdir(d.Context(), root, "meanwhile", 0o755)
		d.must(err)
		d.writeFile(c, slices.Clone(dir))
	})
	accept := Root("v1.2")
	accept.SetArgs([]string{"pool", "recover", "b", "--accept", "--volume", "far", "--config", n1.Config()})
	accept.SetOut(io.Discard)
	accept.SetErr(io.Discard)
	accept.SetIn(lateAnswer{text: "b\n", meanwhile: func() {
		d.start(n3, n4)
		d.awaitStatus(n1, "keeps a newer replica")
	}})
	if err := accept.ExecuteContext(d.Context()); err == nil || !strings.Contains(err.Error(), "changed meanwhile") {
		d.Fatalf("an acceptance whose prompt did not name the newer replica has the result %v", err)
	}
	d.do(n1, "hawser pool recover POOL --dry-run", "POOL=b")
	newer := d.lastIndex("n3", "newer")
	d.lastIndex("n4", "newer")
	d.awaitRefusal(n1, "--accept --volume far", "pool", "recover", "b", "--accept", "--yes")

	d.stop(n3)
	kept, err := filepath.Glob(filepath.Join(n3.conf.Node.Data, "kept", "*", "2-*"))
	d.must(err)
	to := filepath.Join(d.dir, "export")
	_, progress, err := run("data", "export", "--to", to, "--data-dir", kept[0], "--volume", "2", "--disk", n3.conf.Node.Disks[0])
	if files, _ := filepath.Glob(filepath.Join(to, "newer", "file*")); len(files) != 1 {
		d.Errorf("the export of the kept replica lacks the newer file: %v\n%s", err, progress)
	}
	d.start(n3)

	d.do(n1, "hawser pool recover POOL --from NODE", "POOL=b", "NODE=n4", "--yes")
	d.awaitRefusal(n1, "offers no replica", "pool", "recover", "b", "--from", "n2", "--volume", "far", "--index", "1", "--yes")
	const switchByIndex = "hawser pool recover POOL --from NODE --volume NAME --index LAST"
	d.do(n1, switchByIndex, "POOL=b", "NODE=n2", "NAME=far", "LAST="+d.lastIndex("n2", "kept"), "--yes")
	d.wantFile(n2, "far/meanwhile")
	d.awaitRefusal(n1, "--accept --volume far", "pool", "recover", "b", "--accept", "--yes")
	d.do(n1, switchByIndex, "POOL=b", "NODE=n3", "NAME=far", "LAST="+newer, "--yes")
	d.wantOutput(d.do(n1, switchByIndex, "POOL=b", "NODE=n3", "NAME=far", "LAST="+newer, "--yes"), "nothing to do")
	meanwhile := d.lastIndex("n2", "kept")
	d.do(n1, "hawser pool recover POOL --accept", "POOL=b", "--volume", "far", "--yes")
	d.awaitWell(d.nodes...)
	d.wantFile(n2, "far/newer")
	d.awaitRefusal(n1, "offers no replica", "pool", "recover", "b", "--from", "n2", "--volume", "far", "--index", meanwhile, "--yes")
}

func drillRecoverPools(d *drill) {
	d.formPools("abb")
	n1, n2, n3 := d.nodes[0], d.nodes[1], d.nodes[2]
	d.stop(n2)
	d.awaitRefusal(n2, "answers at", "cluster", "recover", "--rejoin", "--yes")
	d.stop(n1, n3)

	// An export from one pool names the volumes that it lacks, and has the others.
	to := filepath.Join(d.dir, "export")
	out, progress, err := run("data", "export", "--to", to, n2.Config(), n3.Config())
	if d.wantOutput(out+progress, "volume main of pool a is not exported"); err == nil {
		d.Error("the incomplete export has succeeded")
	}
	_, err = os.Stat(filepath.Join(to, "far", "file"))
	d.must(err)

	d.wantOutput(d.do(n1, "hawser cluster recover --dry-run"), "Volume far is not on this node")
	d.do(n1, "hawser cluster recover", "--yes")
	d.start(n1)
	d.awaitStatus(n1, "volume far of pool b has had no replica")
	for _, n := range d.nodes[1:] {
		d.do(n, "hawser cluster recover --rejoin", "--yes")
		d.start(n)
		d.do(n, "hawser cluster join ADDRESS", "ADDRESS="+n1.conf.Listen.Peer)
	}
	d.await(n1, "far", "find", "/far") // it has a replica
	d.await(n1, "volume far of pool b frees no space", d.documented("hawser status")...)
	d.do(n1, "hawser pool recover POOL --accept", "POOL=a", "--yes")
	d.await(n1, "", "pool", "recover", "b", "--accept", "--volume", "far", "--yes")
	d.awaitWell(d.nodes...)
	d.exec(n1, "check", "--data")
	d.wantFile(n1, "main")
	d.wantFile(n3, "far")
}

// TestSwitchToDoubtfulReplicas continues a volume from a stale replica that only another pool keeps, and
// accepts that. Then it switches to replicas that return after an acceptance, and may therefore lack data.
func TestSwitchToDoubtfulReplicas(t *testing.T) {
	const lacksData = "MAY LACK DATA"

	d := newDrill(t, nil)
	d.formPools("abb")
	n1, voter, stale := d.nodes[0], d.nodes[1], d.nodes[2]
	if !d.leadsFar(voter) { // either node can be the only voter
		voter, stale = stale, voter
	}
	voterName, staleName := voter.conf.Node.Name, stale.conf.Node.Name
	d.stop(stale)
	d.mount(voter, "far", func(c *client.Client, root client.FH) {
		_, err := c.Mkdir(d.Context(), root, "newer", 0o755)
		d.must(err)
	})
	recoverCluster := func() {
		d.stop(n1, voter)
		d.exec(n1, "cluster", "recover", "--yes")
		d.start(n1)
	}
	rejoin := func(n *drillNode) {
		d.exec(n, "cluster", "recover", "--rejoin", "--yes")
		d.start(n)
		d.exec(n, "cluster", "join", n1.conf.Listen.Peer)
	}
	switchTo := func(pool, node string, flags ...string) (warnings string) {
		_, warnings, err := run(append([]string{"pool", "recover", pool, "--from", node, "--yes", "--config", n1.Config()}, flags...)...)
		d.must(err)
		return warnings
	}

	recoverCluster()
	stale.conf.Node.Pool = "c"
	rejoin(stale)
	d.awaitRefusal(n1, "node "+staleName+" of another pool keeps one, which may be stale", "pool", "recover", "b", "--yes")
	if warnings := switchTo("b", staleName); !strings.Contains(warnings, "continues in pool c") || strings.Contains(warnings, lacksData) {
		t.Errorf("the first switch warns %q", warnings)
	}
	d.wantFile(stale, "far")
	d.exec(n1, "pool", "recover", "c", "--accept", "--yes")

	rejoin(voter)
	d.await(n1, "node "+voterName+" keeps a newer replica", "pool", "recover", "c", "--dry-run")
	d.stop(stale)
	d.wantOutput(switchTo("c", voterName), lacksData)
	d.await(n1, "/far/newer", "find", "/far")
	d.exec(n1, "pool", "recover", "b", "--accept", "--yes")

	// The hold of a later recovery does not bring back what was collected before it.
	recoverCluster()
	rejoin(voter)
	d.await(n1, "/far/newer", "find", "/far")
	rejoin(stale)
	d.wantOutput(switchTo("b", staleName, "--volume", "far", "--index", d.lastIndex(staleName, "kept")), lacksData)
}
