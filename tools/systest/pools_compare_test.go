package systest

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/serverproc"
)

const (
	poolSize = 3 // nodes
	// steadyRate is a number of creates a second that four pools can each sustain on two cores. The
	// cost of a commit depends on the group's rate, so only equal rates compare like with like.
	steadyRate = 50
)

// A pooledCluster grows by one pool at a time. Pool p, from 1 on, has three nodes with all roles,
// and one volume, whose id is p.
type pooledCluster struct {
	*testCluster
	pools  int // that have joined
	work   string
	period time.Duration // of one measurement
}

// TestAgainstPoolCount grows a cluster to 1, 2 and 4 pools, or to each of HAWSER_COMPARE_POOLS.
// It prints the CPU time of a commit, and the rate of creates when each node may use only
// HAWSER_COMPARE_CPU percent of a core, both also relative to one pool. Each run lasts for
// HAWSER_COMPARE_PERIOD. It fails if a node stores metadata of another pool.
func TestAgainstPoolCount(t *testing.T) {
	runs, percent := compareRuns(t), numbersIn(t, "HAWSER_COMPARE_CPU", "10")[0]
	counts := numbersIn(t, "HAWSER_COMPARE_POOLS", "1,2,4")
	period, err := time.ParseDuration(cmp.Or(os.Getenv("HAWSER_COMPARE_PERIOD"), "3s"))
	if err != nil || counts[0] != 1 || !slices.IsSorted(counts) {
		t.Fatalf("want a duration in HAWSER_COMPARE_PERIOD (%v), and ascending numbers from 1 on in HAWSER_COMPARE_POOLS", err)
	}
	c := &pooledCluster{testCluster: startPoolNodes(t, slices.Max(counts)), period: period}
	c.work, _ = c.workProgram()
	var first poolFigures
	for _, pools := range counts {
		for c.pools < pools {
			c.addPool()
		}
		nodes, f := poolSize*pools, poolFigures{}
		idle := c.idleLoad(nodes)
		for range runs {
			f.one = append(f.one, c.commitTime(1, 0))
			f.steady = append(f.steady, c.commitTime(pools, steadyRate))
			f.all = append(f.all, c.commitTime(pools, 0))
		}
		c.withCPULimit(percent, func() {
			for range runs {
				f.rate = append(f.rate, c.createRate())
			}
		})
		if pools == 1 {
			first = f
		}
		t.Logf("%d pools, %d front-ends: %s", pools, nodes, idle)
		report := func(load string, got, base []float64) {
			t.Logf("  CPU per commit, %s: %.2f ms, %.2f times that of one pool (target: at most 1.25); runs %.2f", load, median(got), median(got)/median(base), got)
		}
		report("one writer and the other pools idle", f.one, first.one)
		report("a steady writer in each pool", f.steady, first.steady)
		report("a writer at full speed in each pool", f.all, first.all)
		t.Logf("  creates per second at %d%% of a core per node: %.0f, %.2f of linear (target: at least 0.85)", percent, median(f.rate), median(f.rate)/median(first.rate)/float64(pools))
		t.Logf("  metadata: %s", c.checkMetadata())
	}
}

// poolFigures holds the result of each run.
type poolFigures struct{ one, steady, all, rate []float64 }

func numbersIn(t *testing.T, variable, fallback string) (numbers []int) {
	for text := range strings.SplitSeq(cmp.Or(os.Getenv(variable), fallback), ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			t.Fatalf("%s: got %q, want a positive number", variable, text)
		}
		numbers = append(numbers, n)
	}
	return numbers
}

func poolOfNode(i int) int { return (i-1)/poolSize + 1 }

func poolVolume(pool int) string {
	if pool == 1 {
		return "main"
	}
	return fmt.Sprint("v", pool)
}

// startPoolNodes starts the nodes of several pools, which belong to no cluster yet.
func startPoolNodes(t *testing.T, pools int) *testCluster {
	started := 0
	return startNodes(t, poolSize*pools, 0, sizeConfig, func(dir string) {
		started++
		withEnv(t, fmt.Sprint("HAWSER_NODE_POOL=p", poolOfNode(started)))(dir)
	})
}

func (c *pooledCluster) addPool() {
	joined := poolSize * c.pools
	if c.pools++; c.pools == 1 {
		c.initCompared("--name", "pools")
		c.grow(1, poolSize)
		return
	}
	c.grow(joined, joined+poolSize)
	c.must(1, "volume", "create", poolVolume(c.pools), "--pool", fmt.Sprint("p", c.pools))
	c.grow(joined+poolSize, joined+poolSize)
}

