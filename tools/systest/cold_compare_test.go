package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const (
	coldNodes   = 6
	coldLatency = 5 * time.Millisecond
)

// A coldJob is a workload on a dataset of the work program.
type coldJob struct {
	name, dir         string
	dirs, files, size int // files counts those of one directory
	unit              int // the bytes that count as 1 in the rate
	readers           int
	shuffled          bool
}

// Each job has its own files, so that no job warms the data of the next.
var (
	coldReads = []coldJob{
		{name: "files of a shuffled epoch", dir: "data/train", dirs: 16, files: 125, size: 112 << 10, unit: 112 << 10, readers: 8, shuffled: true},
		{name: "files of an epoch in order", dir: "data/test", dirs: 4, files: 200, size: 112 << 10, unit: 112 << 10, readers: 1},
		{name: "MiB of a model", dir: "data/model", dirs: 1, files: 2, size: 192 << 20, unit: 1 << 20, readers: 1},
	}
	coldCheckpoint = coldJob{name: "MiB of a checkpoint", dirs: 4, files: 1, size: 32 << 20, unit: 1 << 20, readers: 4}
)

func checkpointOfTurn(turn int) coldJob {
	job := coldCheckpoint
	job.dir = fmt.Sprint("checkpoints/", turn)
	return job
}

func (j coldJob) bytes() float64 { return float64(j.dirs * j.files * j.size) }

func (j coldJob) writeArgs() string {
	return fmt.Sprintf("dataset-write %s %d %d %d", j.dir, j.dirs, j.files, j.size)
}

func (j coldJob) readArgs(turn int) string {
	seed := 0
	if j.shuffled {
		seed = turn
	}
	return fmt.Sprintf("dataset-read %s %d %d %d %d %d", j.dir, j.dirs, j.files, j.size, j.readers, seed)
}

// A coldServer is a contender on slow disks.
type coldServer struct {
	contender
	disks       []slowDisk
	cpuSeconds  func(*testing.T) float64
	emptyCaches func() (addr string) // returns the address to mount
	turns       int
}

// TestAgainstCephFSCold runs a training job's reads and checkpoints on six nodes, in turns with
// nfs-ganesha on CephFS with six OSDs. Both have slow disks, keep three copies, encrypt their
// internal traffic, and begin each turn with empty caches. The test checks that all data is
// correct and comes from the disks. It prints ratios and costs, and judges none.
func TestAgainstCephFSCold(t *testing.T) {
	runs := compareRuns(t)
	needKernels(t)
	c, ours := startColdCluster(t)
	theirs := startColdCephFS(c)
	servers := map[contender]*coldServer{ours.contender: ours, theirs.contender: theirs}
	k := c.client(1, "1G")
	for _, s := range servers {
		k.inFreshMount(s.addr, "vers=4.2", "mkdir data checkpoints")
		for _, job := range coldReads {
			k.timeWork(s.addr, job.writeArgs())
		}
	}
	c.must(1, "dataset", "seal", "/main/data")
	c.must(1, "class", "set", "/main/checkpoints", "consistency=relaxed")

	spent := costs{}
	comparison{runs, []contender{ours.contender}, []contender{theirs.contender}}.run(t, func(s contender) rates {
		return servers[s].turn(k, spent)
	})
	spent.log(t)
	for _, s := range servers {
		addr := s.emptyCaches()
		for turn := 1; turn <= runs; turn++ {
			k.timeWork(addr, checkpointOfTurn(turn).readArgs(turn))
		}
	}
}

// turn empties the server's caches and runs each job once.
func (s *coldServer) turn(k *client, spent costs) rates {
	t, r := k.t, rates{}
	s.turns++
	addr := s.emptyCaches()
	measure := func(job coldJob, args string) (readPerByte, writtenPerByte float64) {
		before, cpuBefore := usageOfDisks(t, s.disks), s.cpuSeconds(t)
		seconds := k.timeWork(addr, args)
		after, cpuAfter := usageOfDisks(t, s.disks), s.cpuSeconds(t)
		units := job.bytes() / float64(job.unit)
		r[job.name] = units / seconds
		spent.add(job.name+": ms of the servers' CPU time for each", s.contender, (cpuAfter-cpuBefore)*1000/units)
		spent.add(job.name+": ms of the disks' CPU time for each", s.contender, (after.cpuSeconds-before.cpuSeconds)*1000/units)
		spent.add(job.name+": disk reads for each", s.contender, (after.reads-before.reads)/units)
		spent.add(job.name+": disk writes for each", s.contender, (after.writes-before.writes)/units)
		return (after.bytesRead - before.bytesRead) / job.bytes(), (after.bytesWritten - before.bytesWritten) / job.bytes()
	}
	for _, job := range coldReads {
		read, _ := measure(job, job.readArgs(s.turns))
		spent.add(job.name+": bytes read per byte", s.contender, read)
		if read < 0.98 {
			t.Errorf("%s on %s: only %.2f of the data came from the disks", job.name, s.name, read)
		}
	}
	job := checkpointOfTurn(s.turns)
	_, written := measure(job, job.writeArgs())
	spent.add(job.name+": bytes written per byte", s.contender, written)
	if written < 3 {
		t.Errorf("%s on %s: only %.2f copies reached the disks", job.name, s.name, written)
	}
	t.Logf("turn %d of %s: %v", s.turns, s.name, r)
	return r
}

