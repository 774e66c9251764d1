package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestStarvationIsNoHang judges a process with two threads after a minute. It must hang if it has
// slept or computed for longer than its limit, but not if it has waited for a CPU.
func TestStarvationIsNoHang(t *testing.T) {
	limit := usage{took: 10 * time.Second, cpu: 3 * time.Second}
	for name, c := range map[string]struct {
		running, queued time.Duration // of each thread
		hangs           bool
	}{
		"asleep":               {time.Second, time.Second, true},
		"starved":              {time.Second, 28 * time.Second, false},
		"starved and spinning": {2 * time.Second, 58 * time.Second, true},
	} {
		stat := &fstest.MapFile{Data: fmt.Appendf(nil, "%d %d 7\n", c.running, c.queued)}
		threads := fstest.MapFS{"1/schedstat": stat, "2/schedstat": stat}
		if got := exceeds(threads, time.Minute, limit); got != c.hangs {
			t.Errorf("%s: got %t, want %t", name, got, c.hangs)
		}
	}
}

// TestOnlyRepeatedFailureKills runs scripts in place of a test program. A script must kill the mutant
// if it fails or exceeds a limit twice, and the second run must have only the test that has failed.
func TestOnlyRepeatedFailureKills(t *testing.T) {
	ample := usage{took: testtier.Guard, cpu: testtier.Guard}
	for name, c := range map[string]struct {
		script string
		limit  usage
		kills  bool
	}{
		"passes":          {"true", ample, false},
		"fails once":      {"[ -e ran ] || { touch ran; exit 1; }", ample, false},
		"fails twice":     {"exit 1", ample, true},
		"another fails":   {`[ "$3" = '^(TestB)$' ] || { echo '--- FAIL: TestB (0.00s)'; exit 1; }`, ample, false},
		"sleeps for ever": {"exec sleep infinity", usage{cpu: time.Hour}, true},
		"spins":           {"while :; do :; done", usage{took: time.Hour}, true},
	} {
		dir := t.TempDir()
		p := program{dir: dir, path: filepath.Join(dir, "script")}
		if err := os.WriteFile(p.path, []byte("#!/bin/sh\n"+c.script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		s := suite{work: dir}
		got, err := s.failsTwice(p, mutant{number: 1}, []string{"TestA", "TestB"}, c.limit)
		if got != c.kills || err != nil {
			t.Errorf("%s: got %t, %v; want %t", name, got, err, c.kills)
		}
	}
}
