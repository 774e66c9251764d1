package main

import (
	"strings"
	"testing"
)

// TestStress checks that stress passes only if tests ran and none failed, even one that allows a second run.
func TestStress(t *testing.T) {
	goTest := sampleTests(t)
	for _, c := range []struct {
		tests, load string
		passes      bool
	}{{"Passes", "1", true}, {"Flaky", "1", false}, {"Skips", "0", false}, {"Absent", "0", false}, {"Passes", "many", false}} {
		dir := t.TempDir()
		t.Setenv("SAMPLE_DIR", dir)
		var out strings.Builder
		if err := runStress(&out, dir, c.load, goTest(c.tests)); (err == nil) != c.passes {
			t.Errorf("%+v: got %v, with the output\n%s", c, err, &out)
		}
	}
}