// timeWork runs the work program in a new mount with 4 MiB of read-ahead, and returns the seconds that it prints.
func (k *client) timeWork(addr, args string) float64 {
	k.t.Helper()
	_, work := k.c.workProgram()
	const readAhead = "echo 4096 >/sys/class/bdi/$(mountpoint -d /mnt/nfs)/read_ahead_kb; "
	return decodeJSON[float64](k.t, k.inFreshMount(addr, "vers=4.2", readAhead+work+" "+args))
}

// coldConfig has the default settings. A node's data and metadata share its slow disk, as those of an OSD do.
const coldConfig = `
node: {name: n%[1]d, data: %[2]s/slow/data, disks: [%[2]s/slow/disk]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:2049"], admin: %[2]s/admin.sock}
`

func startColdCluster(t *testing.T) (*testCluster, *coldServer) {
	s := &coldServer{}
	// The disks are made before the nodes, so that they are removed after the nodes have ended.
	var points []string
	for range coldNodes {
		disk, point := newSlowDisk(t, coldLatency), t.TempDir()
		disk.format(t)
		runHere(t, "mount", disk.device, point)
		t.Cleanup(func() { runHere(t, "umount", point) })
		s.disks = append(s.disks, disk)
		points = append(points, point)
	}
	unused := points
	c := startNodes(t, coldNodes, 1, coldConfig, func(dir string) {
		if err := os.Symlink(unused[0], filepath.Join(dir, "slow")); err != nil {
			t.Fatal(err)
		}
		unused = unused[1:]
	})
	c.must(1, "cluster", "init", "--secure", "--name", t.Name())
	c.joinAll("--token", c.must(1, "cluster", "token"))
	c.must(1, "export", "add", "/main", "*(rw,no_root_squash)")
	s.contender = contender{name: "Hawser", addr: c.lab.HostAddr(1)}
	s.cpuSeconds = c.cpuSeconds
	s.emptyCaches = func() string {
		c.restartCold(points...)
		// Mount a follower. Node 1 has written the datasets, and so has more than its share of them.
		if c.leader(1) == 2 {
			return c.lab.HostAddr(3)
		}
		return c.lab.HostAddr(2)
	}
	return c, s
}

// stopTogether stops all running nodes at once.
func (c *testCluster) stopTogether() {
	var stopping sync.WaitGroup
	for _, n := range c.nodes {
		stopping.Go(func() { c.stop(n.i) })
	}
	stopping.Wait()
}

// restartCold restarts all nodes, and then evicts the files under dirs from the page cache.
func (c *testCluster) restartCold(dirs ...string) {
	c.stopTogether()
	for _, n := range c.nodes {
		if err := c.launch(n.i); err != nil {
			c.t.Fatal(err)
		}
	}
	c.waitHealthy(testtier.Guard)
	for _, dir := range dirs {
		runHere(c.t, "sync", "--file-system", dir)
		runHere(c.t, "find", dir, "-ignore_readdir_race", "-type", "f", "-exec", "dd", "if={}", "iflag=nocache", "count=0", "status=none", ";")
	}
}

func startColdCephFS(c *testCluster) *coldServer {
	s := &coldServer{}
	var devices []string
	for range coldNodes {
		disk := newSlowDisk(c.t, coldLatency)
		s.disks = append(s.disks, disk)
		devices = append(devices, disk.device)
	}
	ceph := c.addPeerHost()
	ceph.startSecureCephFS(devices)
	s.contender = contender{name: "CephFS", addr: ceph.addr}
	s.cpuSeconds = ceph.cpuSeconds
	s.emptyCaches = func() string {
		c.stopTogether() // six idle nodes would take CPU time from Ceph
		ceph.emptyCephCaches()
		for _, device := range devices {
			runHere(c.t, "blockdev", "--flushbufs", device)
		}
		return ceph.addr
	}
	return s
}
