package systest

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/serverproc"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/bench"
)

const sizeConfig = `
node: {name: n%[1]d, data: %[2]s/data, disks: [%[2]s/disk]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:2049"], admin: %[2]s/admin.sock}
store: {segment_size: 16MiB, reserve: 16MiB, high_water: 100%%}
repair: {high_water: 100%%}
cache: {data: 16MiB, metadata: 64MiB, dirty: 16MiB}
`

// TestAgainstClusterSize grows a cluster with four volumes to each of HAWSER_COMPARE_NODES,
// and prints its idle load and the cost of a commit. The nodes after the third have first
// only the data role, and then all roles.
func TestAgainstClusterSize(t *testing.T) {
	runs := compareRuns(t)
	var sizes []int
	for text := range strings.SplitSeq(cmp.Or(os.Getenv("HAWSER_COMPARE_NODES"), "3,12,30"), ",") {
		n, err := strconv.Atoi(text)
		if sizes = append(sizes, n); err != nil || n < 3 || !slices.IsSorted(sizes) {
			t.Fatalf("HAWSER_COMPARE_NODES: got %q, want ascending numbers from 3 on", text)
		}
	}
	for _, roles := range []string{"data", "meta,data,nfs"} {
		t.Run(strings.ReplaceAll(roles, ",", "-"), func(t *testing.T) {
			started := 0
			c := startNodes(t, slices.Max(sizes), 0, sizeConfig, func(dir string) {
				if started++; started > 3 {
					withEnv(t, "HAWSER_NODE_ROLES="+roles)(dir)
				}
			})
			c.initCompared("--name", "size")
			c.grow(1, 3)
			for i := range 3 {
				c.must(1, "volume", "create", fmt.Sprint("v", i))
			}
			joined := 3
			for _, n := range sizes {
				c.grow(joined, n)
				joined = n
				t.Logf("%2d nodes: %s; %s", n, c.idleLoad(n), c.commitCost(n, runs))
			}
		})
	}
}

// grow joins the nodes after from, up to n, and waits until the groups have settled.
func (c *testCluster) grow(from, n int) {
	for i := from + 1; i <= n; i++ {
		c.join(i)
	}
	c.wait(testtier.Guard, "the cluster to settle", func() error {
		s, err := c.status(n)
		if err != nil || len(s.Cluster.Problems) > 0 {
			return fmt.Errorf("%v %q", err, s.Cluster.Problems)
		}
		for _, g := range s.Cluster.Groups {
			voters := 0
			for _, m := range g.Members {
				if m.Voter {
					voters++
				}
			}
			if voters < 3 || voters%2 == 0 {
				return fmt.Errorf("group %d has the members %v", g.ID, g.Members)
			}
		}
		return nil
	})
}

// resourceUse holds counters summed over several nodes.
type resourceUse struct{ seconds, cpu, sent, packets float64 }

// useDuring returns what the first n nodes use while do runs.
func (c *testCluster) useDuring(n int, do func()) (u resourceUse) {
	add := func(sign float64) {
		for _, node := range c.nodes[:n] {
			text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", node.Cmd.Process.Pid))
			if err != nil {
				c.t.Fatal(err)
			}
			_, counters, _ := strings.Cut(string(text), "eth0:")
			var sent, packets float64
			if _, err := fmt.Sscan(strings.Join(strings.Fields(counters)[8:], " "), &sent, &packets); err != nil {
				c.t.Fatal(err)
			}
			u.cpu, u.sent, u.packets = u.cpu+sign*cpuSeconds(c.t, node.Cmd), u.sent+sign*sent, u.packets+sign*packets
		}
	}
	add(-1)
	begun := time.Now()
	do()
	u.seconds = time.Since(begun).Seconds()
	add(1)
	return u
}

func (c *testCluster) idleLoad(n int) string {
	time.Sleep(3 * time.Second) // repair creates replica sets for the new stores
	u := c.useDuring(n, func() { time.Sleep(4 * time.Second) })
	per := u.seconds * float64(n)
	return fmt.Sprintf("idle, per node: %.1f kB/s, %.0f packets/s, %.1f%% of a core", u.sent/1e3/per, u.packets/per, 100*u.cpu/per)
}

// commitCost creates files one at a time on the leader of main. The cost per log entry is
// that of the whole cluster, and includes its idle load.
func (c *testCluster) commitCost(n, runs int) string {
	leader := c.leader(1)
	applied := func() uint64 {
		return decodeJSON[serverproc.Status](c.t, c.must(leader, "status", "-o", "json")).Cluster.Groups[1].Applied
	}
	before := applied()
	var out []byte
	var err error
	u := c.useDuring(n, func() {
		args := fmt.Sprintf("bench nfs %s/main -o json --workloads create --jobs 1 --files 200 --warmup 0 --duration 500ms --runs %d", c.lab.HostAddr(leader), runs)
		out, err = c.lab.Command(c.t.Context(), leader, hawser, strings.Fields(args)...).Output()
	})
	if err != nil {
		c.t.Fatalf("bench nfs: %v", err)
	}
	entries := float64(applied() - before)
	r := decodeJSON[struct{ Workloads []bench.WorkloadReport }](c.t, string(out)).Workloads[0].Results[0]
	return fmt.Sprintf("create: p50 %.2f ms, p99 %.2f ms; per commit: %.2f ms of CPU, %.1f kB", r.P50.Median/1e3, r.P99.Median/1e3, 1e3*u.cpu/entries, u.sent/1e3/entries)
}

// With four nodes, n1, n2 and n3 vote in group 0 and main, and n1, n2 and n4 in the
// second volume. So only that one loses its quorum with n2 and n4.
func TestFailoverWithoutVolumeQuorum(t *testing.T) {
	testtier.FullOnly(t)
	c := startNodes(t, 4, 1, nodeConfig)
	c.must(1, "cluster", "init", "--insecure", "--name", "c")
	c.grow(1, 3)
	c.grow(3, 4)
	c.must(4, "volume", "create", "other")
	c.must(1, "address", "add", floating(1)+"/24")
	c.wait(testtier.Guard, "the address to move", func() error {
		_, err := c.admin(1, "address", "move", floating(1), "n4")
		return err
	})
	k := c.client(1, "512M")
	k.run(testtier.Guard, "mount -t nfs4 "+floating(1)+":/ /mnt/nfs; cd /mnt/nfs; echo 1 >main/f; echo 1 >other/f")
	c.killAll(2, 4)
	k.run(testtier.Guard, "echo 2 >>/mnt/nfs/main/f")
	if out := c.must(c.server(floating(1)), "status"); !strings.Contains(out, "clients of volume other wait") {
		t.Errorf("no deferred fence in\n%s", out)
	}
	c.start(2)
	out := k.run(testtier.Guard, "cd /mnt/nfs; echo 2 >>other/f; echo 3 >/proc/sys/vm/drop_caches; cat main/f other/f")
	if got := strings.Join(strings.Fields(out), ""); got != "1212" {
		t.Errorf("the files hold %q, want 1212", got)
	}
}
