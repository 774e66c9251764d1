package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/bench"
)

// TestAgainstPeers benchmarks a three-node cluster, on a node that starts as a follower, in turns with nfs-ganesha on
// CephFS, and one node in turns with nfs-ganesha on a local disk. With HAWSER_COMPARE_ALL=1, the
// leader and the local disk join the first comparison. It prints ratios and judges none.
func TestAgainstPeers(t *testing.T) {
	runs := compareRuns(t)
	c := startComparedCluster(t, 3, 1, withEnv(t, "HAWSER_CACHE_DATA=512MiB")) // the default depends on the machine
	c.asConfiguredByDefault()
	ceph, local, single := c.addPeerHost(), c.addPeerHost(), c.addPeerHost()
	ceph.startCephFS()
	export := t.TempDir()
	local.startGanesha("VFS", export)
	single.startSingleNode()
	leader, ext4 := c.leader(1), contender{"local", local.addr}
	m := comparison{runs, []contender{{"Hawser", c.lab.HostAddr(leader%3 + 1)}}, []contender{{"CephFS", ceph.addr}}}
	if os.Getenv("HAWSER_COMPARE_ALL") == "1" {
		m.hawser, m.peers = append(m.hawser, contender{"leader", c.lab.HostAddr(leader)}), append(m.peers, ext4)
	}
	t.Run("cluster", func(t *testing.T) {
		m.run(t, c.benchNFS(t, "getattr,stat,tree,small-read,rand-read,seq-read,small-write,rand-write"))
	})
	t.Run("single", func(t *testing.T) {
		comparison{runs, []contender{{"one node", single.addr}}, []contender{ext4}}.run(t, c.benchNFS(t, ""))
	})

	_, work := c.workProgram()
	k := c.client(1, "1G")
	mounted := func(t *testing.T, s contender, script string) string {
		return k.of(t).inFreshMount(s.addr, "vers=4.2", script)
	}
	prepare := func(t *testing.T, script string) {
		for _, s := range slices.Concat(m.hawser[:1], m.peers) {
			mounted(t, s, script)
		}
	}
	train := "/mnt/host" + hawser + " bench train "
	epochs := func(t *testing.T, args string) func(contender) rates {
		return func(s contender) rates {
			return epochRates(t, mounted(t, s, train+args+trainReport))
		}
	}
	t.Run("small", func(t *testing.T) {
		prepare(t, train+"small --prepare --workloads files --files 1000 --sample-size 4KiB")
		m.run(t, epochs(t, "small --jobs 1 --epochs 2"))
	})
	t.Run("random", func(t *testing.T) {
		prepare(t, work+" write random 67108864 1")
		m.run(t, func(s contender) rates {
			return rates{"4 KiB reads": decodeJSON[float64](t, mounted(t, s, work+" randread random 3000"))}
		})
	})
	t.Run("sealed", func(t *testing.T) {
		prepare(t, train+"sealed --prepare --workloads files --files 2000 --sample-size 112KiB")
		c.must(1, "dataset", "seal", "/main/sealed")
		m.run(t, epochs(t, "sealed --jobs 8 --epochs 3"))
	})
	t.Run("cold", func(t *testing.T) {
		// Five times cache.data.
		prepare(t, train+"cold --prepare --workloads files --files 2560 --sample-size 1MiB")
		c.must(1, "dataset", "seal", "/main/cold")
		c.asConfiguredByDefault() // the restart empties the nodes' caches
		ceph.ceph("tell osd.* cache drop")
		local.run("find", c.dir, export, "-ignore_readdir_race", "-type", "f", "-size", "+512k",
			"-exec", "dd", "if={}", "iflag=nocache", "count=0", "status=none", ";")
		ours := contender{"Hawser", c.lab.HostAddr(c.leader(1)%3 + 1)}
		comparison{1, []contender{ours}, m.peers}.run(t, epochs(t, "cold --jobs 8 --epochs 1"))
	})
}

