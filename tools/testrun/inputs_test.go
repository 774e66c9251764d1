package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/serverproc"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// inRoot runs a command in the root of the module with more variables, and returns its output.
func inRoot(t *testing.T, env []string, command ...string) string {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env = "../..", append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", command, err, out)
	}
	return string(out)
}

// writeFile writes an executable file to a directory of its own, and returns its path.
func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// pathWith returns a setting of PATH with which a program prints a text.
func pathWith(t *testing.T, program, text string) string {
	t.Helper()
	return "PATH=" + filepath.Dir(writeFile(t, program, "#!/bin/sh\necho "+text)) + ":" + os.Getenv("PATH")
}

// TestCacheSeesInputs runs a test through inputs.sh with the real cache. The result must be reused
// at first, and not after a change of anything that the test could depend on without reading it itself.
func TestCacheSeesInputs(t *testing.T) {
	testtier.FullOnly(t)
	// The directory's name keeps earlier runs of this test out of the cache.
	base := []string{"HAWSER_SAMPLE=" + t.TempDir(), pathWith(t, "date", "today")}
	isCached := func(env ...string) bool {
		command := strings.Fields("tools/testrun/inputs.sh go test -vet=off -run Passes ./tools/testrun/testdata/sample")
		return strings.Contains(inRoot(t, append(base, env...), command...), "(cached)")
	}
	if isCached() {
		t.Fatal("the first run comes from the cache")
	}
	if !isCached() {
		t.Fatal("the second run does not come from the cache")
	}
	for what, setting := range map[string]string{
		"the date":                 pathWith(t, "date", "tomorrow"),
		"the guests' kernel":       "HAWSER_TEST_KERNEL=" + t.TempDir(),
		"the seed of the examples": "RAPID_SEED=987654321",
	} {
		if isCached(setting) {
			t.Errorf("the result is reused after a change of %s", what)
		}
	}
}

// TestProgramsDigest checks that the digest of the programs follows the source of hawser, but not its manual.
func TestProgramsDigest(t *testing.T) {
	testtier.FullOnly(t)
	digest := func(env ...string) string {
		return inRoot(t, env, "tools/testrun/inputs.sh", "printenv", serverproc.ProgramsEnv)
	}
	digestWith := func(path, content string) string {
		overlay := writeFile(t, "overlay.json", fmt.Sprintf(`{"Replace": {%q: %q}}`, path, writeFile(t, "content", content)))
		return digest("GOFLAGS=" + os.Getenv("GOFLAGS") + " -overlay=" + overlay)
	}
	first := digest()
	edited := digestWith("docs/glossary.md", "# Glossary\n")
	changed := digestWith("cmd/hawser/internal/server/gctune/more.go", "package gctune\nfunc init() { println() }\n")
	if first != edited || first == changed {
		t.Errorf("got %q, after an edit of the manual %q, and after a change of the source %q", first, edited, changed)
	}
}

// TestCacheSeesTier checks that a plain `go test` does not reuse the result of another tier.
func TestCacheSeesTier(t *testing.T) {
	testtier.FullOnly(t)
	for tier, want := range map[string]string{"gate": "--- SKIP", "full": "--- PASS"} {
		out := inRoot(t, []string{testtier.Env + "=" + tier}, strings.Fields("go test -vet=off -v -run Beyond ./tools/testrun/testdata/sample")...)
		if !strings.Contains(out, want) {
			t.Errorf("the tier %s gives\n%s", tier, out)
		}
	}
}
