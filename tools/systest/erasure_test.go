package systest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestErasure permanently loses two of six nodes at once, while a client reads and writes 4+2
// data. The client must see no error, and must read correct data while shards are missing and
// while they are rebuilt on the remaining nodes, which have two disks each. In the end every
// blob must have all its shards.
func TestErasure(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	config := strings.Replace(nodeConfig, "disks: [%[2]s/disk]", "disks: [%[2]s/disk1, %[2]s/disk2]", 1)
	c := startClusterOf(t, 6, 1, config, withEnv(t, "HAWSER_REPAIR_AFTER=4s", "HAWSER_EC_AFTER=1s", "HAWSER_EC_EVERY=200ms"))
	if _, err := c.admin(1, "class", "set", "/main", "ec=10+4"); err == nil || !strings.Contains(err.Error(), "14 shards") {
		t.Errorf("10+4 on twelve disks: %v", err)
	}
	_, work := c.workProgram()
	k := c.client(1, "1G")
	k.run(time.Minute, c.mountCommand(1, "vers=4.2")+`
		mkdir /mnt/nfs/main/old /mnt/nfs/main/ec
		dd if=/dev/urandom of=/mnt/nfs/main/old/copies bs=1M count=8 conv=fsync 2>/dev/null
		cd /mnt/nfs/main/old; sha256sum copies >/tmp/sums`)
	c.must(1, "class", "set", "/main/ec", "ec=4+2", "consistency=relaxed")
	c.must(1, "class", "set", "/main/old", "ec=4+2", "--convert")
	// A checkpoint is erasure-coded as it is written, including a blob that is shorter than the
	// others.
	k.run(time.Minute, `
		mkdir /mnt/nfs/main/ec/ledger
		dd if=/dev/urandom of=/mnt/nfs/main/ec/stream bs=1M count=32 conv=fsync 2>/dev/null
		cd /mnt/nfs/main/ec; sha256sum stream >>/tmp/sums`)
	var coded map[string]int
	c.wait(time.Minute, "a stream to be shards", func() error {
		// On a busy machine some blobs are replicated at first, and encoded once they are cold.
		if coded = c.blobs(t, "/main/ec/stream"); coded["copies"] > 0 || coded["4+2"] == 0 {
			return fmt.Errorf("it is %v", coded)
		}
		return nil
	})
	if old := c.blobs(t, "/main/old/copies"); old["copies"] > 0 || old["4+2"] == 0 {
		t.Errorf("what was converted is %v", old)
	}

	wait := k.start(10*time.Minute, work+" ledger /mnt/nfs/main/ec/ledger 20 4")
	time.Sleep(5 * time.Second)
	before := c.repaired(t)
	dead := rand.New(rand.NewPCG(testtier.Seed(t), 0)).Perm(5)[:2]
	alive := []int{1}
	for i := 2; i <= 6; i++ {
		if i-2 != dead[0] && i-2 != dead[1] {
			alive = append(alive, i)
		}
	}
	t.Logf("nodes %d and %d die", dead[0]+2, dead[1]+2)
	c.killAll(dead[0]+2, dead[1]+2)
	sums := `
		echo 3 >/proc/sys/vm/drop_caches
		cd /mnt/nfs/main/ec; grep stream /tmp/sums | sha256sum -c --quiet
		cd /mnt/nfs/main/old; grep copies /tmp/sums | sha256sum -c --quiet`
	reads, during := 0, 0
	c.wait(3*time.Minute, "all shards to be rebuilt", func() error {
		// The first reads are degraded, and the later ones overlap the repair.
		k.run(time.Minute, sums)
		reads++
		now := c.repaired(t)
		if now.leader != before.leader {
			before = progress{leader: now.leader} // each leader counts from zero
		}
		if now.moves+now.waits > 0 {
			during++
		}
		if now.moves+now.waits > 0 || now.done == before.done {
			return fmt.Errorf("%+v", now)
		}
		return nil
	})
	t.Logf("what was there before was read %d times meanwhile, %d of them while it was repaired", reads, during)
	out, err := wait()
	if err != nil {
		t.Fatalf("the client saw an error: %v", err)
	}
	c.auditOn(k, out, "/mnt/nfs/main/ec/ledger", work, alive[1])
	c.wait(2*time.Minute, "every blob to be whole", func() error {
		if s := c.must(1, "repair", "status"); !strings.Contains(s, "nothing to repair") {
			return fmt.Errorf("%s", s)
		}
		return c.checkThreeCopies(t)
	})
	if after := c.blobs(t, "/main/ec/stream"); after["4+2"] != coded["4+2"] {
		t.Errorf("the stream was %v, is %v", coded, after)
	}
	for i := range c.nodes {
		c.stop(i + 1)
	}
}

// blobs counts a file's blobs by erasure code, with "copies" for replicated ones. All of their
// copies or shards must exist.
func (c *testCluster) blobs(t *testing.T, path string) map[string]int {
	t.Helper()
	var f struct {
		Blobs []struct{ Code string }
	}
	if err := json.Unmarshal([]byte(c.must(1, "file", path, "--verify", "-o", "json")), &f); err != nil {
		t.Fatal(err)
	}
	n := map[string]int{}
	for _, b := range f.Blobs {
		if b.Code == "" {
			b.Code = "copies"
		}
		n[b.Code]++
	}
	return n
}
