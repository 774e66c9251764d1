package systest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/tools/kclient"
)

const (
	coldCopiesDir = "copies"
	coldCodedDir  = "coded"
	coldLinkRate  = "200mbit"
	coldSample    = 112 << 10 // the bytes of a small file
)

// A coldRoute is the way in which a job reaches a system.
type coldRoute int

const (
	byOwnClient    coldRoute = iota // through one front-end
	byKernel                        // through one front-end
	byPNFS                          // with the kernel, through all nodes if the system has pNFS
	byLimitedLinks                  // with the project's own client, through all front-ends
)

// A coldJob reads a dataset of the work program, or writes one with a thread for each directory.
type coldJob struct {
	name, dir         string
	route             coldRoute
	dirs, files, size int // files counts those of one directory
	readers           int // 0 for a checkpoint
	shuffled          bool
}

// The jobs with pNFS come last. Each job has its own files, so that no job warms the data of the next. The warm-ups are not
// measured. They let new processes connect to each other and allocate their buffers.
var (
	coldWarmUps = []coldJob{
		{name: "MiB of a warm-up read", dir: "warm-up", dirs: 32, files: 1, size: 4 << 20, readers: 32},
		{name: "MiB of a warm-up write", dir: coldCopiesDir + "/warm-up", dirs: 32, files: 1, size: 4 << 20},
	}
	coldJobs = []coldJob{
		{name: "files of a shuffled epoch", dir: "train", route: byKernel, dirs: 32, files: 125, size: coldSample, readers: 8, shuffled: true},
		{name: "files of an epoch in order", dir: "test", route: byKernel, dirs: 8, files: 150, size: coldSample, readers: 1},
		{name: "MiB of a model", dir: "model", route: byKernel, dirs: 2, files: 1, size: 512 << 20, readers: 1},
		{name: "files of a shuffled epoch, 64 threads", dir: "train64", dirs: 64, files: 125, size: coldSample, readers: 64, shuffled: true},
		{name: "MiB of a model, 64 threads", dir: "model64", dirs: 64, files: 1, size: 24 << 20, readers: 64},
		{name: "MiB of a checkpoint", dir: coldCopiesDir + "/kernel", route: byKernel, dirs: 4, files: 1, size: 128 << 20},
		{name: "MiB of a checkpoint, 64 threads", dir: coldCopiesDir + "/threads", dirs: 64, files: 1, size: 12 << 20},
		{name: "MiB of a checkpoint, limited links", dir: coldCopiesDir + "/links", route: byLimitedLinks, dirs: 64, files: 1, size: 4 << 20},
		{name: "MiB of a checkpoint, limited links, 4+2", dir: coldCodedDir + "/links", route: byLimitedLinks, dirs: 64, files: 1, size: 4 << 20},
		{name: "MiB of a model, pNFS", dir: "model-pnfs", route: byPNFS, dirs: 2, files: 1, size: 512 << 20, readers: 1},
		{name: "MiB of a checkpoint, pNFS", dir: coldCopiesDir + "/pnfs", route: byPNFS, dirs: 4, files: 1, size: 128 << 20},
	}
)

func (j coldJob) writes() bool { return j.readers == 0 }

func (j coldJob) bytes() float64 { return float64(j.dirs * j.files * j.size) }

// units returns what the job's rate counts: small files, or else MiB.
func (j coldJob) units() float64 { return j.bytes() / float64(min(j.size, 1<<20)) }

// leastDiskBytes returns how many bytes the disks must transfer for each byte of the job.
func (j coldJob) leastDiskBytes() float64 {
	switch {
	case !j.writes():
		return 0.98
	case strings.HasPrefix(j.dir, coldCodedDir):
		return 1.5
	}
	return 3
}

// inTurn gives a checkpoint the directory of a turn.
func (j coldJob) inTurn(turn int) coldJob {
	if j.writes() {
		j.dir += fmt.Sprint(turn)
	}
	return j
}

// shrunk divides the number of small files, or the size of large ones.
func (j coldJob) shrunk(divisor int) coldJob {
	if j.files > 1 {
		j.files = max(1, j.files/divisor)
	} else {
		j.size = max(1<<20, j.size/divisor)
	}
	return j
}

func (j coldJob) writeArgs(servers string) string {
	return fmt.Sprintf("train-write %s %s %d %d %d", servers, j.dir, j.dirs, j.files, j.size)
}

func (j coldJob) readArgs(servers string, turn int) string {
	seed := 0
	if j.shuffled {
		seed = turn
	}
	return fmt.Sprintf("train-read %s %s %d %d %d %d %d", servers, j.dir, j.dirs, j.files, j.size, cmp.Or(j.readers, j.dirs), seed)
}

func (j coldJob) args(servers string, turn int) string {
	if j.writes() {
		return j.writeArgs(servers)
	}
	return j.readArgs(servers, turn)
}

