package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// sampleTests builds the sample tests, and returns a function that gives the command to run some of them.
func sampleTests(t *testing.T) func(tests string) []string {
	testtier.FullOnly(t) // it builds test2json
	binary := filepath.Join(t.TempDir(), "sample.test")
	if out, err := exec.Command("go", "test", "-vet=off", "-c", "-o", binary, "./testdata/sample").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	// This script stands in for `go test -json`, which would link the tests for each run.
	const script = `exec go tool test2json -p sample "$0" -test.v=test2json -test.run "${@: -1}"`
	return func(tests string) []string { return []string{"bash", "-c", script, binary, "-json", "-run", tests} }
}

// TestShard runs real tests that fail in different ways. Only a test that allows it may be
// repeated, and no other kind of failure may end in a report that passes.
func TestShard(t *testing.T) {
	goTest := sampleTests(t)
	for _, c := range []struct {
		name            string
		command         []string
		passes, repeats bool
		want            string
	}{
		{"passes", goTest("Passes"), true, false, "1 passed, 0 failed, 0 skipped"},
		{"flaky", goTest("Passes|Flaky"), true, true, "2 passed, 0 failed"},
		{"broken", goTest("Flaky|Broken"), false, true, "always wrong"},
		{"safety", goTest("Safety"), false, false, "data is lost"},
		{"cause in the report", goTest("Safety"), false, false, "data is lost\n0 passed, 1 failed"},
		{
			"cause before a script's dump",
			[]string{"sh", "-c", "echo ' a_test.go:1: the cause'; seq -f ' b_test.go:2: node %g' 50; false"},
			false, false, "the cause\n   b_test.go:2: node 1\n0 passed, 1 failed",
		},
		{"safety beside flaky", goTest("Flaky|Safety"), false, false, "0 passed, 2 failed"},
		{"skip", goTest("Skips"), false, false, "a program is missing"},
		{"panic", goTest("Panics"), false, false, "later tests do not run"},
		{"exit", goTest("Flaky|Exits"), false, false, "TestExits"},
		{"no test", goTest("Absent"), false, false, "no test has run"},
		{"script", []string{"true"}, true, false, "1 passed"},
		{"failing script", []string{"sh", "-c", "echo the reason; exit 1"}, false, false, "the reason"},
		{"no program", []string{"/absent"}, false, false, "no such file"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("SAMPLE_DIR", dir)
			var out strings.Builder
			shardErr := runShard(&out, dir, "x", c.command)
			reportErr := report(&out, dir, []string{"x"})
			repeated := strings.Contains(out.String(), "were repeated")
			if (shardErr == nil) != c.passes || (reportErr == nil) != c.passes || repeated != c.repeats || !strings.Contains(out.String(), c.want) {
				t.Errorf("got %v and %v, with the output\n%s", shardErr, reportErr, &out)
			}
		})
	}
}

// TestMissingResult checks that a shard that was never started, or was killed, fails the report.
func TestMissingResult(t *testing.T) {
	var out strings.Builder
	if err := report(&out, t.TempDir(), []string{"lost"}); err == nil || !strings.Contains(out.String(), "has no result") {
		t.Errorf("got %v, with the output\n%s", err, &out)
	}
}
