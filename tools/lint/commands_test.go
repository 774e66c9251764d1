package lint

import (
	"bytes"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"
)

// A command is a call of `go test`, `go vet` or staticcheck in a make target.
type command struct {
	tool             string // "test", "vet" or "staticcheck"
	tags             []string
	packages         []string // directories, which may end in "..."
	run, skip, bench *regexp.Regexp
}

// valueFlags lists the flags that the Makefile passes with a value in the next word.
var valueFlags = []string{"-C", "-tags", "-run", "-skip", "-bench", "-timeout", "-p", "-parallel", "-o", "-fuzz", "-fuzztime"}

// commandsOf returns the commands that make would run for some targets.
func commandsOf(t *testing.T, targets ...string) (commands []command) {
	t.Helper()
	dryRun := exec.Command("make", append([]string{"--dry-run", "--no-print-directory", "--output-sync=recurse"}, targets...)...)
	dryRun.Dir = "../.."
	dryRun.Env = append(os.Environ(), "MAKEFLAGS=")
	out, err := dryRun.Output()
	if err != nil {
		t.Fatalf("%v: %v", dryRun, err)
	}
	script, err := syntax.NewParser().Parse(bytes.NewReader(out), "make")
	if err != nil {
		t.Fatal(err)
	}
	for node := range syntax.Preorder(script) {
		call, ok := node.(*syntax.CallExpr)
		if !ok {
			continue
		}
		args := words(call)
		if c, ok := parseCommand(args); ok {
			commands = append(commands, c)
		}
		// The dry run does not enter a target that testrun calls.
		if slices.Contains(args, "shard") && slices.Contains(args, "make") {
			commands = append(commands, commandsOf(t, args[len(args)-1])...)
		}
	}
	return commands
}

// words returns the words of a call. One whose value only a shell knows becomes "?".
func words(call *syntax.CallExpr) (all []string) {
	for _, w := range call.Args {
		text, err := expand.Literal(&expand.Config{NoUnset: true}, w)
		if err != nil {
			text = "?"
		}
		all = append(all, text)
	}
	return all
}

// parseCommand finds a command in a call, which may begin with wrappers such as nice.
func parseCommand(args []string) (c command, ok bool) {
	start := slices.IndexFunc(args, func(w string) bool { return w == "go" || path.Base(w) == "staticcheck" })
	if start < 0 {
		return c, false
	}
	if args[start] != "go" {
		c.tool = "staticcheck"
	}
	if slices.Contains(args[:start], "CGO_ENABLED=1") {
		c.tags = append(c.tags, "cgo")
	}
	dir := ""
	for args = args[start+1:]; len(args) > 0; args = args[1:] {
		flag, value := args[0], ""
		if slices.Contains(valueFlags, flag) {
			args = args[1:]
			value = args[0]
		}
		switch {
		case flag == "-C":
			dir = value
		case flag == "-tags":
			c.tags = append(c.tags, strings.Split(value, ",")...)
		case flag == "-race":
			c.tags = append(c.tags, "race")
		case flag == "-run":
			c.run = regexp.MustCompile(value)
		case flag == "-skip":
			c.skip = regexp.MustCompile(value)
		case flag == "-bench":
			c.bench = regexp.MustCompile(value)
		case strings.HasPrefix(flag, "-"):
		case c.tool == "":
			c.tool = flag
		default:
			c.packages = append(c.packages, path.Join(dir, strings.TrimPrefix(flag, module)))
		}
	}
	return c, slices.Contains([]string{"test", "vet", "staticcheck"}, c.tool)
}

// compiles reports whether the command compiles a file.
func (c command) compiles(f sourceFile) bool {
	named := slices.ContainsFunc(c.packages, func(pattern string) bool {
		// A pattern ends at the border of a module.
		tree, isTree := strings.CutSuffix(pattern, "...")
		return pattern == f.dir || isTree && strings.HasPrefix(f.dir+"/", tree) && len(tree) >= len(f.module)
	})
	hasTag := func(tag string) bool { return tag == "linux" || slices.Contains(c.tags, tag) }
	return named && (f.constraint == nil || f.constraint.Eval(hasTag))
}

// runs reports whether the command runs a test or benchmark of a file.
func (c command) runs(f sourceFile, name string) bool {
	if c.tool != "test" || !c.compiles(f) || c.skip != nil && c.skip.MatchString(name) {
		return false
	}
	if strings.HasPrefix(name, "Benchmark") {
		return c.bench != nil && c.bench.MatchString(name)
	}
	return c.run == nil || c.run.MatchString(name)
}
