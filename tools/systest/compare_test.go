package systest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// compareFiles is how many files are in the directory that is listed.
const compareFiles = 50_000

// TestAgainstGanesha times `ls -l` of a large directory and `find` over a tree through a kernel
// client. It alternates between a Hawser cluster of three nodes and nfs-ganesha on one host. It
// checks the counts and only prints the times.
func TestAgainstGanesha(t *testing.T) {
	runs := compareRuns(t)
	c := startComparedCluster(t, 3, 1)
	c.asConfiguredByDefault()
	here, _ := c.workProgram()
	tree := goroot(t)

	export := t.TempDir()
	fill := exec.Command("sh", "-eu", "-c", `mkdir "$1/many"; "$2" many "$1/many" "$3"; cp -a "$4" "$1/tree"`,
		"fill", export, here, strconv.Itoa(compareFiles), tree)
	if out, err := fill.CombinedOutput(); err != nil {
		t.Fatalf("filling nfs-ganesha's directory: %v\n%s", err, out)
	}
	peer := c.addPeerHost()
	peer.startGanesha("VFS", export)
	leader := c.leader(1)
	// Copy the same files from the bridge to a strict and a relaxed volume.
	c.must(1, "volume", "create", "relaxed", "--consistency", "relaxed")
	for _, volume := range []string{"main", "relaxed"} {
		push := c.lab.Command(context.Background(), 0, here, "push", c.lab.HostAddr(leader)+":2049", volume, export)
		if out, err := push.CombinedOutput(); err != nil {
			t.Fatalf("filling Hawser: %v\n%s", err, out)
		}
	}
	k := c.client(1, "2G")
	c.waitHealthy(time.Minute)

	out, err := exec.Command("sh", "-c", `find "$1" | wc -l`, "count", tree).Output()
	if err != nil {
		t.Fatal(err)
	}
	entries, err := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil {
		t.Fatal(err)
	}
	servers := []struct {
		name, addr, volume string
		cpu                func(*testing.T) float64
	}{
		{"strict", c.lab.HostAddr(leader), "main", c.cpuSeconds},
		{"relaxed", c.lab.HostAddr(leader), "relaxed", c.cpuSeconds},
		{"ganesha", peer.addr, "main", peer.cpuSeconds},
	}
	for _, m := range []struct {
		name, command string
		count         int
		target        float64 // the intended speedup over nfs-ganesha
	}{
		{"ls -l of 50,000 files", "ls -l many | wc -l", compareFiles + 1, 3},
		{"find over the Go tree", "cd tree; find . | wc -l", entries, 1},
	} {
		figures := map[string]*figure{}
		for run := range runs + 1 {
			for _, s := range servers {
				before := s.cpu(t)
				one := k.measure(s.addr, s.volume, "vers=4.2", m.command, m.count)
				cpu := s.cpu(t) - before
				t.Logf("%s: %-7s %6.3f s, of which waiting for %d calls %.3f s; the server's processor %.2f s",
					m.name, s.name, one.cold, one.calls, one.waited, cpu)
				if run == 0 {
					figures[s.name] = &figure{} // the first run only warms the server
					continue
				}
				f := figures[s.name]
				f.took, f.waited, f.cpu = append(f.took, one.cold), append(f.waited, one.waited), append(f.cpu, cpu)
				f.operations = one.operations
			}
		}
		// Measure the client with full caches, which is a lower bound for any server.
		var alone seconds
		for range 3 {
			alone = append(alone, k.measure(servers[0].addr, servers[0].volume, "vers=4.2,actimeo=600", m.command, m.count).warm)
		}
		for _, s := range servers {
			f := figures[s.name]
			t.Logf("%s, %-7s: %s; waiting for replies: %s; the server's processor: %s\n%s",
				m.name, s.name, spread(f.took), spread(f.waited), spread(f.cpu), f.operations)
		}
		t.Logf("%s: the client alone takes %s", m.name, spread(alone))
		g := figures["ganesha"]
		for _, name := range []string{"strict", "relaxed"} {
			h := figures[name]
			verdict := "reached"
			if g.took.median() < m.target*h.took.median() {
				verdict = "NOT REACHED"
			}
			t.Logf("%s: Hawser, %s, is %.2f times as fast as nfs-ganesha (pairs: %s), its replies %.2f times (%s); target %.0f: %s",
				m.name, name, g.took.median()/h.took.median(), pairs(g.took, h.took),
				g.waited.median()/h.waited.median(), pairs(g.waited, h.waited), m.target, verdict)
		}
	}
}

// compareRuns skips the test outside `make compare`, and returns how often to repeat a measurement.
func compareRuns(t *testing.T) int {
	t.Helper()
	if os.Getenv("HAWSER_COMPARE") != "1" {
		t.Skip("a benchmark that needs the peers and an idle machine: run `make compare`")
	}
	text := cmp.Or(os.Getenv("HAWSER_COMPARE_RUNS"), "5")
	runs, err := strconv.Atoi(text)
	if err != nil || runs < 1 {
		t.Fatalf("HAWSER_COMPARE_RUNS=%s: want a number of runs", text)
	}
	return runs
}

// labRule admits every host of a lab.
const labRule = "*(rw,no_root_squash,insecure)"

// startComparedCluster starts a cluster for a comparison. It is secure, as a new cluster is by default.
func startComparedCluster(t *testing.T, n, clients int, prepare ...func(directory string)) *testCluster {
	t.Helper()
	return startComparedClusterOf(t, n, clients, nodeConfig, prepare...)
}

