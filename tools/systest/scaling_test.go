package systest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const (
	// transferSeconds is how long a read takes at the limit of the links. Writes take twice as long.
	transferSeconds = 6
	// scalingConfig keeps the default caches, timeouts and log level.
	scalingConfig = `
node: {name: n%[1]d, data: %[2]s/data, disks: [%[2]s/disk]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:2049"], admin: %[2]s/admin.sock}
store: {segment_size: 64MiB, reserve: 64MiB, high_water: 100%%, free_delay: 5s}
repair: {high_water: 100%%}
ec: {after: 1s, every: 200ms}
`
)

// TestAgainstLinkRate measures how many of the nodes' links kernel clients can use. Each node's
// link is limited to HAWSER_COMPARE_MBIT, and the clients' links are not. It prints a verdict
// for each target and fails only on errors.
func TestAgainstLinkRate(t *testing.T) {
	runs := compareRuns(t)
	text := cmp.Or(os.Getenv("HAWSER_COMPARE_MBIT"), "80")
	mbit, err := strconv.Atoi(text)
	if err != nil || mbit < 1 {
		t.Fatalf("HAWSER_COMPARE_MBIT=%s: want a link rate in Mbit/s", text)
	}
	for _, n := range []int{3, 4, 6} {
		t.Run(fmt.Sprint("nodes=", n), func(t *testing.T) {
			lab := startShapedLab(t, n, mbit)
			links := float64(n)
			for _, row := range []struct {
				name    string
				nodes   []int
				measure func(shapedLab) []linkFigure
			}{
				{"write-one", []int{3}, func(l shapedLab) []linkFigure { return l.write("main", 1, 1, 0.8) }},
				{"write-one-relaxed", []int{3}, func(l shapedLab) []linkFigure { return l.write("relaxed", 1, 1, 0.8) }},
				{"write-all", []int{3, 6}, func(l shapedLab) []linkFigure { return l.write("main", n, links/3, 0.85) }},
				{"creates", []int{3}, shapedLab.creates},
				{"pnfs-write", []int{3, 6}, func(l shapedLab) []linkFigure { return l.write("pnfs", 1, links/3, 0.85) }},
				{"pnfs-write-ec", []int{6}, func(l shapedLab) []linkFigure { return l.write("pnfs-ec", 1, links/2.25, 0.79) }},
				{"pnfs-read", []int{3, 4, 6}, func(l shapedLab) []linkFigure { return l.read("pnfs", "4.2", 0.8*links) }},
				{"pnfs-read-written-without", []int{6}, func(l shapedLab) []linkFigure { return l.read("pnfs", "4.0", 0.8*links) }},
				{"pnfs-read-ec", []int{6}, func(l shapedLab) []linkFigure { return l.read("pnfs-ec", "4.2", 3) }},
			} {
				if slices.Contains(row.nodes, n) {
					t.Run(row.name, func(t *testing.T) { lab.in(t).report(runs, row.measure) })
				}
			}
		})
	}
}

// A linkFigure is one figure of one run. It has at most one bound.
type linkFigure struct {
	unit               string
	value, least, most float64
}

// A shapedLab is a cluster with rate-limited links, and two clients.
type shapedLab struct {
	*testCluster
	k, other *client
	mbit     int
	volumes  map[string]bool // that are set up
}

func startShapedLab(t *testing.T, nodes, mbit int) shapedLab {
	c := startComparedClusterOf(t, nodes, 2, scalingConfig)
	for i := 1; i <= nodes; i++ {
		c.must(1, "address", "add", floating(i)+"/24", "--home", fmt.Sprint("n", i))
		c.server(floating(i))
	}
	l := shapedLab{testCluster: c, k: c.client(1, "2G"), other: c.client(2, "256M"), mbit: mbit, volumes: map[string]bool{}}
	l.shape(mbit)
	return l
}

// in returns the lab for use in a subtest.
func (l shapedLab) in(t *testing.T) shapedLab {
	c := *l.testCluster
	c.t = t
	l.testCluster, l.k, l.other = &c, &client{t: t, c: &c, guest: l.k.guest}, &client{t: t, c: &c, guest: l.other.guest}
	return l
}

func (l shapedLab) shape(mbit int) {
	for _, n := range l.nodes {
		if err := l.lab.Shape(n.i, fmt.Sprint(mbit, "mbit")); err != nil {
			l.t.Fatal(err)
		}
	}
}

