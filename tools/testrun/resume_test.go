package main

import (
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestResume changes a repository step by step, and resumes a shard after each step. The shard must
// run unless it has passed with the same files and settings, and the report must never show an older pass.
func TestResume(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		testtier.Missing(t, "git")
	}
	t.Chdir(t.TempDir())
	command := []string{"sh", "-c", "touch bin/ran; . bin/test"}
	for _, step := range []struct {
		name, script, seed string
		runs, fails        bool
	}{
		{name: "first run", script: "git init -q; mkdir bin; echo bin >.gitignore; echo 1 >a; git add .; : >bin/test", runs: true},
		{name: "no change"},
		{name: "ignored file", script: "touch bin/other"},
		{name: "edited file", script: "echo 2 >a", runs: true},
		{name: "new file", script: "touch b", runs: true},
		{name: "changed mode", script: "chmod +x b", runs: true},
		{name: "deleted file", script: "rm a", runs: true},
		{name: "staged changes", script: "git add -A"},
		{name: "other seed", seed: "2", runs: true},
		{name: "failure", script: "echo false >bin/test", runs: true, fails: true},
		{name: "edit during the run", script: "echo 'touch c' >bin/test", runs: true},
		{name: "that edit undone", script: "rm c; : >bin/test", runs: true},
		{name: "torn result", script: "truncate -s 20 bin/x.json", runs: true},
		{name: "run that cannot begin", script: "touch d; rm bin/x.log; mkdir bin/x.log", fails: true},
	} {
		if out, err := exec.Command("sh", "-ec", step.script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", step.name, err, out)
		}
		t.Setenv("HAWSER_SEED", step.seed)
		shardErr := resumeShard(io.Discard, "bin", "x", command)
		reportErr := report(io.Discard, "bin", []string{"x"})
		if (shardErr != nil) != step.fails || (reportErr != nil) != step.fails {
			t.Errorf("%s: the shard returns %v, and the report %v", step.name, shardErr, reportErr)
		}
		removeErr := os.Remove("bin/ran")
		if ran := removeErr == nil; ran != step.runs {
			t.Errorf("%s: the shard has run: %v, want %v", step.name, ran, step.runs)
		}
	}
}
