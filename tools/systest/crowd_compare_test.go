package systest

import (
	"fmt"
	"path/filepath"
	"testing"
)

// TestAgainstCephFSCrowd runs `hawser bench crowd` with 200 clients through a node that starts as a follower, in turns
// with nfs-ganesha on CephFS. It prints ratios and judges none.
func TestAgainstCephFSCrowd(t *testing.T) {
	runs := compareRuns(t)
	c := startComparedCluster(t, 3, 1, withEnv(t, "HAWSER_CACHE_DATA=512MiB")) // the default depends on the machine
	c.asConfiguredByDefault()
	ceph := c.addPeerHost()
	ceph.startCephFS()
	ours, cephFS := contender{"Hawser", c.lab.HostAddr(c.leader(1)%3 + 1)}, contender{"CephFS", ceph.addr}
	// These commands empty the caches of the disks. The front-ends keep theirs.
	evict := map[contender]string{
		ours:   evictCommand(c.dir),
		cephFS: fmt.Sprintf("/usr/bin/python3 /usr/bin/ceph --conf '%s' tell 'osd.*' cache drop", filepath.Join(ceph.dir, "ceph.conf")),
	}
	comparison{runs, []contender{ours}, []contender{cephFS}}.run(t, func(s contender) rates {
		r := rates{}
		measure := func(flags string, more ...string) {
			report, err := c.benchCrowd(s.addr+"/main", "--clients 200 --runs 1 --warmup 0 "+flags, more...)
			if err != nil {
				t.Fatal(err)
			}
			for _, w := range report.Workloads {
				r[w.Name] = w.Results[0].OpsRate.Median
			}
		}
		measure("--workloads mount,shared-model,import-storm,checkpoint --size 64MiB --files 200 --checkpoint-size 2MiB")
		// The file is twice as large as cache.data.
		measure("--workloads cold-read --size 1GiB --depth 8", "--drop-caches", evict[s])
		return r
	})
}
