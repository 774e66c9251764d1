package sim

import (
	"slices"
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
		{"a late or second pull replaces a copy", BreakLate | BreakTwice, nil, 432, "not durable"},
		{"a set is moved while it is written to", 0, without(mutation.SetEpoch, mutation.SetQuiet), 117, "not durable"},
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

// TestFullStores repairs nearly full stores while bad blocks appear and a second store dies.
func TestFullStores(t *testing.T) {
	simulateWorlds(t, Config{Full: true}, testtier.Pick[uint64](2, 60))
}

// TestFullStoresCoverage checks that those worlds transfer, strand, lose and rescue blobs,
// and repair onto nearly full stores.
func TestFullStoresCoverage(t *testing.T) {
	var total Counts
	for seed := uint64(1); min(total.transferred, total.tightRepairs, total.movedDeleted, slices.Min(total.fates[1:])) == 0; seed++ {
		if seed > 20 {
			t.Fatalf("%d blobs were transferred, %d repairs were tight, and the verdicts number %v: %v", total.transferred, total.tightRepairs, total.fates[1:], total)
		}
		c, err := runOnce(Config{Seed: seed, Full: true})
		if err != nil {
			t.Fatal(err)
		}
		total.add(&c)
	}
}

// TestBrokenFullStores switches off the rules that protect a blob's last good copy.
func TestBrokenFullStores(t *testing.T) {
	for _, c := range []struct {
		rule mutation.Rule
		seed uint64
		want string
	}{
		{mutation.CollectIntact, 2, "deletes the last good copy"},
		{mutation.LostAnswered, 1, "is called lost"},
	} {
		err := find(t, Config{Seed: c.seed, Full: true}, without(c.rule), 8_000_000)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}