// TestAgainstNFSv4 benchmarks NFSv3 in turns with NFSv4.2, on a node that starts as a follower.
func TestAgainstNFSv4(t *testing.T) {
	runs := compareRuns(t)
	c := startComparedCluster(t, 3, 1)
	addr, k := c.lab.HostAddr(c.leader(1)%3+1), c.client(1, "1G")
	train := "/mnt/host" + hawser + " bench train data "
	k.inFreshMount(addr, "vers=4.2", train+"--prepare --workloads files,shards --files 1000 --shards 8 --shard-size 8MiB")
	// Otherwise the first contender alone would fill the server's cache and update the access times.
	k.inFreshMount(addr, "vers=4.2", train+"--epochs 1"+trainReport)
	comparison{runs, []contender{{"vers=3,nolock", addr}}, []contender{{"vers=4.2", addr}}}.run(t, func(s contender) rates {
		return epochRates(t, k.inFreshMount(s.addr, s.name, train+"--epochs 1 --checkpoint-dir . --checkpoint-size 32MiB"+trainReport))
	})
}

// trainReport ends a `hawser bench train` command, so that it prints only its report or its error.
const trainReport = " --compute 0 -o json 2>/tmp/err || cat /tmp/err"

// inFreshMount runs a script in a new mount of /main, so that the client's caches start empty.
func (k *client) inFreshMount(addr, options, script string) string {
	k.t.Helper()
	return k.run(20*time.Minute, fmt.Sprintf("mount -t nfs -o %s %s:/main /mnt/nfs\n(cd /mnt/nfs; %s)\numount /mnt/nfs", options, addr, script))
}

// A contender is a server that exports /main.
type contender struct{ name, addr string }

// rates are the results of one run, per second, by workload.
type rates map[string]float64

// cpuSuffix marks an entry of rates that is the servers' CPU time for each unit of a workload, in ms.
const cpuSuffix = ": CPU"

// cpuMeters has a function for each contender that returns the CPU seconds of its servers so far.
type cpuMeters map[contender]func(*testing.T) float64

// record runs a workload of count units that returns its rate, and adds that rate and the servers' CPU time to r.
func (c cpuMeters) record(t *testing.T, s contender, r rates, name string, count float64, run func() float64) {
	before := c[s](t)
	r[name] = run()
	r[name+cpuSuffix] = (c[s](t) - before) * 1000 / count
}

// A comparison measures servers in turns, so that a drift in the machine's speed affects all of them.
type comparison struct {
	runs          int
	hawser, peers []contender
}

// run logs each server's median rates, and the median and range of the ratios within a turn.
func (m comparison) run(t *testing.T, measure func(contender) rates) {
	results := turnRates{}
	for range m.runs {
		m.takeTurn(t, results, measure)
	}
	m.report(t, results)
}

// turnRates holds one rate for each turn, by workload and server.
type turnRates map[string]map[contender][]float64

// takeTurn measures each server once.
func (m comparison) takeTurn(t *testing.T, results turnRates, measure func(contender) rates) {
	for _, s := range slices.Concat(m.hawser, m.peers) {
		for name, rate := range measure(s) {
			if rate <= 0 && !strings.HasSuffix(name, cpuSuffix) {
				t.Fatalf("%s on %s: rate %v", name, s.name, rate)
			}
			if results[name] == nil {
				results[name] = map[contender][]float64{}
			}
			results[name][s] = append(results[name][s], rate)
		}
	}
}

