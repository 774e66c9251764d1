package main

import (
	"io"
	"math"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A repository is a new git repository in the test's current directory.
type repository struct{ *testing.T }

func newRepository(t *testing.T) repository {
	if _, err := exec.LookPath("git"); err != nil {
		testtier.Missing(t, "git")
	}
	for _, variable := range os.Environ() { // in a hook, these point to the developer's repository
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "GIT_") {
			t.Setenv(name, "") // restores it after the test
			os.Unsetenv(name)
		}
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_SYSTEM", os.DevNull)
	t.Chdir(t.TempDir())
	r := repository{t}
	r.git("init")
	return r
}

func (r repository) git(args ...string) {
	r.Helper()
	if _, err := output("git", args...); err != nil {
		r.Fatal(err)
	}
}

func (r repository) commit() {
	r.git("add", "--all")
	r.git("-c", "user.name=test", "-c", "user.email=test@example.invalid", "commit", "--message=step")
}

func (r repository) write(path string, lines ...string) {
	r.Helper()
	if err := writeList(path, append(lines, "")); err != nil {
		r.Fatal(err)
	}
}

// TestChangedLines makes committed, staged, unstaged and untracked changes, under settings that alter git's diffs.
// Only the new and the changed lines may count, with their numbers in the working tree.
func TestChangedLines(t *testing.T) {
	r := newRepository(t)
	r.git("config", "color.ui", "always")
	r.git("config", "diff.interHunkContext", "9")
	r.git("config", "diff.renames", "false")
	r.write(".gitignore", "ignored.go")
	r.write("p/edited.go", "a", "b", "c", "d", "e")
	r.write("p/shortened.go", "f", "g")
	r.write("p/deleted.go", "h")
	r.write("p/old.go", "i", "j", "k", "l")
	r.commit()
	r.write("p/edited.go", "a", "b", "c", "committed", "e")
	r.commit()
	r.git("rm", "p/deleted.go")
	r.git("mv", "p/old.go", "p/größer.go")
	r.write("p/größer.go", "i", "j", "k", "l", "m")
	r.write("p/edited.go", "++ like a header", "@@ -1 +9 @@", "a", "b", "c", "committed", "e")
	r.write("p/shortened.go", "f")
	for _, path := range []string{"q/untracked.go", "q/ignored.go", "q/notes.txt"} {
		r.write(path, "n")
	}
	want := map[string][]span{"p/edited.go": {{1, 2}, {6, 6}}, "p/größer.go": {{5, 5}}, "q/untracked.go": {{1, math.MaxInt}}}
	if got, err := changedLines("HEAD~"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

// TestChangedTargets checks which changed packages a run takes, with and without patterns.
func TestChangedTargets(t *testing.T) {
	r := newRepository(t)
	r.write("cluster/unchanged.go", "package p")
	r.commit()
	for _, path := range []string{
		"nfsd/a.go", "nfsd/state/a.go", "nfsd/client/a.go", "nfsdoc/a.go", "vfs/unlisted/a.go", "vfs/a_test.go", "vfs/testdata/a.go",
	} {
		r.write(path, "package p")
	}
	r.write("datastore/a.go", "//go:build !mutation", "", "package p")
	var out strings.Builder
	o := options{out: &out, since: "HEAD"}
	for patterns, want := range map[string]string{
		"":               "nfsd nfsd/state+nfsd/nfs4 vfs/unlisted",
		"./nfsd/ nfsdoc": "nfsd nfsdoc",
		"nfsd/...":       "nfsd nfsd/client nfsd/state+nfsd/nfs4",
		"./...":          "nfsd nfsd/client nfsd/state+nfsd/nfs4 nfsdoc vfs/unlisted",
	} {
		chosen, err := o.changedTargets(strings.Fields(patterns))
		var got []string
		for _, c := range chosen {
			got = append(got, strings.Join(append([]string{c.dir}, c.users...), "+"))
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: got %v, %v; want %s", patterns, got, err, want)
		}
	}
	if got := out.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "nfsd/client has changed") {
		t.Errorf("got %q, want the two packages that are left out", got)
	}
}

// TestNothingToMutate checks that a run fails, and says why, if its commit or package is wrong or nothing has changed.
func TestNothingToMutate(t *testing.T) {
	r := newRepository(t)
	r.write("vfs/a.go", "package p")
	r.commit()
	for _, c := range []struct{ since, dir, want string }{
		{"mian", "vfs", `no commit "mian"`},
		{"--all", "vfs", `no commit "--all"`},
		{"vfs/a.go", "vfs", `no commit "vfs/a.go"`},
		{"HEAD", "vsf", "vsf is not a directory"},
		{"HEAD", "vfs", "no line with a mutant has changed since HEAD"},
	} {
		err := run(options{out: io.Discard, since: c.since}, []string{t.TempDir(), c.dir})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// TestSafetyTrees checks that the lists of packages name directories that exist, and cover all targets.
func TestSafetyTrees(t *testing.T) {
	for _, pattern := range slices.Concat(safetyTrees, outsideSafety) {
		if _, err := os.Stat("../../" + strings.TrimSuffix(pattern, "/...")); err != nil {
			t.Error(err)
		}
	}
	for _, target := range targets {
		if !decidesSafety(target.dir) {
			t.Errorf("the changes of %s are left out", target.dir)
		}
	}
}
