package sim

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestSnapshots creates, restores and deletes snapshots during crashes and background jobs.
func TestSnapshots(t *testing.T) {
	testtier.FullOnly(t)
	for name, c := range map[string]Config{
		"pack and scrub":          {Snapshots: true, Pack: true, Damage: true},
		"pack, recode and repair": {Snapshots: true, Pack: true, Code: true, Repair: true},
	} {
		t.Run(name, func(t *testing.T) { simulateWorlds(t, c, 12) })
	}
	c, err := Run(Config{Snapshots: true, Pack: true, Seed: 1, Steps: 6000})
	if err != nil || c.snapshotReads == 0 || c.restores == 0 {
		t.Errorf("%d reads of snapshots and %d restores, want some of both: %v", c.snapshotReads, c.restores, err)
	}
}
