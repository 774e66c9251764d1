package sim

import (
	"os"
	"strings"
	"testing"
	_ "unsafe" // for linkname

	_ "github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/rulebook"
)

// coreRulesOff links to the unexported switch that disables rules of the state machine.
// Only tests may use it.
//
//go:linkname coreRulesOff github.com/hawserfs/hawser/cluster/fsm/volume.rulesOff
var coreRulesOff uint32

func coreRule(name string) uint32 { return rulebook.Bit("cluster/fsm/volume", name) }

// The rules of the state machine.
var (
	coreLowWater = coreRule("ruleLowWater")
	coreEpoch    = coreRule("ruleEpoch")
	coreWritable = coreRule("ruleWritable")
	coreQuiet    = coreRule("ruleQuiet")
	coreSetEpoch = coreRule("ruleSetEpoch")
	coreHeld     = coreRule("ruleHeld")
	coreReaped   = coreRule("ruleReaped")
)

func longRun() bool { return os.Getenv("HAWSER_SIM") != "" }

// find runs worlds until one fails, and logs the number of steps that took. It starts with
// c.Seed, or with 1 if HAWSER_SIM is set. A change to the product can move a failure to another
// seed and make the search slow. In that case, copy the seed from the log into the test's table.
func find(t *testing.T, c Config, core uint32, most uint64) (err error) {
	testtier.Mutation(t)
	coreRulesOff = core
	defer func() { coreRulesOff = 0 }()
	if longRun() || c.Seed == 0 {
		c.Seed = 1
	}
	steps := uint64(0)
	for ; steps < most; c.Seed++ {
		n, err := Run(c)
		steps += n.Steps
		if err != nil {
			t.Logf("after %d steps: %.300v", steps, err)
			return err
		}
	}
	return nil
}

// TestBroken disables each rule in turn, and checks that the simulator detects it within a
// bounded number of steps.
func TestBroken(t *testing.T) {
	const most = 1_000_000
	for _, c := range []struct {
		name     string
		off      Break
		core     uint32
		kept     string // expected failure when the rule itself is checked
		outcomes string // expected failure when only outcomes are checked; "" skips that run
		seed     uint64 // a seed that fails quickly; 0 if any does
	}{
		{"commit before all members have the blob", BreakCopies, 0, "not durable", "not durable", 0},
		{"store answers before the blob is durable", BreakSync, 0, "not durable", "not durable", 0},
		{"blob id used again", BreakNewID, 0, "two contents", "another content", 3},
		{"command repeated under another number", BreakSequence, 0, "executes operation", "", 3},
		{"acknowledged before the commit", BreakAck, 0, "acknowledged", "", 0},
		{"fenced writer continues", BreakFence, 0, "fenced writer", "", 13},
		{"verifier does not change", BreakVerifier, 0, "told", "", 0},
		{"orphan deleted while its writer may commit it", BreakCollect, 0, "may still commit", "not durable", 0},
		{"log cut beyond what is flushed", BreakLogCut, 0, "log begins", "", 0},
		{"strict read without a read index", BreakReadIndex, 0, "acknowledged before it began", "", 0},
		{"write committed in parts", BreakWhole, 0, "executes operation", "", 0},
		{"commit of an old epoch", 0, coreEpoch, "of epoch", "not durable", 40},
		{"commit below the low-water mark", BreakFinish, coreLowWater, "final below", "not durable", 20},
		{"commit to a set that is not writable", BreakChoose, coreWritable, "state 1", "not durable", 10},
		{"unlinked file freed while it is open", 0, coreHeld, "has it open", "", 3},
		{"file written while it is freed", 0, coreReaped, "has extents", "", 47},
		{"set changed from an old epoch", 0, coreSetEpoch | coreQuiet, "not durable", "not durable", 53},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, outcomes := range []bool{false, true} {
				want := c.kept
				if outcomes {
					want = c.outcomes
				}
				if want == "" {
					continue
				}
				err := find(t, Config{Seed: c.seed, Break: c.off, Outcomes: outcomes}, c.core, most)
				if err == nil {
					t.Errorf("outcomes %v: not found in %d steps", outcomes, most)
				} else if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "panic") {
					t.Errorf("outcomes %v: want %q", outcomes, want)
				}
			}
		})
	}
}

// TestRefused checks that the state machine refuses the commands of misbehaving front-ends, so
// that they do no harm.
func TestRefused(t *testing.T) {
	most := uint64(15_000)
	if longRun() {
		most = 2_000_000
	}
	if err := find(t, Config{Break: BreakFinish | BreakChoose}, 0, most); err != nil {
		t.Error(err)
	}
}
