package systest

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// serialCount is how often a single-threaded workload repeats its operation.
const serialCount = 1000

// TestAgainstCephFSChanges benchmarks small changes and checkpoints through a node that starts as a follower, in turns
// with nfs-ganesha on CephFS. It prints ratios and costs, and judges none.
func TestAgainstCephFSChanges(t *testing.T) {
	runs := compareRuns(t)
	c := startComparedCluster(t, 3, 1)
	c.asConfiguredByDefault()
	ceph := c.addPeerHost()
	ceph.startCephFS()
	ours, cephFS := contender{"Hawser", c.lab.HostAddr(c.leader(1)%3 + 1)}, contender{"CephFS", ceph.addr}
	m := comparison{runs, []contender{ours}, []contender{cephFS}}
	cpu := cpuMeters{ours: c.cpuSeconds, cephFS: ceph.cpuSeconds}
	here, work := c.workProgram()
	guest := c.client(1, "1G")

	// serial runs operations of `work serial` in one new mount, and records the servers' CPU time for each.
	serial := func(t *testing.T, s contender, dir string, operations ...string) rates {
		k, r := guest.of(t), rates{}
		k.run(testtier.Guard, fmt.Sprintf("mount -t nfs -o vers=4.2 %s:/main /mnt/nfs; mkdir -p /mnt/nfs/%s", s.addr, dir))
		defer k.run(testtier.Guard, "umount /mnt/nfs")
		for _, op := range operations {
			cpu.record(t, s, r, op, serialCount, func() float64 {
				return decodeJSON[float64](t, k.run(testtier.Guard, fmt.Sprintf("%s serial /mnt/nfs/%s %s %d", work, dir, op, serialCount)))
			})
		}
		return r
	}
	// Each run gets its own directory and leaves it behind, because deletes would slow the next run down.
	dirs := 0
	newDir := func() string {
		dirs++
		return fmt.Sprint("run", dirs)
	}

	t.Run("serial", func(t *testing.T) {
		spent := costs{}
		m.run(t, func(s contender) rates {
			r := serial(t, s, newDir(), "mkdir", "create", "rename", "unlink")
			if s == ours { // no change can take less than a call that commits nothing, plus a bare commit
				spent.add("ms per statfs", s, 1000/serial(t, s, newDir(), "statfs")["statfs"])
				spent.addBareCommits(t, here)
			}
			return r
		})
		spent.log(t)
	})
	// Hawser always replies after its log is durable. Linux sends nothing for the fsync of a directory, so only
	// the MDS can make CephFS do the same.
	t.Run("durable", func(t *testing.T) {
		ceph.setEarlyReply(false)
		defer ceph.setEarlyReply(true)
		m.run(t, func(s contender) rates { return serial(t, s, newDir(), "mkdir") })
	})
	// The client's caches are cold, but the servers keep theirs.
	t.Run("read", func(t *testing.T) {
		dir := newDir()
		for _, s := range []contender{ours, cephFS} {
			serial(t, s, dir, "mkdir", "create")
		}
		m.run(t, func(s contender) rates { return serial(t, s, dir, "read") })
	})
	t.Run("tree", func(t *testing.T) {
		k, spent := guest.of(t), costs{}
		files := decodeJSON[float64](t, k.run(testtier.Guard,
			"cd '/mnt/host"+goroot(t)+"/src/crypto'; tar -cf /tmp/tree.tar .; find . -type f | wc -l"))
		m.run(t, func(s contender) rates {
			dir, r := newDir(), rates{}
			for _, step := range []struct{ name, command string }{
				{"untar", "mkdir " + dir + "; tar -C " + dir + " -xf /tmp/tree.tar"},
				{"cp -a", "cp -a " + dir + " " + dir + ".copy"},
			} {
				cpu.record(t, s, r, "files of "+step.name, files, func() float64 {
					seconds, calls := k.timeInFreshMount(s.addr, step.command+"; sync")
					spent.add("NFS calls per file of "+step.name, s, calls/files)
					return files / seconds
				})
			}
			return r
		})
		spent.log(t)
	})
	t.Run("bench", func(t *testing.T) { m.run(t, c.benchNFS(t, "create,unlink,seq-write")) })
	t.Run("write", func(t *testing.T) { m.writeWithFsync(guest.of(t), cpu) })
}

// timeInFreshMount returns how long a command takes in a new mount of /main, and how many NFS calls it makes.
func (k *client) timeInFreshMount(addr, command string) (seconds, calls float64) {
	k.t.Helper()
	out := k.inFreshMount(addr, "vers=4.2", `calls() { awk '$1 == "rpc" { print $2 }' /proc/net/rpc/nfs; }
		before=$(calls); begun=$(date +%s%N)
		`+command+`
		echo $(($(date +%s%N) - begun)) $(($(calls) - before))`)
	var ns float64
	if _, err := fmt.Sscan(out, &ns, &calls); err != nil {
		k.t.Fatalf("no figures in %q: %v", out, err)
	}
	return ns / 1e9, calls
}

// costs holds figures that are not rates, with one value per turn, by unit and server.
type costs map[string][]float64

func (c costs) add(unit string, s contender, value float64) {
	name := unit + ", " + s.name
	c[name] = append(c[name], value)
}

// addBareCommits records the time and the CPU time of `work bare-commits`.
func (c costs) addBareCommits(t *testing.T, work string) {
	cmd := exec.Command(work, "bare-commits", t.TempDir(), fmt.Sprint(serialCount))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("bare commits: %v: %s", err, out)
	}
	bare, cpu := contender{name: "bare"}, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()
	c.add("ms per commit", bare, 1000/decodeJSON[float64](t, string(out)))
	c.add("ms of CPU time per commit", bare, cpu.Seconds()*1000/serialCount)
}

// log prints each figure's median and range.
func (c costs) log(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		fmt.Fprintf(t.Output(), "%s: %.2f (%.2f to %.2f)\n", name, median(c[name]), slices.Min(c[name]), slices.Max(c[name]))
	}
}
