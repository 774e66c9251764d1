package systest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

const (
	coldNodes   = 6
	coldLatency = 5 * time.Millisecond
)

// A coldSystem has a slow disk and an NFS server on each of a lab's hosts. The systems of a
// comparison share these hosts, so only one runs at a time. A new system runs.
type coldSystem interface {
	// start starts all processes that cache files or their metadata, and returns the host that clients are to use.
	start() (frontEnd int)
	stop()
	// evict removes the system's data from the page cache.
	evict()
	// tune prepares the empty directories coldCopiesDir and coldCodedDir, and the datasets in some other directories.
	tune(datasets []string)
	// setPNFS turns pNFS on or off for later mounts of a front-end, and reports whether the system has pNFS.
	setPNFS(frontEnd int, on bool) (supported bool)
	// processes returns the running processes. The first coldNodes of them are on different hosts.
	processes() []*exec.Cmd
	disks() []slowDisk
}

type coldDisks []slowDisk

func newColdDisks(t *testing.T) (disks coldDisks) {
	for range coldNodes {
		disks = append(disks, newSlowDisk(t, coldLatency))
	}
	return disks
}

func (d coldDisks) disks() []slowDisk { return d }

func (d coldDisks) evictBlocks(t *testing.T) {
	for _, disk := range d {
		runHere(t, "blockdev", "--flushbufs", disk.device)
	}
}

// coldConfig has the default settings. A node's data and metadata share its slow disk, as those of an OSD do.
const coldConfig = `
node: {name: n%[1]d, data: %[2]s/slow/data, disks: [%[2]s/slow/disk]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:2049"], admin: %[2]s/admin.sock}
`

// A coldHawser is a secure cluster. It uses only what release 0.6 has.
type coldHawser struct {
	coldDisks
	c           *testCluster
	mountPoints []string
}

func newColdHawser(t *testing.T, lab *kclient.Lab, binary string) *coldHawser {
	// The disks are made before the nodes, so that they are removed after the nodes have ended.
	h := &coldHawser{coldDisks: newColdDisks(t)}
	for _, disk := range h.coldDisks {
		h.mountPoints = append(h.mountPoints, disk.mountNew(t))
	}
	unused := h.mountPoints
	h.c = startNodesIn(t, lab, coldNodes, coldConfig, func(dir string) {
		runHere(t, "ln", "-s", unused[0], filepath.Join(dir, "slow"))
		runHere(t, "ln", "-s", binary, filepath.Join(dir, "hawser"))
		unused = unused[1:]
	})
	h.c.initSecure("--name", t.Name())
	h.c.joinAll()
	h.c.must(1, "export", "add", "/main", "*(rw,no_root_squash)")
	return h
}

func (h *coldHawser) tune(datasets []string) {
	for _, dir := range datasets {
		h.c.must(1, "dataset", "seal", "/main/"+dir)
	}
	h.c.must(1, "class", "set", "/main/"+coldCopiesDir, "consistency=relaxed")
	h.c.must(1, "class", "set", "/main/"+coldCodedDir, "consistency=relaxed", "ec=4+2")
}

// setPNFS also adds or removes the floating addresses, which are the data servers.
func (h *coldHawser) setPNFS(frontEnd int, on bool) (supported bool) {
	rule := "*(rw,no_root_squash)"
	if on {
		rule = "*(rw,no_root_squash,pnfs)"
	}
	h.c.must(frontEnd, "export", "set", "/main", rule)
	for _, n := range h.c.nodes {
		if on {
			h.c.must(frontEnd, "address", "add", floating(n.i)+"/24", "--home", fmt.Sprint("n", n.i))
			h.c.server(floating(n.i))
		} else {
			h.c.must(frontEnd, "address", "remove", floating(n.i))
		}
	}
	h.c.waitHealthy(testtier.Guard)
	return true
}

// start returns a follower. That is never node 1, which has written the datasets and so has a copy of all their data.
func (h *coldHawser) start() (frontEnd int) {
	for _, n := range h.c.nodes {
		if err := h.c.launch(n.i); err != nil {
			h.c.t.Fatal(err)
		}
	}
	h.c.waitHealthy(testtier.Guard)
	if h.c.leader(1) == 2 {
		return 3
	}
	return 2
}

func (h *coldHawser) stop() {
	var stopping sync.WaitGroup
	for _, n := range h.c.nodes {
		stopping.Go(func() { h.c.stop(n.i) })
	}
	stopping.Wait()
}

func (h *coldHawser) evict() {
	for _, dir := range h.mountPoints {
		runHere(h.c.t, "sync", "--file-system", dir)
		runHere(h.c.t, "find", dir, "-ignore_readdir_race", "-type", "f", "-exec", "dd", "if={}", "iflag=nocache", "count=0", "status=none", ";")
	}
	h.evictBlocks(h.c.t)
}

func (h *coldHawser) processes() (all []*exec.Cmd) {
	for _, n := range h.c.nodes {
		all = append(all, n.Cmd)
	}
	return all
}

// A coldCeph is a CephFS with encrypted connections. Each host has an OSD and nfs-ganesha, and
// the first also has the MDS and the monitor. The monitor holds no files, and never stops.
type coldCeph struct {
	coldDisks
	t              *testing.T
	monitor, mds   *peerHost
	osds, ganeshas []*peerHost
}

