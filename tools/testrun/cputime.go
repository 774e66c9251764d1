package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
)

const (
	// sampleInterval is the time between two readings of the processes' CPU time.
	sampleInterval = 500 * time.Millisecond
	// clockTick is the unit of the times in /proc/PID/stat.
	clockTick = 10 * time.Millisecond
	// listedTests is the length of the list of the slowest tests.
	listedTests = 30
)

// A timing says where the time of a top-level test went.
type timing struct {
	Test string
	// Took leaves out the time in which a parallel test waited for its turn.
	Took, CPU time.Duration
	// Shared means that other tests of the same program ran meanwhile, so that CPU is partly an estimate.
	Shared bool
}

// A cpuMeter charges the CPU time of each test program to the tests that it is running. A child, such
// as a server or a guest, belongs to the test whose name is in its arguments, as it is in the path of
// a temporary directory. The tests share the remaining time equally. It is safe for concurrent use.
type cpuMeter struct {
	mu      sync.Mutex
	running map[string]map[string]bool // by package, the tests and subtests that have begun and not paused
	timings map[testID]*timing
	used    map[int]time.Duration // by process, the CPU time at the last sample
	sampled time.Time
}

func newCPUMeter() *cpuMeter {
	return &cpuMeter{running: map[string]map[string]bool{}, timings: map[testID]*timing{}, sampled: time.Now()}
}

// follow notes which tests are running.
func (m *cpuMeter) follow(e event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch e.Action {
	case "start":
		m.running[e.Package] = map[string]bool{}
	case "run", "cont":
		if tests := m.running[e.Package]; tests != nil {
			tests[e.Test] = true
		}
	case "pause", "pass", "fail", "skip":
		delete(m.running[e.Package], e.Test)
	}
}

// watch takes samples until done is closed.
func (m *cpuMeter) watch(done <-chan struct{}) {
	for tick := time.Tick(sampleInterval); ; {
		select {
		case <-tick:
			m.sample(testPrograms())
		case <-done:
			return
		}
	}
}

// A process is a test program or one of its children.
type process struct {
	pid  int
	args string
	cpu  time.Duration // with that of its descendants
}

// A testProgram is a process that `go test` has started.
type testProgram struct {
	process
	dir      string // that of its package
	children []process
}

func (m *cpuMeter) sample(programs []testProgram) {
	m.mu.Lock()
	defer m.mu.Unlock()
	elapsed := time.Since(m.sampled)
	m.sampled = time.Now()
	before := m.used
	m.used = map[int]time.Duration{}
	usedSince := func(p process) time.Duration {
		m.used[p.pid] = max(p.cpu, before[p.pid]) // an orphan takes its time with it
		return m.used[p.pid] - before[p.pid]
	}
	for _, p := range programs {
		tests := m.activeIn(p.dir)
		common, own := usedSince(p.process), map[testID]time.Duration{}
		for _, child := range p.children {
			used := usedSince(child)
			if i := slices.IndexFunc(tests, func(id testID) bool { return strings.Contains(child.args, id.name) }); i >= 0 {
				own[tests[i]] += used
				common -= used
			}
		}
		for _, id := range tests {
			t := cmp.Or(m.timings[id], &timing{Test: id.String()})
			t.Took += elapsed
			t.CPU += own[id] + max(0, common)/time.Duration(len(tests))
			t.Shared = t.Shared || len(tests) > 1
			m.timings[id] = t
		}
	}
}

// activeIn returns the top-level tests that the program in a directory is running. Longer names come
// first, because they may contain shorter ones.
func (m *cpuMeter) activeIn(dir string) (active []testID) {
	root, _ := os.Getwd() // without it, no directory matches
	pkg := module + strings.TrimPrefix(dir, root)
	for test := range m.running[pkg] {
		name, _, _ := strings.Cut(test, "/")
		if id := (testID{pkg, name}); !slices.Contains(active, id) {
			active = append(active, id)
		}
	}
	slices.SortFunc(active, func(a, b testID) int { return len(b.name) - len(a.name) })
	return active
}

// slowest returns the timings of the slowest tests.
func (m *cpuMeter) slowest() (all []timing) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.timings {
		all = append(all, *t)
	}
	return slowest(all)
}

func slowest(timings []timing) []timing {
	slices.SortFunc(timings, func(a, b timing) int { return cmp.Compare(b.Took, a.Took) })
	return timings[:min(len(timings), listedTests)]
}

// runSlowest runs a command that calls `go test -json`, and prints its slowest tests.
func runSlowest(out io.Writer, dir string, command []string) error {
	log, err := createLog(out, dir, "slowest")
	if err != nil {
		return err
	}
	defer log.Close()
	a := newAttempt(io.Discard, log, "slowest", command)
	a.run()
	printSlowest(out, a.meter.slowest())
	return a.err
}

func printSlowest(out io.Writer, timings []timing) {
	if len(timings) == 0 {
		return
	}
	fmt.Fprintf(out, "The slowest tests, in seconds (~ marks CPU time that is partly a share of that of parallel tests):\n%6s %6s  %7s\n", "total", "CPU", "waiting")
	for _, t := range slowest(timings) {
		mark := " "
		if t.Shared {
			mark = "~"
		}
		fmt.Fprintf(out, "%6.1f %6.1f%s %7.1f  %s\n", t.Took.Seconds(), t.CPU.Seconds(), mark, max(0, t.Took-t.CPU).Seconds(), t.Test)
	}
}

// testPrograms returns the test programs among this process's descendants. It leaves out processes
// that end while it reads.
func testPrograms() (programs []testProgram) {
	processes, _ := procfs.AllProcs()
	children := map[int][]procfs.ProcStat{}
	for _, p := range processes {
		if stat, err := p.Stat(); err == nil {
			children[stat.PPID] = append(children[stat.PPID], stat)
		}
	}
	var cpu func(procfs.ProcStat) time.Duration
	cpu = func(p procfs.ProcStat) time.Duration {
		total := time.Duration(int(p.UTime+p.STime)+p.CUTime+p.CSTime) * clockTick
		for _, child := range children[p.PID] {
			total += cpu(child)
		}
		return total
	}
	for queue := slices.Clone(children[os.Getpid()]); len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		path, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", p.PID))
		if !strings.HasSuffix(path, ".test") {
			queue = append(queue, children[p.PID]...)
			continue
		}
		dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", p.PID))
		program := testProgram{pid: p.PID, cpu: cpu(p), dir: dir}
		for _, child := range children[p.PID] {
			args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", child.PID))
			program.children = append(program.children, process{child.PID, string(args), cpu(child)})
		}
		programs = append(programs, program)
	}
	return programs
}
