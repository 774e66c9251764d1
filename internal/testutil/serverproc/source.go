package serverproc

import (
	"os"
	"path/filepath"
	"testing"
)

// ProgramsEnv names the variable in which `make test` passes a digest of the programs that tests build.
const ProgramsEnv = "TEST_PROGRAMS_DIGEST"

// DependOnSource keeps go test from reusing the test's result after hawser has changed. The cache
// cannot see that the test builds a program, but it sees the variables and directories that a test
// reads. TestMain must not call it, because the cache ignores what happens before the first test.
// The test's package must be two directories below the root of the module.
func DependOnSource(t testing.TB) {
	t.Helper()
	if os.Getenv(ProgramsEnv) != "" {
		return
	}
	for _, dir := range []string{"go.mod", "cmd", "conf", "docs", "nfsd", "vfs", "cluster", "datastore", "internal", "tools"} {
		err := filepath.WalkDir(filepath.Join("..", "..", dir), func(_ string, _ os.DirEntry, err error) error { return err })
		if err != nil {
			t.Fatal(err)
		}
	}
}
