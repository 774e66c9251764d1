// Package sample has tests that fail in various ways, for the tests of testrun.
package sample

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// firstRun reports whether the test runs for the first time.
func firstRun(t *testing.T) bool {
	return os.Mkdir(filepath.Join(os.Getenv("SAMPLE_DIR"), t.Name()), 0o755) == nil
}

func TestPasses(*testing.T) {}

func TestFlaky(t *testing.T) {
	testtier.MayRepeat(t)
	if firstRun(t) {
		t.Error("too slow")
	}
}

func TestBroken(t *testing.T) {
	testtier.MayRepeat(t)
	t.Error("always wrong")
}

func TestSafety(t *testing.T) {
	if firstRun(t) {
		t.Error("data is lost")
	}
}

func TestSkips(t *testing.T) {
	t.Run("part", func(t *testing.T) { t.Skip("a program is missing") })
}

func TestPanics(t *testing.T) {
	testtier.MayRepeat(t)
	if firstRun(t) {
		panic("later tests do not run")
	}
}

func TestExits(t *testing.T) {
	testtier.MayRepeat(t)
	if firstRun(t) {
		os.Exit(3)
	}
}

func TestBeyondGate(t *testing.T) { testtier.FullOnly(t) }