// TestAgainstCephFSCold runs a training job's reads and checkpoints on six nodes, in turns with
// nfs-ganesha on CephFS with six OSDs. Both have slow disks, encrypt their internal traffic, and
// begin each turn with new processes and empty caches. The test checks that all data is correct
// and comes from the disks. It prints ratios and costs, and judges none.
//
// HAWSER_COMPARE_WITH names a second Hawser program, which then takes turns too.
// HAWSER_COMPARE_SECONDS omits further turns that would end later. HAWSER_COMPARE_SHRINK divides the jobs' sizes.
func TestAgainstCephFSCold(t *testing.T) {
	runs := compareRuns(t)
	deadline := time.Now().Add(time.Duration(numberInEnv(t, "HAWSER_COMPARE_SECONDS", 3600)) * time.Second)
	b := newColdBench(t)
	m := comparison{hawser: []contender{b.add("Hawser", newColdHawser(t, b.lab, hawser))}}
	if other := os.Getenv("HAWSER_COMPARE_WITH"); other != "" {
		m.hawser = append(m.hawser, b.add("other", newColdHawser(t, b.lab, other)))
	}
	m.peers = []contender{b.add("CephFS", newColdCeph(t, b.lab))}
	b.kernel = (&testCluster{t: t, lab: b.lab}).client(1, "1G")

	results := turnRates{}
	var lastTurn time.Duration
	for b.turn == 0 || b.turn < runs && time.Until(deadline) > lastTurn {
		b.turn++
		began := time.Now()
		m.takeTurn(t, results, b.runJobs)
		lastTurn = time.Since(began)
	}
	b.logf("the medians of %d turns:", b.turn)
	m.report(t, results)
	b.spent.log(t)
	b.logf("the measurements have ended")
	for _, s := range slices.Concat(m.hawser, m.peers) {
		b.verifyCheckpoints(s)
	}
}

func numberInEnv(t *testing.T, name string, unset int) int {
	text := cmp.Or(os.Getenv(name), strconv.Itoa(unset))
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s=%s: want a positive number", name, text)
	}
	return n
}

// A coldBench runs the jobs on each of its systems.
type coldBench struct {
	t       *testing.T
	lab     *kclient.Lab
	kernel  *client
	began   time.Time
	jobs    []coldJob
	systems map[contender]coldSystem
	turn    int  // from 1
	layouts bool // the running system offers pNFS
	spent   costs
}

func newColdBench(t *testing.T) *coldBench {
	b := &coldBench{t: t, lab: newLab(t, coldNodes, 1), began: time.Now(), systems: map[contender]coldSystem{}, spent: costs{}}
	for _, job := range coldJobs {
		b.jobs = append(b.jobs, job.shrunk(numberInEnv(t, "HAWSER_COMPARE_SHRINK", 1)))
	}
	return b
}

func (b *coldBench) logf(format string, args ...any) {
	fmt.Fprintf(b.t.Output(), "[%3.0f s] %s\n", time.Since(b.began).Seconds(), fmt.Sprintf(format, args...))
}

// add writes the datasets to a new system through its first host, and stops the system.
func (b *coldBench) add(name string, system coldSystem) contender {
	b.logf("%s runs", name)
	var writing errgroup.Group
	var datasets []string
	for _, job := range slices.Concat(coldWarmUps, b.jobs) {
		if !job.writes() {
			datasets = append(datasets, job.dir)
			writing.Go(func() error {
				_, err := b.work(job.writeArgs(b.servers(1)))
				return err
			})
		}
	}
	if err := writing.Wait(); err != nil {
		b.t.Fatal(err)
	}
	for _, empty := range []string{coldCopiesDir, coldCodedDir} {
		b.timeWork(coldJob{dir: empty}.writeArgs(b.servers(1)))
	}
	system.tune(datasets)
	b.logf("%s has the datasets", name)
	system.stop()
	s := contender{name: name}
	b.systems[s] = system
	return s
}

// servers returns the work program's name for the NFS servers of some hosts.
func (b *coldBench) servers(hosts ...int) string {
	var addrs []string
	for _, i := range hosts {
		addrs = append(addrs, b.lab.HostAddr(i)+":2049")
	}
	return strings.Join(addrs, ",")
}

// work runs the work program on the lab's bridge.
func (b *coldBench) work(args string) (string, error) {
	program, err := buildWork()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(b.t.Context(), 20*time.Minute)
	defer cancel()
	out, err := b.lab.Command(ctx, 0, program, strings.Fields(args)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("work %s: %w\n%s", args, err, out)
	}
	return string(out), nil
}

// timeWork runs the work program on the lab's bridge, and returns the seconds that it prints.
func (b *coldBench) timeWork(args string) float64 {
	out, err := b.work(args)
	if err != nil {
		b.t.Fatal(err)
	}
	return decodeJSON[float64](b.t, out)
}

