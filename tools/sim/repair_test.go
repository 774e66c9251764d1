package sim

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRepairs loses stores, drains them, and makes them unreachable for a long time, while
// clients write. Every copy must always be on its member, and in the end nowhere else.
func TestRepairs(t *testing.T) {
	simulate(t, Config{Repair: true})
}

// TestBrokenRepair switches off each rule of repair in turn.
func TestBrokenRepair(t *testing.T) {
	testtier.Mutation(t)
	for _, c := range []struct {
		name  string
		off   Break
		rules []mutation.Rule
		seed  uint64 // set where the search would be slow; 0 means 1
		want  string
	}{
		{"a member is added before it has all blobs", BreakFill, nil, 0, "not durable"},
		{"copies are deleted from a store that is being filled", 0, without(mutation.CollectSettled), 19, "not durable"},
		{"a late or second pull replaces a copy", BreakLate | BreakTwice, nil, 376, "not durable"},
		{"a set is moved while it is written to", 0, without(mutation.SetEpoch, mutation.SetQuiet), 75, "not durable"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := find(t, Config{Seed: c.seed, Break: c.off, Repair: true}, c.rules, 8_000_000)
			if err == nil {
				t.Error("not found")
			} else if !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "panic") {
				t.Errorf("want %q", c.want)
			}
		})
	}
}
