package systest

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestTrainingTools prepares and packs a dataset through one node and reads it through another.
// The same clients then check self-service, the manual's files for a compute node, and the output that
// the manual shows. The cluster is secure and has empty disks of a class, so that this output is that of a usual site.
func TestTrainingTools(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	// Health must not warn of the machine's own disk, which has node.data.
	usual := strings.NewReplacer("/disk]", "/disk@ssd]", "repair: {high_water: 100%%}\n", "", "high_water: 100%%", "warn_margin: 0%%")
	c := startNodes(t, 3, 2, usual.Replace(nodeConfig), func(dir string) {
		mountDataDisk(t, dir+"/disk", "1T", "-T", "largefile4", "-J", "size=16")
	})
	c.must(1, "cluster", "init", "--secure", "--name", "lab")
	c.joinAll("--token", c.must(1, "cluster", "token"))
	c.must(1, "export", "add", "/", "*(rw,no_root_squash)")
	writer, reader := c.client(1, "512M"), c.client(2, "512M")
	setup := "; cd /mnt/nfs/main; hawser=/mnt/host" + hawser
	writer.run(3*time.Minute, c.mountCommand(1, "vers=4.2")+setup+`
		$hawser bench train data --prepare --workloads files --files 20 --sample-size 8KiB
		$hawser dataset pack data/files shards --shard-size 64KiB`)
	out := reader.run(3*time.Minute, c.mountCommand(2, "vers=4.2,ro")+setup+`
		$hawser bench train data --epochs 2 --direct -o json
		mkdir /tmp/unpacked
		for shard in shards/*.tar; do tar -xmf $shard -C /tmp/unpacked; done
		diff -r data/files /tmp/unpacked`)
	var report struct {
		Workloads [1]struct {
			Epochs [2]struct{ Calls map[string]int }
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	for i, e := range report.Workloads[0].Epochs {
		if e.Calls["READ"]+e.Calls["READ_PLUS"] != 20 {
			t.Errorf("epoch %d: got calls %v, want one read for each of 20 files", i+1, e.Calls)
		}
	}
	checkSelfService(t, c, writer, reader)
	prepareSite(c, writer)
	checkComputeNode(t, reader)
	checkExamples(t, c)
}