// report prints the median of each figure over several runs.
func (l shapedLab) report(runs int, measure func(shapedLab) []linkFigure) {
	var last []linkFigure
	values := map[string][]float64{}
	for range runs {
		last = measure(l)
		for _, o := range last {
			values[o.unit] = append(values[o.unit], o.value)
		}
	}
	for _, o := range last {
		v, verdict := values[o.unit], ""
		switch m := median(v); {
		case m < o.least || o.most > 0 && m > o.most:
			verdict = fmt.Sprintf("; target %.2f: NOT REACHED", o.least+o.most)
		case o.least+o.most > 0:
			verdict = fmt.Sprintf("; target %.2f: reached", o.least+o.most)
		}
		l.t.Logf("%.2f (%.2f to %.2f) %s%s", median(v), slices.Min(v), slices.Max(v), o.unit, verdict)
	}
}

// export sets up a volume on its first use. The name selects its class and whether it has pNFS.
func (l shapedLab) export(volume string) {
	if l.volumes[volume] {
		return
	}
	if volume != "main" {
		l.must(1, "volume", "create", volume)
		l.waitHealthy(testtier.Guard)
	}
	class := map[string]string{"relaxed": "consistency=relaxed", "pnfs-ec": "ec=4+2"}[volume]
	l.must(1, "class", "set", "/"+volume, cmp.Or(class, "copies=3"))
	options := "rw,no_root_squash"
	if strings.HasPrefix(volume, "pnfs") {
		options += ",pnfs"
	}
	l.must(1, "export", "add", "/"+volume, "*("+options+")")
	l.volumes[volume] = true
}

// mount mounts a volume from each of the first nodes, at /mnt/1 and up.
func (l shapedLab) mount(k *client, volume, version string, nodes int) (unmount func()) {
	l.export(volume)
	var script, undo strings.Builder
	for i := 1; i <= nodes; i++ {
		fmt.Fprintf(&script, `mkdir -p /mnt/%[1]d; mount -t nfs4 -o vers=%s %s:/%s /mnt/%[1]d
			echo 16384 >/sys/class/bdi/$(mountpoint -d /mnt/%[1]d)/read_ahead_kb
			`, i, version, floating(i), volume)
		fmt.Fprintf(&undo, "umount /mnt/%d\n", i)
	}
	k.run(testtier.Guard, script.String())
	return func() { k.run(testtier.Guard, undo.String()) }
}

// linkMiB returns the rate of one link in MiB/s.
func (l shapedLab) linkMiB() float64 { return float64(l.mbit) * 1e6 / 8 / (1 << 20) }

// size returns the MiB that a number of links carry in transferSeconds.
func (l shapedLab) size(links float64) int { return int(links*l.linkMiB()*transferSeconds) + 1 }

// writeFiles returns a script that writes and syncs a file on each mount, in parallel.
func writeFiles(mounts, mib int) string {
	return fmt.Sprintf("seq %d | xargs -P0 -I@ dd if=/dev/zero of=/mnt/@/file@ bs=1M count=%d conv=fsync status=none", mounts, mib)
}

// received returns the MiB that each node has received.
func (l shapedLab) received() (mib []float64) {
	for _, n := range l.nodes {
		mib = append(mib, bytesReceived(l.t, n.Cmd)/(1<<20))
	}
	return mib
}

// bytesReceived returns the bytes that have arrived over the link of a process's host.
func bytesReceived(t *testing.T, p *exec.Cmd) (bytes float64) {
	text := readText(t, fmt.Sprintf("/proc/%d/net/dev", p.Process.Pid))
	_, counters, _ := strings.Cut(text, "eth0:")
	if _, err := fmt.Sscan(counters, &bytes); err != nil {
		t.Fatalf("no counters of eth0 in %s: %v", text, err)
	}
	return bytes
}

// transfer runs a script that moves mib MiB. It returns its throughput in links, and the
// bytes that the nodes received for each byte.
func (l shapedLab) transfer(mib int, script string) (links, received float64) {
	before, begun := l.received(), time.Now()
	l.k.run(testtier.Guard, script)
	took, after := time.Since(begun), l.received()
	for i := range after {
		after[i] -= before[i]
		received += after[i] / float64(mib)
	}
	l.t.Logf("%d MiB in %.2f s; the nodes received %.0f MiB", mib, took.Seconds(), after)
	return float64(mib) / took.Seconds() / l.linkMiB(), received
}

// write measures writes through some nodes. They are to reach a share of limit, in links.
func (l shapedLab) write(volume string, nodes int, limit, share float64) []linkFigure {
	defer l.mount(l.k, volume, "4.2", nodes)()
	mib := l.size(2 * limit / float64(nodes))
	links, received := l.transfer(nodes*mib, writeFiles(nodes, mib))
	l.k.run(testtier.Guard, "rm /mnt/1/file*")
	return []linkFigure{{unit: "links", value: links, least: share * limit}, {unit: "bytes received by nodes per byte written", value: received}}
}

