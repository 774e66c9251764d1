package sim

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestCodedRepairs rebuilds and moves shards while stores are lost, drained, or unreachable for
// a long time. Meanwhile front-ends write and recode blobs, and crash while doing so. Every
// shard must always be on its member, and in the end nowhere else.
func TestCodedRepairs(t *testing.T) {
	simulate(t, Config{Code: true, Repair: true})
}

// TestCodedRepairsHappen checks that the worlds of TestCodedRepairs exercise all of those
// events.
func TestCodedRepairsHappen(t *testing.T) {
	if raceDetector {
		t.Skip("it says the same without the race detector, and sooner")
	}
	var total Counts
	for seed := uint64(1); total.Steps < 500_000; seed++ {
		c, err := runOnce(Config{Code: true, Repair: true, Seed: seed})
		if err != nil {
			t.Fatal(err)
		}
		total.add(&c)
		if total.losses > 1 && total.encoded > 0 && total.unencoded > 0 && total.torn > 0 && total.rebuilt > 0 && total.pulled > total.rebuilt && total.movedDeleted > 0 {
			t.Log(total)
			return
		}
	}
	t.Errorf("some of it does not happen: %v", total)
}

// TestBrokenCodedRepair disables each rule that protects shards in turn.
func TestBrokenCodedRepair(t *testing.T) {
	testtier.Mutation(t)
	for _, c := range []struct {
		name     string
		off      Break
		rules    []mutation.Rule
		outcomes bool
		seed     uint64 // set where the search would be slow; 0 means 1
		want     string
	}{
		{"a blob is committed before all members have their shards", BreakCopies, nil, true, 0, "the shard of"},
		{"a store answers before a shard is durable", BreakSync, nil, false, 0, "not durable"},
		{"the id of shards that were given up is taken for copies", BreakGivenUp, without(mutation.LowWater), false, 16, "final below"},
		{"shards are put to a set that is being moved", BreakChoose, without(mutation.SetWritable), false, 0, "state 1"},
		{"… or at an old epoch", 0, without(mutation.BlobEpoch), false, 5, "of epoch"},
		{"what a front-end may yet commit is deleted", BreakCollect, nil, true, 0, "not durable"},
		{"a member is added before it has its shards", BreakFill, nil, false, 1000, "the shard of"},
		{"a shard is made of others that do not make up the blob", 0, without(mutation.RebuildVerifies), false, 1064, "two contents"},
		{"… and its consequence", 0, without(mutation.RebuildVerifies), true, 1109, "another content"},
		{"shards are deleted from a store that is being filled", 0, without(mutation.CollectSettled), false, 1209, "not durable"},
		{"a set is moved while it is written to", 0, without(mutation.SetEpoch, mutation.SetQuiet), false, 1096, "the shard of"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := find(t, Config{Seed: c.seed, Break: c.off, Code: true, Repair: true, Outcomes: c.outcomes}, c.rules, 2_000_000)
			if err == nil {
				t.Error("not found")
			} else if !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "panic") {
				t.Errorf("want %q", c.want)
			}
		})
	}
}
