package sim

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestPacks packs files into shared blobs and compacts underused blobs while clients write,
// truncate and clone.
func TestPacks(t *testing.T) {
	simulate(t, Config{Pack: true})
	moved, skipped := uint64(0), uint64(0)
	for seed := uint64(1); seed <= 3; seed++ {
		n, err := runOnce(Config{Pack: true, Seed: seed})
		if err != nil {
			t.Fatal(err)
		}
		moved, skipped = moved+n.relocated, skipped+n.skippedMoves
	}
	if t.Logf("%d moves done, %d skipped", moved, skipped); moved == 0 || skipped == 0 {
		t.Error("there must be some of both")
	}
}

// TestBrokenPack disables the checks that validate a move.
func TestBrokenPack(t *testing.T) {
	testtier.Mutation(t)
	for _, c := range []struct {
		name  string
		rules []mutation.Rule
		seed  uint64 // a seed that fails quickly; 0 if any does
		want  string
	}{
		{"bytes that were overwritten meanwhile come back", without(mutation.SameBytes), 70, "changes by being moved"},
		{"a blob that was overwritten meanwhile comes back", without(mutation.SameExtent), 0, "changes by being moved"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := find(t, Config{Pack: true, Seed: c.seed}, c.rules, 1_000_000)
			if err == nil {
				t.Error("not found")
			} else if !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "panic") {
				t.Errorf("want %q", c.want)
			}
		})
	}
}
