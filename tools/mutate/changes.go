package main

import (
	"cmp"
	"fmt"
	"go/build"
	"maps"
	"math"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A span is a range of lines. It includes both ends.
type span struct{ first, last int }

func (s span) overlaps(other span) bool { return s.first <= other.last && other.first <= s.last }

// hunkHeader finds the first line and the number of lines that a hunk has in the new file. Git omits a number of 1.
var hunkHeader = regexp.MustCompile(`^@@ -\S+ \+(\d+)(?:,(\d+))? @@`)

// changedLines returns the lines of the working tree's Go files that are new or changed since a commit, by the path
// of their file. Only the files below the current directory count. All lines of an untracked file are new.
func changedLines(since string) (map[string][]span, error) {
	commit, err := output("git", "rev-parse", "--verify", "--end-of-options", since+"^{commit}")
	if err != nil {
		return nil, fmt.Errorf("git finds no commit %q: give a hash, a branch or a tag of this repository\n%w", since, err)
	}
	// The options override the user's settings. With the usual indicator, a new line could look like a file's header.
	diff, err := output("git", "-c", "core.quotePath=false", "diff", "--unified=0", "--inter-hunk-context=0", "--find-renames",
		"--relative", "--no-prefix", "--no-color", "--no-ext-diff", "--output-indicator-new=>", strings.TrimSpace(string(commit)), "--", "*.go")
	if err != nil {
		return nil, err
	}
	untracked, err := output("git", "ls-files", "-z", "--others", "--exclude-standard", "--", "*.go")
	if err != nil {
		return nil, err
	}
	changed := parseDiff(string(diff))
	for file := range strings.SplitSeq(string(untracked), "\x00") {
		if file != "" {
			changed[file] = []span{{first: 1, last: math.MaxInt}}
		}
	}
	return changed, nil
}

// parseDiff returns the lines that a diff without context adds, by the path of their file.
func parseDiff(diff string) map[string][]span {
	added := map[string][]span{}
	var file string
	for line := range strings.Lines(diff) {
		if name, isHeader := strings.CutPrefix(line, "+++ "); isHeader {
			file = strings.TrimSpace(name)
		}
		hunk := hunkHeader.FindStringSubmatch(line)
		if hunk == nil {
			continue
		}
		first, _ := strconv.Atoi(hunk[1]) // the pattern admits only digits
		count, _ := strconv.Atoi(cmp.Or(hunk[2], "1"))
		if count > 0 {
			added[file] = append(added[file], span{first: first, last: first + count - 1})
		}
	}
	return added
}

// changedTargets returns a target for each package that matches a pattern and has changed since the commit of the
// options. Without patterns, it takes the packages that decide safety, and prints which others have changed.
func (o options) changedTargets(patterns []string) (chosen []target, _ error) {
	for _, pattern := range patterns {
		if info, err := os.Stat(strings.TrimSuffix(pattern, "/...")); err != nil || !info.IsDir() {
			return nil, fmt.Errorf("%s is not a directory: name a tree such as nfsd/..., or a package such as vfs", pattern)
		}
	}
	changed, err := changedLines(o.since)
	if err != nil {
		return nil, err
	}
	packages, err := byPackage(changed)
	if err != nil {
		return nil, err
	}
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		switch {
		case matchesAny(patterns, dir), len(patterns) == 0 && decidesSafety(dir):
			listed, _ := findTarget(dir)
			chosen = append(chosen, target{dir: dir, users: listed.users, changed: packages[dir]})
		case len(patterns) == 0:
			fmt.Fprintf(o.out, "%s has changed, but is mutated only if you name it\n", dir)
		}
	}
	return chosen, nil
}

// byPackage groups changed lines by directory and file name. It drops tests, their data, and the files of other builds.
func byPackage(changed map[string][]span) (map[string]map[string][]span, error) {
	config := build.Default
	config.BuildTags = []string{buildTag}
	packages := map[string]map[string][]span{}
	for file, lines := range changed {
		if strings.HasSuffix(file, "_test.go") || strings.Contains("/"+file, "/testdata/") {
			continue
		}
		dir, name := path.Dir(file), path.Base(file)
		isBuilt, err := config.MatchFile(dir, name)
		if err != nil {
			return nil, err
		}
		if !isBuilt {
			continue
		}
		if packages[dir] == nil {
			packages[dir] = map[string][]span{}
		}
		packages[dir][name] = lines
	}
	return packages, nil
}
