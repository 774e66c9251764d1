package group

import (
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// TestCommitProbe leaves a group idle for six minutes. It must get one probe, which changes
// neither the applied index nor what reads see. Once the followers' disks hang, the next probe must
// show that the group is stalled, although heartbeats keep its leader in place.
func TestCommitProbe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disks := lossyDisks{}
		c, _ := idleCluster(t, disks.use)
		g := c.nodes[0].group
		var prober CommitProber
		idle := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				prober.Probe(slices.Values([]*Group{g, c.nodes[1].group}))
			}
		}
		before := g.Stats()
		idle(commitProbeIdle + commitProbeEvery)
		if now := g.Stats(); now.Commit != before.Commit+1 || now.Applied != before.Applied || g.CommitHealth().Stalled > 0 {
			t.Fatalf("the group went from %+v to %+v, with %+v", before, now, g.CommitHealth())
		}
		c.settle()

		disks["n2"].set(true, false)
		disks["n3"].set(true, false)
		g.ProbeCommit()
		time.Sleep(5 * time.Second)
		if h := g.CommitHealth(); h.Stalled != 5*time.Second {
			t.Errorf("without a quorum of disks: %+v", h)
		}
		disks["n2"].set(false, false)
		disks["n3"].set(false, false)
		c.propose(c.nodes[1], "b=1")
		c.settle()
		if h := g.CommitHealth(); h.Stalled > 0 {
			t.Errorf("after a commit: %+v", h)
		}
	})
}
