package serverproc

import (
	"go/build"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// childEnv is set in the process whose inputs TestDependOnSource examines.
const childEnv = "SERVERPROC_TEST_CHILD"

// TestDependOnSource calls DependOnSource in a child, and reads the log from which go test learns the
// inputs of a test. The log must have go.mod and each directory with source of hawser, because the
// cache covers the size and time of every file in a directory that was opened. With a digest of the
// programs, the log must have that variable instead.
func TestDependOnSource(t *testing.T) {
	if os.Getenv(childEnv) != "" {
		DependOnSource(t)
		return
	}
	inputs := loggedInputs(t, "")
	want := []string{"stat ../../go.mod"}
	for _, dir := range sourceDirs(t, "cmd/hawser") {
		want = append(want, "open ../../"+dir)
	}
	for _, input := range want {
		if !slices.Contains(inputs, input) {
			t.Errorf("the test cache does not see %q", input)
		}
	}

	inputs = loggedInputs(t, "digest")
	if !slices.Contains(inputs, "getenv "+ProgramsEnv) || slices.Contains(inputs, "open ../../cmd") {
		t.Errorf("with a digest, the test cache sees %q", inputs)
	}
}

// loggedInputs runs the child with a value of ProgramsEnv, and returns the lines of its log.
func loggedInputs(t *testing.T, digest string) []string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(t.TempDir(), "log")
	child := exec.Command(self, "-test.run=^TestDependOnSource$", "-test.testlogfile="+log)
	child.Dir = ".." // two directories below the root
	child.Env = append(os.Environ(), childEnv+"=1", ProgramsEnv+"="+digest)
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	text, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(string(text), "\n")
}

// sourceDirs returns the directory of a program, and those of all the module's packages that it needs.
func sourceDirs(t *testing.T, program string) []string {
	t.Helper()
	dirs := []string{program}
	for i := 0; i < len(dirs); i++ {
		pkg, err := build.ImportDir(filepath.Join("../../..", dirs[i]), 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range pkg.Imports {
			dir, inModule := strings.CutPrefix(path, "github.com/hawserfs/hawser/")
			if inModule && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	if len(dirs) == 1 {
		t.Fatalf("%s imports no package of the module", program)
	}
	return dirs
}