// timeWork runs the work program in a new mount with 4 MiB of read-ahead, and returns the seconds that it prints.
// The mount must use pNFS if layouts is set, and must not otherwise.
func (k *client) timeWork(addr, args string, layouts bool) float64 {
	k.t.Helper()
	_, work := k.c.workProgram()
	const readAhead = "echo 4096 >/sys/class/bdi/$(mountpoint -d /mnt/nfs)/read_ahead_kb; "
	const deviceCalls = `; awk '$1 == "GETDEVICEINFO:" { n += $2 } END { print n + 0 }' /proc/self/mountstats`
	out := k.inFreshMount(addr, "vers=4.2", readAhead+work+" "+args+deviceCalls)
	var seconds, calls float64
	if _, err := fmt.Sscan(out, &seconds, &calls); err != nil {
		k.t.Fatalf("no figures in %q: %v", out, err)
	}
	if (calls > 0) != layouts {
		k.t.Errorf("%s asked for %.0f pNFS devices, but pNFS is %v", args, calls, layouts)
	}
	return seconds
}

// timeJob runs a job of this turn, and returns its seconds.
func (b *coldBench) timeJob(job coldJob, frontEnd int) float64 {
	job = job.inTurn(b.turn)
	switch job.route {
	case byKernel, byPNFS:
		return b.kernel.timeWork(b.lab.HostAddr(frontEnd), job.args("mount", b.turn), b.layouts)
	case byLimitedLinks:
		var hosts []int
		for i := 1; i <= coldNodes; i++ {
			hosts = append(hosts, i)
			b.check(b.lab.Shape(i, coldLinkRate))
			defer func() { b.check(b.lab.Unshape(i)) }()
		}
		return b.timeWork(job.args(b.servers(hosts...), b.turn))
	}
	return b.timeWork(job.args(b.servers(frontEnd), b.turn))
}

func (b *coldBench) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// runJobs starts a system with empty caches, runs each job once, and stops the system.
func (b *coldBench) runJobs(s contender) rates {
	system := b.systems[s]
	b.logf("turn %d, %s starts", b.turn, s.name)
	frontEnd := system.start()
	system.evict()
	b.logf("turn %d, %s warms up", b.turn, s.name)
	for _, job := range coldWarmUps {
		b.timeJob(job, frontEnd)
	}
	r := rates{}
	for _, job := range b.jobs {
		if job.route == byPNFS && !b.layouts {
			b.layouts = system.setPNFS(frontEnd, true)
		}
		maps.Copy(r, b.measure(s, job, frontEnd))
	}
	if b.layouts {
		system.setPNFS(frontEnd, false)
		b.layouts = false
	}
	b.logf("turn %d, %s stops", b.turn, s.name)
	system.stop()
	return r
}

// measure returns a job's rate and CPU time, and records its costs. These include the client's mount and unmount.
func (b *coldBench) measure(s contender, job coldJob, frontEnd int) rates {
	before := usageOf(b.t, b.systems[s])
	seconds := b.timeJob(job, frontEnd)
	after := usageOf(b.t, b.systems[s])

	diskBytes := after.disks.bytesRead - before.disks.bytesRead
	diskRequests := after.disks.reads - before.disks.reads
	if job.writes() {
		diskBytes = after.disks.bytesWritten - before.disks.bytesWritten
		diskRequests = after.disks.writes - before.disks.writes
	}
	if diskBytes < job.leastDiskBytes()*job.bytes() {
		b.t.Errorf("%s on %s: the disks transferred only %.2f bytes per byte", job.name, s.name, diskBytes/job.bytes())
	}
	rate := job.units() / seconds
	serverCPU := (after.serverCPU - before.serverCPU) * 1000 / job.units()
	line := fmt.Sprintf("turn %d, %s, %s: %.0f/s for %.1f s", b.turn, s.name, job.name, rate, seconds)
	b.spent.add(job.name+": per second", s, rate)
	for _, cost := range []struct {
		unit  string
		value float64
	}{
		{"servers' CPU ms each", serverCPU},
		{"disks' CPU ms each", (after.disks.cpuSeconds - before.disks.cpuSeconds) * 1000 / job.units()},
		{"machine's CPU ms each", (after.machineCPU - before.machineCPU) * 1000 / job.units()},
		{"disk requests each", diskRequests / job.units()},
		{"disk bytes per byte", diskBytes / job.bytes()},
		{"received bytes per byte", (after.bytesReceived - before.bytesReceived) / job.bytes()},
	} {
		b.spent.add(job.name+": "+cost.unit, s, cost.value)
		line += fmt.Sprintf("; %.2f %s", cost.value, cost.unit)
	}
	b.logf("%s", line)
	return rates{job.name: rate, job.name + cpuSuffix: serverCPU}
}

// verifyCheckpoints reads the checkpoints of all turns from a system with empty caches.
func (b *coldBench) verifyCheckpoints(s contender) {
	system := b.systems[s]
	frontEnd := system.start()
	system.evict()
	for turn := 1; turn <= b.turn; turn++ {
		for _, job := range b.jobs {
			if job.writes() {
				b.timeWork(job.inTurn(turn).readArgs(b.servers(frontEnd), turn))
			}
		}
	}
	system.stop()
	b.logf("the checkpoints on %s are correct", s.name)
}