// flood creates files through some nodes, each in its pool's volume, and returns the total rate.
func (c *pooledCluster) flood(nodes []int, jobs, perSecond int) float64 {
	var targets []string
	for _, i := range nodes {
		targets = append(targets, c.lab.HostAddr(i)+":2049/"+poolVolume(poolOfNode(i)))
	}
	out, err := c.lab.Command(c.t.Context(), 1, c.work, "flood", strings.Join(targets, ","), fmt.Sprint(jobs), fmt.Sprint(c.period.Milliseconds()), fmt.Sprint(perSecond)).CombinedOutput()
	if err != nil {
		c.t.Fatalf("work flood: %v: %s", err, out)
	}
	return decodeJSON[float64](c.t, string(out))
}

// commitTime creates files one at a time on the leaders of the first pools' volumes. It returns
// the CPU time of all nodes per log entry in ms, which includes their idle load.
func (c *pooledCluster) commitTime(pools, perSecond int) float64 {
	var leaders []int
	for p := 1; p <= pools; p++ {
		leaders = append(leaders, c.leaderOf(1, uint32(p)))
	}
	applied := func() (sum uint64) {
		for _, g := range decodeJSON[serverproc.Status](c.t, c.must(1, "status", "-o", "json")).Cluster.Groups[1:] {
			sum += g.Applied
		}
		return sum
	}
	before := applied()
	u := c.useDuring(poolSize*c.pools, func() { c.flood(leaders, 1, perSecond) })
	entries := float64(applied() - before)
	c.t.Logf("%d writers: %.0f commits a second", pools, entries/u.seconds)
	return 1e3 * u.cpu / entries
}

// createRate keeps every node busy with creates.
func (c *pooledCluster) createRate() float64 {
	var nodes []int
	for i := range poolSize * c.pools {
		nodes = append(nodes, i+1)
	}
	return c.flood(nodes, 8, 0)
}

// withCPULimit runs do while each server may use only part of a core. The period of the limit is
// short, so that a throttled node misses no heartbeat.
func (c *pooledCluster) withCPULimit(percent int, do func()) {
	const period = 20_000 // µs
	quota := fmt.Sprint(period * percent / 100)
	root, limits := "/sys/fs/cgroup/cpu", [][2]string{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", quota}}
	if _, err := os.Stat(filepath.Join(root, limits[0][0])); err != nil { // cgroup v2
		root, limits = "/sys/fs/cgroup", [][2]string{{"cpu.max", fmt.Sprint(quota, " ", period)}}
	}
	must := func(err error) {
		if err != nil {
			c.t.Fatalf("limiting the CPU time of the nodes needs the cgroup controller cpu: %v", err)
		}
	}
	for _, node := range c.nodes[:poolSize*c.pools] {
		pid := strconv.Itoa(node.Cmd.Process.Pid)
		group := filepath.Join(root, "hawser-test-"+pid)
		must(os.Mkdir(group, 0o755))
		defer func() {
			_ = os.WriteFile(filepath.Join(root, "cgroup.procs"), []byte(pid), 0) // it fails if the server has exited
			must(os.Remove(group))
		}()
		for _, setting := range append(limits, [2]string{"cgroup.procs", pid}) {
			must(os.WriteFile(filepath.Join(group, setting[0]), []byte(setting[1]), 0))
		}
	}
	do()
}

// checkMetadata checks that each node has only group 0 and its pool's volume, and describes their size.
func (c *pooledCluster) checkMetadata() string {
	var sizes []int64
	for i := 1; i <= poolSize*c.pools; i++ {
		dir := c.path(i, "data/groups")
		entries, err := os.ReadDir(dir)
		var groups []int
		for _, e := range entries {
			id, _ := strconv.Atoi(e.Name())
			groups = append(groups, id)
		}
		if want := []int{0, poolOfNode(i)}; err != nil || !slices.Equal(groups, want) {
			c.t.Errorf("node n%d has the groups %v (%v), want %v", i, entries, err, want)
		}
		var size int64
		_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil { // compactions remove files meanwhile
				size += info.Size()
			}
			return nil
		})
		sizes = append(sizes, size)
	}
	return fmt.Sprintf("each node has group 0 and its pool's volume, in %d to %d MiB with their logs", slices.Min(sizes)>>20, slices.Max(sizes)>>20)
}
