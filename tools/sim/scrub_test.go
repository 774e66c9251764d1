package sim

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestDamage continually corrupts and removes copies while scrubs repair them.
func TestDamage(t *testing.T) { simulate(t, Config{Damage: true}) }

// TestDamageHappens checks that the worlds of TestDamage do damage and repair copies.
func TestDamageHappens(t *testing.T) {
	var total Counts
	for seed := uint64(1); total.healed < 20 && total.Steps < 500_000; seed++ {
		c, err := runOnce(Config{Seed: seed, Damage: true})
		if err != nil {
			t.Fatal(err)
		}
		total.Steps += c.Steps
		total.damaged += c.damaged
		total.healed += c.healed
	}
	if total.damaged == 0 || total.healed < 20 {
		t.Errorf("%d copies hurt, %d healed in %d steps", total.damaged, total.healed, total.Steps)
	}
}

// TestBrokenScrub disables scrubbing, and each rule that a scrub must follow.
func TestBrokenScrub(t *testing.T) {
	testtier.Mutation(t)
	for _, c := range []struct {
		name string
		off  Break
		seed uint64 // a seed that fails quickly; 0 if any does
		want string
	}{
		{"nothing is repaired", BreakScrub, 0, "copies are whole"},
		{"what is fetched is not verified", BreakScrubVerify, 0, "two contents"},
		{"the damaged copy is deleted first", BreakScrubOrder, 0, "deletes blob"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := find(t, Config{Break: c.off, Damage: true, Seed: c.seed}, nil, 1_000_000)
			if err == nil {
				t.Error("not found")
			} else if !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "panic") {
				t.Errorf("want %q", c.want)
			}
		})
	}
}
