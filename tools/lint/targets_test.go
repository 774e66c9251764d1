package lint

import (
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A sourceFile is a Go file of the repository.
type sourceFile struct {
	path, dir  string
	module     string          // the directory of its module; empty for the main one
	constraint constraint.Expr // nil without a //go:build line
	tests      []string
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Benchmark|Example)([^a-z].*)?$`)

func sourceFiles(t *testing.T) (files []sourceFile) {
	eachFile(t, func(dir, path string) {
		parsed, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		f := sourceFile{path: dir + "/" + filepath.Base(path), dir: dir}
		for up := dir; up != "." && f.module == ""; up = filepath.Dir(up) {
			if _, err := os.Stat(filepath.Join("../..", up, "go.mod")); err == nil {
				f.module = up
			}
		}
		for _, group := range parsed.Comments {
			for _, comment := range group.List {
				if expr, err := constraint.Parse(comment.Text); err == nil && comment.Pos() < parsed.Package {
					f.constraint = expr
				}
			}
		}
		for _, d := range parsed.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if ok && strings.HasSuffix(path, "_test.go") && fn.Recv == nil && testName.MatchString(fn.Name.Name) && fn.Name.Name != "TestMain" {
				f.tests = append(f.tests, fn.Name.Name)
			}
		}
		files = append(files, f)
	})
	return files
}

// ciTargets returns the make targets that CI calls.
func ciTargets(t *testing.T) (targets []string) {
	script, err := os.ReadFile("../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(script)) {
		if rest, ok := strings.CutPrefix(line, "make "); ok {
			targets = append(targets, strings.Fields(rest)...)
		}
	}
	return targets
}

// turns is the number of groups of shards of which the wide tier runs one. See TURN in tools/testrun/shards.mk.
const turns = 4

// ciCommands returns the commands that CI's targets run with any TURN.
func ciCommands(t *testing.T) []command { return commandsOfAllTurns(t, ciTargets(t)...) }

func commandsOfAllTurns(t *testing.T, targets ...string) (commands []command) {
	for turn := range turns {
		commands = append(commands, commandsOf(t, append(targets, fmt.Sprint("TURN=", turn))...)...)
	}
	return commands
}

// shardedPackages are divided among the shards by the names of their tests. The gate selects all
// their tests, but most of those skip themselves there.
var shardedPackages = []string{"tools/systest", "cmd/hawser/internal/server/faulttest"}

// fullTierTests are the tests of shardedPackages that take too long for CI. Only `make test-full` must run them.
var fullTierTests = []string{
	"TestActiveDirectory", "TestChart", "TestLoneRestartInOldCluster", "TestMutations", "TestQualify",
	"TestRecipeForReadAhead", "TestRecipesForPython", "TestSlurm", "TestUpgradeOfFullCluster",
}

// TestEveryTestRuns checks that some turn of CI's targets, and `make test-full`, select each test. Benchmarks
// need an idle machine, and must belong to a target of their own. A test that is selected and then skips itself
// fails `make test-wide`.
func TestEveryTestRuns(t *testing.T) {
	ci := ciCommands(t)
	wide := commandsOfAllTurns(t, "test-wide")
	full := commandsOf(t, "test-full", "lint")
	benchmarks := commandsOf(t, "bench", "compare", "compare-rdma")
	count := 0
	for _, f := range sourceFiles(t) {
		for _, name := range f.tests {
			count++
			runs := func(c command) bool { return c.runs(f, name) }
			needsCI := !slices.Contains(fullTierTests, name)
			needsWide := needsCI && slices.Contains(shardedPackages, f.dir)
			switch {
			case strings.HasPrefix(name, "Benchmark") || strings.HasPrefix(name, "TestAgainst") && strings.HasPrefix(f.dir, "tools/"):
				if !slices.ContainsFunc(benchmarks, runs) {
					t.Errorf("%s: neither make bench nor make compare runs %s", f.path, name)
				}
			case needsCI && !slices.ContainsFunc(ci, runs), needsWide && !slices.ContainsFunc(wide, runs):
				t.Errorf("%s: CI does not run %s: add it to a shard in tools/testrun/shards.mk", f.path, name)
			case !slices.ContainsFunc(full, runs):
				t.Errorf("%s: make test-full does not run %s: add it to a shard in tools/testrun/shards.mk", f.path, name)
			}
		}
	}
	if count < 1000 {
		t.Fatalf("only %d tests found: the walk is broken", count)
	}
}

// TestWideTierIsFixed checks that no commit can change the slice that CI runs, and that CI leaves TestMutations to the full tier.
func TestWideTierIsFixed(t *testing.T) {
	rules, err := os.ReadFile("../testrun/shards.mk")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"SLICE", "TURN"} {
		if !regexp.MustCompile(`(?m)^` + name + ` +\?= \w+$`).Match(rules) {
			t.Errorf("the default of %s is not a constant", name)
		}
	}
	const test = "TestMutations"
	files := sourceFiles(t)
	f := files[slices.IndexFunc(files, func(f sourceFile) bool { return slices.Contains(f.tests, test) })]
	if slices.ContainsFunc(commandsOf(t, "test-wide"), func(c command) bool { return c.runs(f, test) }) {
		t.Errorf("make test-wide runs %s", test)
	}
}

// toolchainTags are the build tags that the Go toolchain or its standard library defines.
var toolchainTags = []string{"linux", "cgo", "race", "osusergo"}

// TestEveryTagIsBuilt checks that CI tests, vets and runs staticcheck on each file that has one of
// the project's build tags. A file with only fullTierTests is not tested there.
func TestEveryTagIsBuilt(t *testing.T) {
	ci := ciCommands(t)
	for _, f := range sourceFiles(t) {
		ownTags := ownTags(f.constraint)
		needsCI := len(f.tests) == 0 || slices.ContainsFunc(f.tests, func(name string) bool { return !slices.Contains(fullTierTests, name) })
		for _, tag := range ownTags {
			if needsCI && !slices.ContainsFunc(ci, func(c command) bool { return c.tool == "test" && slices.Contains(c.tags, tag) }) {
				t.Errorf("%s: CI runs no test with the build tag %s", f.path, tag)
			}
		}
		for _, tool := range []string{"vet", "staticcheck"} {
			checked := slices.ContainsFunc(ci, func(c command) bool { return c.tool == tool && c.compiles(f) })
			if len(ownTags) > 0 && !checked {
				t.Errorf("%s: make lint does not run %s with its build tags %v", f.path, tool, ownTags)
			}
		}
	}
}

// ownTags returns the tags of a constraint that are not the toolchain's.
func ownTags(expr constraint.Expr) (tags []string) {
	if expr == nil {
		return nil
	}
	expr.Eval(func(tag string) bool { // it visits every tag
		if !slices.Contains(toolchainTags, tag) {
			tags = append(tags, tag)
		}
		return true
	})
	return tags
}

// TestPropertyTestsHaveFixedSeeds checks that each package with property tests imports fixedseed.
// Otherwise those tests would draw a new seed for each run.
func TestPropertyTestsHaveFixedSeeds(t *testing.T) {
	imported := map[string][]string{}
	walk(t, func(dir, _ string, test bool, imports []string) {
		if test {
			imported[dir] = append(imported[dir], imports...)
		}
	})
	const fixedSeed = module + "internal/testutil/fixedseed"
	for dir, imports := range imported {
		if slices.Contains(imports, "pgregory.net/rapid") && !slices.Contains(imports, fixedSeed) {
			t.Errorf("%s has property tests: import _ %q in one of them", dir, fixedSeed)
		}
	}
}
