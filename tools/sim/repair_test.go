package sim

import (
	"strings"
	"testing"
	_ "unsafe" // for linkname

	_ "github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/rulebook"
)

// collectRulesOff is like coreRulesOff, for datastore/collect.
//
//go:linkname collectRulesOff github.com/hawserfs/hawser/datastore/collect.rulesOff
var collectRulesOff uint32

var collectSettled = rulebook.Bit("datastore/collect", "ruleSettled")

// TestRepairs loses stores, drains them, and makes them unreachable for a long time, while
// clients write. Every copy must always be on its member, and in the end nowhere else.
func TestRepairs(t *testing.T) {
	simulate(t, Config{Repair: true})
}

// TestBrokenRepair switches off each rule of repair in turn.
func TestBrokenRepair(t *testing.T) {
	testtier.Mutation(t)
	for _, c := range []struct {
		name    string
		off     Break
		core    uint32
		collect uint32
		seed    uint64 // set where the search would be slow; 0 means 1
		want    string
	}{
		{"a member is added before it has all blobs", BreakFill, 0, 0, 0, "not durable"},
		{"copies are deleted from a store that is being filled", 0, 0, collectSettled, 19, "not durable"},
		{"a late or second pull replaces a copy", BreakLate | BreakTwice, 0, 0, 376, "not durable"},
		{"a set is moved while it is written to", 0, coreSetEpoch | coreQuiet, 0, 75, "not durable"},
	} {
		t.Run(c.name, func(t *testing.T) {
			collectRulesOff = c.collect
			defer func() { collectRulesOff = 0 }()
			err := find(t, Config{Seed: c.seed, Break: c.off, Repair: true}, c.core, 8_000_000)
			if err == nil {
				t.Error("not found")
			} else if !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "panic") {
				t.Errorf("want %q", c.want)
			}
		})
	}
}
