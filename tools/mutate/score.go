package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A score is the outcome for a target.
type score struct {
	dir                                       string
	mutants, equivalent, survivors, outOfDate int
}

func (s score) failed() bool { return s.survivors > 0 || s.outOfDate > 0 }

func (s score) String() string {
	killed := s.mutants - s.equivalent - s.survivors
	return fmt.Sprintf("%-40s %4d of %4d killed (%5.1f%%), %3d equivalent, %3d survive",
		s.dir, killed, s.mutants, 100*float64(killed)/float64(s.mutants), s.equivalent, s.survivors)
}

// filesOf returns the files that some mutants change.
func filesOf(mutants []mutant) (files []string) {
	for _, m := range mutants {
		files = append(files, m.file)
	}
	return slices.Compact(files)
}

// mutantsToTry returns all mutants, or with the option again only those that the last run has not killed.
func (o options) mutantsToTry(t target, mutants []mutant) ([]mutant, error) {
	if o.again == "" {
		return mutants, nil
	}
	killed := map[string][]string{}
	for _, file := range filesOf(mutants) {
		text, err := os.ReadFile(t.listPath(o.results, file))
		if err != nil {
			return nil, fmt.Errorf("run all tests first: %w", err)
		}
		killed[file] = strings.Split(string(text), "\n")
	}
	return slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool { return slices.Contains(killed[m.file], m.name) }), nil
}

// markEquivalent marks the mutants that are listed as equivalent. It returns the entries of the
// lists that name no mutant.
func (o options) markEquivalent(t target, mutants []mutant) (gone []mutant, err error) {
	for _, file := range filesOf(mutants) {
		listed, err := readEquivalent(t.listPath(o.equivalent, file))
		if err != nil {
			return nil, err
		}
		for _, name := range listed {
			if function, _, _ := strings.Cut(name, ":"); !t.instruments(file, function) {
				continue // a run for changed lines has found this mutant
			}
			i := slices.IndexFunc(mutants, func(m mutant) bool { return m.file == file && m.name == name })
			if i < 0 {
				gone = append(gone, mutant{file: file, name: name})
				continue
			}
			mutants[i].equivalent = true
		}
	}
	return gone, nil
}

// judge prints the survivors that are not listed as equivalent, and the entries of the lists that are out of date.
func (o options) judge(t target, mutants, survivors, gone []mutant) score {
	s := score{dir: t.dir, mutants: len(mutants)}
	for _, m := range slices.Concat(mutants, gone) {
		switch survives := slices.Contains(survivors, m); {
		case survives && m.equivalent:
			s.equivalent++
		case survives:
			s.survivors++
			fmt.Fprintf(o.out, "%s:%d: survives: %s\n", m.file, m.lines.first, m.name)
		case m.equivalent || slices.Contains(gone, m):
			s.outOfDate++
			fmt.Fprintf(o.out, "%s: listed as equivalent, but killed or gone: %s\n", m.file, m.name)
		}
	}
	return s
}

// saveKilled writes the lists that mutantsToTry reads.
func (o options) saveKilled(t target, mutants, survivors []mutant) error {
	for _, file := range filesOf(mutants) {
		var names []string
		for _, m := range mutants {
			if m.file == file && !slices.Contains(survivors, m) {
				names = append(names, m.name)
			}
		}
		if err := writeList(t.listPath(o.results, file), names); err != nil {
			return err
		}
	}
	return nil
}

func writeList(path string, lines []string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o644)
}

// readEquivalent returns the names in a list of equivalent mutants, which need not exist. Each
// paragraph of the list begins with the reason, in lines that start with #, and has one name a line.
func readEquivalent(path string) (names []string, err error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	hasReason := false
	for line := range strings.Lines(string(text)) {
		switch line = strings.TrimSpace(line); {
		case line == "":
			hasReason = false
		case strings.HasPrefix(line, "#"):
			hasReason = true
		case !hasReason:
			return nil, fmt.Errorf("%s gives no reason for %q: begin its paragraph with a # line", path, line)
		default:
			names = append(names, line)
		}
	}
	return names, nil
}
