// Package testtier tells a test which make target runs it, and how to wait for an event.
//
// The gate (`make test`, or a plain `go test`) is quick and uses fixed seeds. `make test-wide`
// runs every other test too, in its short form and with a slice of each matrix.
// `make test-full` runs whole matrices and long forms. `make soak` also uses random seeds.
package testtier

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/mutation"
)

// Env names the environment variable that selects the tier: "gate" (the default),
// "wide", "full" or "soak".
const Env = "HAWSER_TIER"

// These are read at the start, because `hawser dev` removes all HAWSER_ variables from the
// process in which a test runs it.
var (
	tierName  = os.Getenv(Env)
	sliceName = os.Getenv(SliceEnv)
)

func tier() string {
	// Go's test cache sees only the variables that are read while tests run.
	for _, name := range []string{Env, SliceEnv, mutation.Env} {
		_ = os.Getenv(name)
	}
	switch v := tierName; v {
	case "":
		return "gate"
	case "gate", "wide", "full", "soak":
		return v
	default:
		panic(fmt.Sprintf("%s=%q: want gate, wide, full or soak", Env, v))
	}
}

// Gate reports whether only the tests of the gate are wanted.
func Gate() bool { return tier() == "gate" }

// Full reports whether whole matrices and long runs are wanted. It is also true in a soak.
func Full() bool { return tier() == "full" || Soak() }

// Soak reports whether `make soak` runs the test.
func Soak() bool { return tier() == "soak" }

// FullOnly skips the test in the gate. It runs in every other tier.
func FullOnly(t testing.TB) {
	t.Helper()
	if Gate() {
		t.Skip("runs in `make test-wide` and `make test-full`")
	}
}

// Slow is FullOnly for a test that `make test-race` runs too, although that target has the gate's tier.
func Slow(t testing.TB) {
	t.Helper()
	info, ok := debug.ReadBuildInfo()
	raced := ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	if !raced {
		FullOnly(t)
	}
}

// Mutation skips a test that switches safety checks off, unless the build allows that.
func Mutation(t testing.TB) {
	t.Helper()
	if !mutation.Enabled {
		t.Skip("needs -tags mutation, which the make targets set")
	}
}

// Pick returns short in the gate and the wide tier, and full in the other tiers.
func Pick[T any](short, full T) T {
	if Full() {
		return full
	}
	return short
}

// Guard is how long a test waits for an event before it reports a hang. It is far
// above any real latency, so that the speed of the machine decides nothing.
const Guard = 2 * time.Minute

// Limit logs a latency. It fails the test if the latency exceeds limit, but only under
// `make latency` (HAWSER_LATENCY=1), which is meant for an idle machine.
func Limit(t testing.TB, what string, took, limit time.Duration) {
	t.Helper()
	report := t.Logf
	if took > limit && os.Getenv("HAWSER_LATENCY") != "" {
		report = t.Errorf
	}
	report("latency: %s took %v (limit %v)", what, took, limit)
}

// Seed returns HAWSER_SEED if it is set, a random seed in a soak, and 1 otherwise.
func Seed(t testing.TB) uint64 {
	t.Helper()
	if v := os.Getenv("HAWSER_SEED"); v != "" {
		seed, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			t.Fatalf("HAWSER_SEED: %v", err)
		}
		return seed
	}
	if !Soak() {
		return 1
	}
	seed := rand.Uint64()
	t.Logf("HAWSER_SEED=%d", seed)
	return seed
}

// Missing skips a test whose prerequisite (root, a program) is missing. With CI=true
// it fails the test instead.
func Missing(t testing.TB, what string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatalf("this test needs %s, and CI must run it", what)
	}
	t.Skipf("NOT TESTED: this test needs %s", what)
}

// RepeatAttr is the test attribute that MayRepeat sets.
const RepeatAttr = "may-repeat"

// MayRepeat lets `make test-wide` and `make test-full` run a top-level test once more if it fails.
// It is for system tests in real time. A test that checks safety under faults must not call it,
// because one failure there is a bug.
func MayRepeat(t testing.TB) { t.Attr(RepeatAttr, "once") }