func newColdCeph(t *testing.T, lab *kclient.Lab) *coldCeph {
	c := &coldCeph{coldDisks: newColdDisks(t), t: t}
	dir := t.TempDir()
	onHost := func(i int) *peerHost {
		return &peerHost{c: &testCluster{t: t, lab: lab}, host: i, addr: lab.HostAddr(i), dir: dir}
	}
	c.monitor, c.mds = onHost(1), onHost(1)
	p := c.monitor
	p.configure("ceph.conf", cephSecure+cephConfig+"[mds]\nmds_session_blocklist_on_evict = false\n")
	names := []string{"mon.", "mds.a", "client.admin"}
	for i, disk := range c.coldDisks {
		c.osds = append(c.osds, onHost(i+1))
		c.ganeshas = append(c.ganeshas, onHost(i+1))
		p.run("mkdir", fmt.Sprint("osd", i))
		p.run("ln", "-s", disk.device, fmt.Sprint("osd", i, "/block"))
		names = append(names, fmt.Sprint("osd.", i))
	}
	p.run("ceph-authtool", "--create-keyring", "keyring")
	for _, name := range names {
		p.run("ceph-authtool", "keyring", "--gen-key", "--name", name, "--cap", "mon", "allow *", "--cap", "osd", "allow *", "--cap", "mds", "allow *")
	}
	p.startMonitor()
	p.formatOSDs(coldNodes)
	c.startOSDs()
	// An OSD reads one object of a placement group at a time, so slow disks need many groups.
	p.createFileSystem(128)
	p.ceph("osd set noout")
	p.ceph("osd erasure-code-profile set coded k=4 m=2 crush-failure-domain=osd")
	p.ceph("osd pool create coded 32 erasure coded")
	p.ceph("osd pool set coded allow_ec_overwrites true")
	p.ceph("fs add_data_pool main coded")
	c.startFrontEnds()
	return c
}

func (c *coldCeph) python(script string, args ...string) {
	c.t.Helper()
	c.monitor.run("/usr/bin/python3", slices.Concat([]string{"-c", script}, args)...)
}

func (c *coldCeph) tune([]string) {
	c.python(`
import cephfs, sys
with cephfs.LibCephFS(conffile="ceph.conf") as fs:
    fs.setxattr(sys.argv[1], "ceph.dir.layout.pool", b"coded", 0)
`, "/"+coldCodedDir)
}

func (c *coldCeph) setPNFS(int, bool) (supported bool) { return false }

func (c *coldCeph) start() (frontEnd int) {
	c.startOSDs()
	c.startFrontEnds()
	return 2
}

func (c *coldCeph) startOSDs() {
	for i, p := range c.osds {
		p.startOSD(i)
	}
	c.monitor.awaitCeph("osd stat", fmt.Sprint(coldNodes, " up"))
}

// awaitPlacementGroups asks for so many missing objects that almost certainly each placement
// group must answer. Ceph shows the groups' states only if a manager runs.
const awaitPlacementGroups = `
import rados
with rados.Rados(conffile="ceph.conf") as cluster:
    for pool, groups in ("metadata", 16), ("data", 128), ("coded", 32):
        with cluster.open_ioctx(pool) as io:
            for call in [io.aio_stat(f"missing{i}", lambda *_: None) for i in range(10 * groups)]:
                call.wait_for_complete_and_cb()
`

func (c *coldCeph) startFrontEnds() {
	c.mds.startMDS()
	for _, p := range c.ganeshas {
		p.launchGanesha("CEPH", "/")
	}
	c.python(awaitPlacementGroups)
	for _, p := range c.ganeshas {
		p.waitForNFS()
	}
}

func (c *coldCeph) stop() {
	stopDaemons(c.t, syscall.SIGKILL, c.ganeshas...) // all files are synced, and an orderly exit is slow
	c.monitor.ceph("tell mds.a client evict")        // the next MDS would wait for their sessions
	c.monitor.ceph("tell mds.a flush journal")       // a replay of the journal would fill the cache of the next MDS
	stopDaemons(c.t, syscall.SIGTERM, c.mds)
	stopDaemons(c.t, syscall.SIGTERM, c.osds...)
	// Otherwise the monitor would show the old processes as running, and new OSDs would wait for their read leases.
	c.monitor.ceph("osd down all --definitely-dead")
	c.monitor.ceph("mds fail a")
}

func (c *coldCeph) evict() { c.evictBlocks(c.t) }

func (c *coldCeph) processes() (all []*exec.Cmd) {
	for _, p := range slices.Concat(c.osds, c.ganeshas, []*peerHost{c.mds, c.monitor}) {
		all = append(all, p.daemons...)
	}
	return all
}

// A coldUsage is what a system and the whole machine have done so far.
type coldUsage struct {
	disks                 diskUsage
	serverCPU, machineCPU float64 // seconds
	bytesReceived         float64
}

func usageOf(t *testing.T, s coldSystem) coldUsage {
	u := coldUsage{disks: usageOfDisks(t, s.disks()), machineCPU: machineCPUSeconds(t)}
	for i, p := range s.processes() {
		u.serverCPU += cpuSeconds(t, p)
		if i < coldNodes {
			u.bytesReceived += bytesReceived(t, p)
		}
	}
	return u
}

// machineCPUSeconds returns the time for which the machine's CPUs were busy.
func machineCPUSeconds(t *testing.T) float64 {
	text := strings.TrimPrefix(readText(t, "/proc/stat"), "cpu")
	var user, nice, system, idle, ioWait, irq, softIRQ float64
	if _, err := fmt.Sscan(text, &user, &nice, &system, &idle, &ioWait, &irq, &softIRQ); err != nil {
		t.Fatalf("/proc/stat: %v", err)
	}
	return (user + nice + system + irq + softIRQ) / 100
}