// startComparedClusterOf starts a secure cluster with a given configuration, and exports all its volumes.
func startComparedClusterOf(t *testing.T, n, clients int, config string, prepare ...func(directory string)) *testCluster {
	t.Helper()
	c := startNodes(t, n, clients, config, prepare...)
	c.initCompared("--name", t.Name())
	c.joinAll()
	return c
}

// initCompared creates a secure cluster on node 1, and exports all its volumes.
func (c *testCluster) initCompared(flags ...string) {
	c.t.Helper()
	c.initSecure(flags...)
	c.must(1, "export", "add", "/", labRule)
}

// A figure holds the measurements of one server.
type figure struct {
	took       seconds // with empty client caches
	waited     seconds // time spent waiting for replies, summed over all calls
	cpu        seconds // CPU time of the server's processes
	operations string  // per-operation statistics of the last run
}

type seconds []float64

func (s seconds) median() float64 { return median(s) }

func median(s []float64) float64 {
	sorted := slices.Sorted(slices.Values(s))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func spread(s seconds) string {
	return fmt.Sprintf("%.3f s (%.3f to %.3f)", s.median(), slices.Min(s), slices.Max(s))
}

// pairs formats the ratios of corresponding runs.
func pairs(a, b seconds) string {
	var r []string
	for i := range a {
		r = append(r, fmt.Sprintf("%.2f", a[i]/b[i]))
	}
	return strings.Join(r, " ")
}

type measured struct {
	cold, warm float64 // seconds with empty caches and, if requested, with full ones
	calls      int     // calls in the cold run
	waited     float64 // seconds spent waiting for their replies
	operations string
}

// measure times a command in a new mount of a server's volume. If options set actimeo, it
// immediately times it again with full caches. The command must print the number count.
func (k *client) measure(addr, volume, options, command string, count int) measured {
	k.t.Helper()
	rounds := "1"
	if strings.Contains(options, "actimeo") {
		rounds = "1 2"
	}
	out, err := k.try(10*time.Minute, fmt.Sprintf(`
		mount -t nfs4 -o %s %s:/ /mnt/nfs
		cd /mnt/nfs/%s
		sync; echo 3 >/proc/sys/vm/drop_caches
		# Load the programs into the cache first, but not the files that they will list.
		ls -l /run >/dev/null; find /run -maxdepth 1 | wc -l >/dev/null
		bash -c '
			for i in %s; do
				a=$EPOCHREALTIME; n=$(%s); b=$EPOCHREALTIME
				echo "ran $n $(( (${b/./} - ${a/./}) ))"
				if [ $i = 1 ]; then grep -A100 "mounted on /mnt/nfs/%s " /proc/self/mountstats; fi
			done'
		cd /; umount /mnt/nfs`, options, addr, volume, rounds, command, volume))
	if err != nil {
		k.t.Fatal(err)
	}
	var m measured
	var took []float64
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		switch {
		case len(f) == 3 && f[0] == "ran":
			n, err1 := strconv.Atoi(f[1])
			us, err2 := strconv.Atoi(f[2])
			if err1 != nil || err2 != nil || n != count {
				k.t.Fatalf("%q through %s: %s, want %d", command, addr, line, count)
			}
			took = append(took, float64(us)/1e6)
		case len(f) >= 9 && strings.HasSuffix(f[0], ":") && f[1] != "0" && strings.ToUpper(f[0]) == f[0]:
			// The fields are calls, transmissions, timeouts, bytes sent, bytes received, and the
			// milliseconds queued, in flight and in total.
			n, err1 := strconv.Atoi(f[1])
			ms, err2 := strconv.Atoi(f[7])
			if err := errors.Join(err1, err2); err != nil {
				k.t.Fatalf("%s: %v", line, err)
			}
			m.calls += n
			m.waited += float64(ms) / 1000
			m.operations += fmt.Sprintf("        %-18s %6d calls, %9s bytes received, %7d ms in flight\n", f[0], n, f[5], ms)
		}
	}
	if len(took) == 0 || m.calls == 0 {
		k.t.Fatalf("no figures in\n%s", out)
	}
	m.cold, m.warm = took[0], took[len(took)-1]
	return m
}

// cpuSeconds returns a process's CPU time in seconds.
func cpuSeconds(t *testing.T, p *exec.Cmd) float64 {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	// Skip the name, which may contain spaces. utime and stime are in hundredths of a second.
	f := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	user, err1 := strconv.Atoi(f[11])
	system, err2 := strconv.Atoi(f[12])
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	return float64(user+system) / 100
}

// cpuSeconds returns the CPU time of all the nodes' server processes.
func (c *testCluster) cpuSeconds(t *testing.T) (sum float64) {
	for _, n := range c.nodes {
		sum += cpuSeconds(t, n.Cmd)
	}
	return sum
}

// asConfiguredByDefault restarts the nodes with the default raft, cache, log and nfs settings.
func (c *testCluster) asConfiguredByDefault() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.stop(n.i)
	}
	for _, n := range c.nodes {
		path := c.path(n.i, "hawser.yaml")
		text, err := os.ReadFile(path)
		if err != nil {
			c.t.Fatal(err)
		}
		lines := slices.DeleteFunc(strings.SplitAfter(string(text), "\n"), func(line string) bool {
			for _, own := range []string{"raft:", "cache:", "log:", "nfs:"} {
				if strings.HasPrefix(line, own) {
					return true
				}
			}
			return false
		})
		if err := os.WriteFile(path, []byte(strings.Join(lines, "")), 0o644); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, n := range c.nodes {
		c.start(n.i)
	}
	c.waitHealthy(time.Minute)
}
