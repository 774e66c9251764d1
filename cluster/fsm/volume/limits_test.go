package volume

import (
	"testing"

	"github.com/hawserfs/hawser/internal/mutation"
)

// lowerLimit lowers a limit, and no other, until the test ends or calls restore.
func lowerLimit(t testing.TB, l limit, to int) (restore func()) {
	if !mutation.Enabled {
		t.Skip("lowering a limit needs -tags mutation")
	}
	loweredLimits = map[limit]int{l: to}
	restore = func() { loweredLimits = nil }
	t.Cleanup(restore)
	return restore
}
