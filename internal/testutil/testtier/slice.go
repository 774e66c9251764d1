package testtier

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"
)

// SliceEnv names the environment variable whose text chooses the slice of each matrix in the
// wide tier. `make test-wide` sets it to SLICE, which is fixed in CI.
const SliceEnv = "HAWSER_SLICE"

// Slice returns the cases of a matrix that a test should run. In the wide tier these are n of
// them, in their order, chosen by SliceEnv and the test's name. In the other tiers they are all.
func Slice[T any](t testing.TB, n int, cases []T) []T {
	if tier() != "wide" || n >= len(cases) {
		return cases
	}
	seed := sha256.Sum256([]byte(sliceName + "\x00" + t.Name()))
	chosen := rand.New(rand.NewChaCha8(seed)).Perm(len(cases))[:n]
	slices.Sort(chosen)
	slice := make([]T, n)
	for i, at := range chosen {
		slice[i] = cases[at]
	}
	return slice
}