// read measures the first read of a file that was written with a version of NFS.
func (l shapedLab) read(volume, writtenWith string, target float64) []linkFigure {
	mib, coded := l.size(float64(len(l.nodes))), volume == "pnfs-ec"
	unmount := l.mount(l.k, volume, writtenWith, 1)
	l.shape(100 * l.mbit)
	l.k.run(testtier.Guard, writeFiles(1, mib))
	unmount()
	if coded {
		l.must(1, "class", "set", "/"+volume, "ec=4+2", "--convert")
		if blobs := l.blobs(l.t, "/"+volume+"/file1"); blobs["4+2"] < 10*blobs["copies"] { // short blobs stay copies
			l.t.Fatalf("the file is not encoded: its blobs are %v", blobs)
		}
	}
	l.shape(l.mbit)
	defer l.mount(l.k, volume, "4.2", 1)()
	links, received := l.transfer(mib, "dd if=/mnt/1/file1 of=/dev/null bs=1M status=none")
	l.k.run(testtier.Guard, "rm /mnt/1/file1")
	// Requests and acknowledgements count too, so this is an upper bound.
	hops := linkFigure{unit: "% of the bytes took a second hop", value: 100 * received}
	if !coded {
		hops.most = 10
	}
	return []linkFigure{{unit: "links", value: links, least: target}, hops}
}

// creates measures a second client's creates in another volume, through a follower, during writes
// through all nodes. Its floor is a bare exchange of small messages over the same hops.
func (l shapedLab) creates() []linkFigure {
	program, work := l.workProgram()
	defer l.mount(l.k, "main", "4.2", len(l.nodes))()
	defer l.mount(l.other, "other", "4.2", len(l.nodes))()
	leader := l.leaderOf(1, l.newestGroup())
	follower := leader%len(l.nodes) + 1
	relay, stop := l.startRelays(program, follower, leader)
	defer stop()
	// A front-end's first change also opens its writer.
	l.other.run(testtier.Guard, fmt.Sprintf("mktemp /mnt/%d/first.XXXXXX", follower))
	const seconds = 2*transferSeconds - 2
	load := l.k.start(testtier.Guard, fmt.Sprintf("begun=$(date +%%s); %s; echo $(($(date +%%s) - begun)); rm /mnt/1/file*",
		writeFiles(len(l.nodes), l.size(2.0/3)))) // lasts 2*transferSeconds or more
	out := l.other.run(testtier.Guard, fmt.Sprintf("%s creates /mnt/%d %s:2049 %s %d", work, follower, floating(follower), relay, seconds))
	lasted, err := load()
	if err != nil {
		l.t.Fatal(err)
	}
	if n := decodeJSON[int](l.t, lasted); n <= seconds {
		l.t.Fatalf("the writes lasted only %d s, so the links were not saturated: check that tc limits them", n)
	}
	var rate, create, create99, trip, trip99, bare, bare99 float64
	if _, err := fmt.Sscan(out, &rate, &create, &create99, &trip, &trip99, &bare, &bare99); err != nil {
		l.t.Fatalf("no figures in %q: %v", out, err)
	}
	return []linkFigure{
		{unit: "creates per second", value: rate},
		{unit: "ms per create, median", value: create},
		{unit: "ms per create, p99", value: create99},
		{unit: "ms per round trip, median", value: trip},
		{unit: "ms per round trip, p99", value: trip99},
		{unit: "ms per bare exchange, median", value: bare},
		{unit: "ms per bare exchange, p99", value: bare99},
		{unit: "median round trips per bare exchange, p99", value: bare99 / trip},
		{unit: "median round trips per create, p99", value: create99 / trip, most: 4},
	}
}

// newestGroup returns the Raft group of the volume that was created last.
func (l shapedLab) newestGroup() (id uint32) {
	s, err := l.status(1)
	if err != nil {
		l.t.Fatal(err)
	}
	for _, g := range s.Cluster.Groups {
		id = max(id, g.ID)
	}
	return id
}

// startRelays starts a chain of `work relay` from a follower to the leader, and from there to all
// other nodes. It returns the address of the first.
func (l shapedLab) startRelays(program string, follower, leader int) (addr string, stop func()) {
	var started []*exec.Cmd
	start := func(node, port int, next ...string) string {
		addr := fmt.Sprintf("%s:%d", l.lab.HostAddr(node), port)
		cmd := l.lab.Command(l.t.Context(), node, program, "relay", addr, strings.Join(next, ","))
		if err := cmd.Start(); err != nil {
			l.t.Fatal(err)
		}
		started = append(started, cmd)
		return addr
	}
	var voters []string
	for _, n := range l.nodes {
		if n.i != leader {
			voters = append(voters, start(n.i, 7503))
		}
	}
	return start(follower, 7501, start(leader, 7502, voters...)), func() {
		for _, cmd := range started {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	}
}
