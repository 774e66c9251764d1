// Package testtier tells a test which make target runs it.
//
// The gate (`make test`, or a plain `go test`) is quick and uses fixed seeds.
// `make test-full` adds matrices and long runs. `make soak` also uses random seeds.
package testtier

import (
	"fmt"
	"os"
	"testing"
)

// Env names the environment variable that selects the tier: "gate" (the default),
// "full" or "soak".
const Env = "HAWSER_TIER"

func tier() string {
	switch v := os.Getenv(Env); v {
	case "":
		return "gate"
	case "gate", "full", "soak":
		return v
	default:
		panic(fmt.Sprintf("%s=%q: want gate, full or soak", Env, v))
	}
}

// Full reports whether matrices and long runs are wanted. It is also true in a soak.
func Full() bool { return tier() != "gate" }

// Soak reports whether `make soak` runs the test.
func Soak() bool { return tier() == "soak" }

// FullOnly skips the test in the gate.
func FullOnly(t testing.TB) {
	t.Helper()
	if !Full() {
		t.Skip("runs in `make test-full`")
	}
}

// Pick returns gate in the gate, and full in the other tiers.
func Pick[T any](gate, full T) T {
	if Full() {
		return full
	}
	return gate
}