func (m comparison) report(t *testing.T, results turnRates) {
	if len(results) == 0 {
		t.Fatal("no results")
	}
	w := tabwriter.NewWriter(t.Output(), 0, 0, 2, ' ', 0)
	for _, name := range slices.Sorted(maps.Keys(results)) {
		if strings.HasSuffix(name, cpuSuffix) {
			continue
		}
		row, cpu := results[name], results[name+cpuSuffix]
		for _, h := range m.hawser {
			fmt.Fprintf(w, "%s\t%s\t%.0f/s", name, h.name, median(row[h]))
			if cpu != nil {
				fmt.Fprintf(w, "\t%.2f ms of the servers' CPU each", median(cpu[h]))
			}
			for _, p := range m.peers {
				ratios := turnRatios(row[h], row[p])
				fmt.Fprintf(w, "\t%.2f× %s (%.2f to %.2f)", median(ratios), p.name, slices.Min(ratios), slices.Max(ratios))
				if cpu != nil {
					fmt.Fprintf(w, "\t%.2f× its CPU", median(turnRatios(cpu[h], cpu[p])))
				}
				if h.name == "Hawser" && p.name == "CephFS" {
					saveRatio(t, name, median(ratios))
				}
			}
			fmt.Fprintln(w)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
}

// turnRatios divides the figures of each turn.
func turnRatios(ours, theirs []float64) []float64 {
	ratios := make([]float64, len(ours))
	for i := range ratios {
		ratios[i] = ours[i] / theirs[i]
	}
	return ratios
}

// saveRatio appends a line for tools/chart to the file that HAWSER_COMPARE_RATIOS names, if it is set.
func saveRatio(t *testing.T, workload string, ratio float64) {
	path := os.Getenv("HAWSER_COMPARE_RATIOS")
	if path == "" {
		return
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	_, err = fmt.Fprintf(file, "%s/%s\t%.2f\n", t.Name(), workload, ratio)
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
}

// writeWithFsync compares how fast a kernel client writes one large file.
func (m comparison) writeWithFsync(k *client, cpu cpuMeters) {
	const mib = 256
	k.run(testtier.Guard, fmt.Sprintf("head -c %dM /dev/urandom >/tmp/input", mib))
	m.run(k.t, func(s contender) rates {
		r := rates{}
		cpu.record(k.t, s, r, "MiB written with fsync", mib, func() float64 {
			seconds, _ := k.timeInFreshMount(s.addr, "dd if=/tmp/input of=$(mktemp written.XXXXXX) bs=1M conv=fsync status=none")
			return mib / seconds
		})
		return r
	})
	// Not earlier: one server's deletes would slow the next one down.
	for _, s := range slices.Concat(m.hawser[:1], m.peers) {
		k.inFreshMount(s.addr, "vers=4.2", "rm -f written.* /tmp/input")
	}
}

// benchNFS measures workloads ("" for all) with the cacheless client. Every write is durable before its reply.
func (c *testCluster) benchNFS(t *testing.T, workloads string) func(contender) rates {
	return c.benchNFSFor(t, workloads, time.Second)
}

// benchNFSFor is benchNFS with another duration for each workload.
func (c *testCluster) benchNFSFor(t *testing.T, workloads string, duration time.Duration) func(contender) rates {
	return func(s contender) rates {
		cmd := c.lab.Command(t.Context(), 0, hawser, strings.Fields("bench nfs "+s.addr+"/main -o json --sync "+
			"--jobs 16 --depth 1 --size 4MiB --files 1000 --runs 1 --duration "+duration.String()+" --workloads="+workloads)...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("bench nfs on %s: %v\n%s", s.name, err, stderr.String())
		}
		r := rates{}
		for _, w := range decodeJSON[struct{ Workloads []bench.WorkloadReport }](t, string(out)).Workloads {
			// Servers list different numbers of entries per call.
			if r[w.Name] = w.Results[0].EntryRate.Median; r[w.Name] == 0 {
				r[w.Name] = w.Results[0].OpsRate.Median
			}
		}
		return r
	}
}

// epochRates parses the report of `hawser bench train`.
func epochRates(t *testing.T, text string) rates {
	type epoch struct {
		Rate  float64 `json:"samples_per_second"`
		Calls map[string]uint64
	}
	type workload struct {
		Name   string
		Epochs []epoch
	}
	r := rates{}
	for _, w := range decodeJSON[struct{ Workloads []workload }](t, text).Workloads {
		for i, e := range w.Epochs {
			r[fmt.Sprint(w.Name, ", epoch ", i+1)] = e.Rate
			t.Logf("%s: %.1f/s with calls %v", w.Name, e.Rate, e.Calls)
		}
	}
	return r
}

func decodeJSON[T any](t *testing.T, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v in:\n%s", err, text)
	}
	return v
}
