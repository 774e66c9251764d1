package sim

import (
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// without lists the rules of the product that a case breaks.
func without(rules ...mutation.Rule) []mutation.Rule { return rules }

func longRun() bool { return os.Getenv("HAWSER_SIM") != "" }

// find runs worlds until one fails, and logs the number of steps that took. It starts with
// c.Seed, or with 1 if HAWSER_SIM is set. A change to the product can move a failure to another
// seed and make the search slow. In that case, copy the seed from the log into the test's table.
func find(t *testing.T, c Config, rules []mutation.Rule, most uint64) (err error) {
	testtier.Mutation(t)
	mutation.Break(rules...)
	defer mutation.Restore()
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
	testtier.Mutation(t)
	const most = 1_000_000
	for _, c := range []struct {
		name     string
		off      Break
		rules    []mutation.Rule
		kept     string // expected failure when the rule itself is checked
		outcomes string // expected failure when only outcomes are checked; "" skips that run
		seed     uint64 // a seed that fails quickly; 0 if any does
	}{
		{"commit before all members have the blob", BreakCopies, nil, "not durable", "not durable", 0},
		{"store answers before the blob is durable", BreakSync, nil, "not durable", "not durable", 0},
		{"blob id used again", BreakNewID, nil, "two contents", "another content", 3},
		{"command repeated under another number", BreakSequence, nil, "executes operation", "", 4},
		{"acknowledged before the commit", BreakAck, nil, "acknowledged", "", 0},
		{"fenced writer continues", BreakFence, nil, "fenced writer", "", 14},
		{"retransmitted WRITE executes again", 0, without(mutation.OriginOnce), "executes operation", "", 0},
		{"joined WRITE executes again", 0, without(mutation.JoinedOnce), "executes operation", "", 0},
		{"failed batch is acknowledged", BreakBatch, nil, "was not executed", "", 0},
		{"batch lacks a WRITE's data", BreakPieces, nil, "lacks data", "another content", 0},
		{"orphan deleted while its writer may commit it", BreakCollect, nil, "may still commit", "not durable", 0},
		{"log cut beyond what is flushed", BreakLogCut, nil, "log begins", "", 0},
		{"strict read without a read index", BreakReadIndex, nil, "acknowledged before it began", "", 2},
		{"write committed in parts", BreakWhole, nil, "lacks data", "", 0},
		{"commit of an old epoch", 0, without(mutation.BlobEpoch), "of epoch", "not durable", 74},
		{"commit below the low-water mark", BreakFinish, without(mutation.LowWater), "final below", "not durable", 24},
		{"commit to a set that is not writable", BreakChoose, without(mutation.SetWritable), "state 1", "not durable", 30},
		{"unlinked file freed while it is open", 0, without(mutation.Held), "has it open", "", 15},
		{"file written while it is freed", 0, without(mutation.Reaped), "has extents", "", 53},
		{"set changed from an old epoch", 0, without(mutation.SetEpoch, mutation.SetQuiet), "not durable", "not durable", 91},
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
				err := find(t, Config{Seed: c.seed, Break: c.off, Outcomes: outcomes}, c.rules, most)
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
	if err := find(t, Config{Break: BreakFinish | BreakChoose}, nil, most); err != nil {
		t.Error(err)
	}
}
