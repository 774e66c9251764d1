package smallmodel

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// without lists the rules of the product that a case breaks.
func without(rules ...mutation.Rule) []mutation.Rule { return rules }

// world returns a model in which each front-end writes once, to a set on two of the three
// stores.
func world(b Budget, tasks ...string) Config {
	return Config{
		Writes: [2]uint8{1, 1}, IDs: [2]uint8{1, 1}, Sets: [][]cluster.StoreID{{1, 2}},
		Tasks: tasks, MaxEpoch: 5, Budget: b,
	}
}

// written returns a model that starts after its only write.
func written(b Budget, tasks ...string) Config {
	c := one(1, 1, b, tasks...)
	c.Written = true
	return c
}

// one returns a model in which only the first front-end writes, the given number of times.
func one(writes, ids uint8, b Budget, tasks ...string) Config {
	c := world(b, tasks...)
	c.Writes, c.IDs = [2]uint8{writes, 0}, [2]uint8{ids, 0}
	return c
}

// TestAll searches several models exhaustively, and checks that every 16th state settles.
// HAWSER_MODEL=1 allows one more fault.
func TestAll(t *testing.T) {
	type model struct {
		name string
		cfg  Config
	}
	for i, c := range testtier.Slice(t, 2, []model{
		{"write, fence, collect", world(Budget{Faults: 2, Stray: 2, Fence: 2}, "orphans", "garbage")},
		{"write, move", world(Budget{Faults: 1, Away: 1, Destroy: 1, Stray: 1, Fence: 1}, "garbage", "repair")},
		{"write, move, collect", world(Budget{Faults: 1, Away: 1, Stray: 1, Fence: 1}, "orphans", "garbage", "repair")},
		{"move, collect", written(Budget{Faults: 2, Away: 2, Stray: 1, Drain: 1}, "orphans", "garbage", "repair")},
		{"move twice at a time", written(Budget{Faults: 2, Away: 1, Destroy: 1, Stray: 1}, "repair", "repair")},
	}) {
		t.Run(c.name, func(t *testing.T) {
			if i > 0 { // the gate searches only the first world
				testtier.FullOnly(t)
			}
			c.cfg.Rest = 16
			most := 3_000_000
			if os.Getenv("HAWSER_MODEL") != "" {
				most = 10_000_000
				c.cfg.Budget.Faults++
				c.cfg.Budget.Stray = min(c.cfg.Budget.Stray+1, maxStray)
			}
			begun := time.Now()
			n, err := Search(c.cfg, most)
			t.Logf("%v in %v", n, time.Since(begun).Round(time.Millisecond))
			if err != nil {
				t.Error(err)
			}
			if err == nil && !n.Whole && os.Getenv("HAWSER_MODEL") == "" {
				t.Error("not all was searched")
			}
		})
	}
}

// TestBroken disables each rule in turn, and checks that the search reports a violation with the
// shortest path to it.
func TestBroken(t *testing.T) {
	testtier.FullOnly(t)
	testtier.Mutation(t)
	type off struct {
		here  Break
		rules []mutation.Rule
	}
	for _, c := range []struct {
		name     string
		off      off
		cfg      Config
		kept     string // expected failure when the rule itself is checked; "" skips that search
		outcomes string // expected failure when only outcomes are checked; "" skips that search
	}{
		{"commit before all members have the blob", off{here: BreakCopies}, world(Budget{}), "not durable", "not durable"},
		{"blob id used again", off{here: BreakNewID}, one(2, 2, Budget{}), "two contents", ""},
		{"command repeated under another number", off{here: BreakSequence}, one(1, 2, Budget{Faults: 1, Stray: 1}), "a second time", "a second time"},
		{"acknowledged before the commit", off{here: BreakAck}, world(Budget{}), "acknowledged", "acknowledged"},
		{"fenced writer continues", off{here: BreakFence}, world(Budget{Fence: 1}), "fenced writer", "fenced writer"},
		{"orphan deleted while its writer may commit it", off{here: BreakCollect}, world(Budget{}, "orphans"), "may still commit", "not durable"},
		{"commit of an old epoch", off{rules: without(mutation.BlobEpoch)}, world(Budget{Faults: 1, Away: 1}, "repair"), "of epoch", "not durable"},
		{"commit to a set that is not writable", off{here: BreakChoose, rules: without(mutation.SetWritable)}, world(Budget{Faults: 1, Away: 1}, "repair"), "state 1", "not durable"},
		{"commit below the low-water mark", off{here: BreakFinish, rules: without(mutation.LowWater)}, one(1, 1, Budget{Faults: 1, Stray: 1}, "orphans"), "final", "not durable"},
		{"set changed from an old epoch", off{rules: without(mutation.SetEpoch, mutation.SetQuiet)}, world(Budget{Faults: 1, Away: 1}, "repair", "repair"), "not durable", "not durable"},
		{"a member is added before it has all blobs", off{here: BreakFill}, world(Budget{Faults: 1, Away: 1}, "repair"), "not durable", "not durable"},
		{"copies are deleted from a store that is being filled", off{rules: without(mutation.CollectSettled)}, written(Budget{Faults: 2, Away: 2}, "orphans", "repair"), "not durable", "not durable"},
		{"copies are deleted although they were put again", off{here: BreakMoved}, written(Budget{Faults: 2, Away: 1, Stray: 1, Drain: 1}, "orphans", "repair"), "", "not durable"},
		{"a late pull replaces a copy", off{here: BreakLate}, written(Budget{Faults: 3, Away: 2, Stray: 1}, "orphans", "repair"), "not durable", ""},
		{"a pull takes a copy of another epoch for its own", off{rules: without(mutation.PullRenews)}, written(Budget{Faults: 2, Away: 1, Stray: 1, Drain: 1}, "orphans", "repair"), "not durable", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			mutation.Break(c.off.rules...)
			defer mutation.Restore()
			for _, outcomes := range []bool{false, true} {
				want := c.kept
				if outcomes {
					want = c.outcomes
				}
				if want == "" {
					continue
				}
				cfg := c.cfg
				cfg.Break, cfg.Outcomes = c.off.here, outcomes
				begun := time.Now()
				n, err := Search(cfg, 3_000_000)
				v, ok := errors.AsType[*Violation](err)
				if !ok {
					t.Fatalf("outcomes %v: not found: %v in %v", outcomes, n, time.Since(begun))
				}
				t.Logf("outcomes %v: %d states in %v: %v", outcomes, n.States, time.Since(begun).Round(time.Millisecond), v)
				if !strings.Contains(v.Text, want) {
					t.Errorf("outcomes %v: want %q", outcomes, want)
				}
			}
		})
	}
}
