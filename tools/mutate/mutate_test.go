package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestSample measures a package whose test has known gaps. Exactly the mutants in those gaps must
// survive, and the list of equivalent mutants must excuse only what it names.
func TestSample(t *testing.T) {
	testtier.FullOnly(t)
	sample := target{dir: "testdata/sample", code: "sample.go"}
	var out strings.Builder
	o := options{out: &out, files: regexp.MustCompile(""), budget: testtier.Guard, results: t.TempDir(), equivalent: t.TempDir()}
	list := []string{"# Nothing reads it.", "Valid: l.uses++ => omitted", "Valid: now < l.End => true", "Gone: x => omitted"}
	if err := writeList(sample.listPath(o.equivalent, "sample.go"), list); err != nil {
		t.Fatal(err)
	}
	got, err := o.measure(sample)
	if want := (score{dir: sample.dir, mutants: 12, equivalent: 1, survivors: 4, outOfDate: 2}); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	for _, want := range []string{
		"TestBroken fails without a mutant",
		"sample.go:12: survives: Valid: l.uses => l.End\n",
		"sample.go:13: survives: Valid: l.Term == term => true\n",
		"sample.go:13: survives: Valid: now < l.End => <=\n",
		"sample.go:18: survives: Extend: l.End => l.Term (2)\n",
		"killed or gone: Valid: now < l.End => true\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing from\n%s", want, &out)
		}
	}
}

// TestChangedLinesOfSample measures one changed line. Its mutants must have the names that they have in a run for the
// whole file, and the equivalent mutant of another line must not count as out of date.
func TestChangedLinesOfSample(t *testing.T) {
	testtier.FullOnly(t)
	changed := target{dir: "testdata/sample", changed: map[string][]span{"sample.go": {{first: 18, last: 18}}}}
	oneFunction := target{dir: changed.dir, code: "sample.go:Extend"}
	var out strings.Builder
	o := options{out: &out, files: regexp.MustCompile(""), budget: testtier.Guard, results: t.TempDir(), equivalent: t.TempDir()}
	list := []string{"# A reason.", "Valid: l.uses++ => omitted", "Extend: l.End => l.Term (2)"}
	if err := writeList(changed.listPath(o.equivalent, "sample.go"), list); err != nil {
		t.Fatal(err)
	}
	for _, sample := range []target{changed, oneFunction} {
		got, err := o.measure(sample)
		if want := (score{dir: sample.dir, mutants: 4, equivalent: 1}); err != nil || got != want {
			t.Errorf("%+v: got %#v, %v; want %#v\n%s", sample, got, err, want, &out)
		}
	}
	changed.changed["sample.go"] = []span{{first: 14, last: 17}}
	if got, err := o.measure(changed); err != nil || got.mutants != 0 {
		t.Errorf("lines without statements get %#v, %v", got, err)
	}
}

// TestTargets checks that each target names code that exists.
func TestTargets(t *testing.T) {
	testtier.FullOnly(t)
	t.Chdir("../..")
	for _, target := range targets {
		mutants, _, err := instrument(target, t.TempDir())
		if err != nil {
			t.Fatalf("%s: %v", target.dir, err)
		}
		if len(mutants) == 0 {
			t.Errorf("%s has no mutants", target.dir)
		}
	}
}

// TestEquivalentNeedsReason checks that a paragraph without a reason is refused.
func TestEquivalentNeedsReason(t *testing.T) {
	path := filepath.Join(t.TempDir(), "list.txt")
	if err := os.WriteFile(path, []byte("# A reason.\nfirst\n\nsecond\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := readEquivalent(path); err == nil || !strings.Contains(err.Error(), `"second"`) {
		t.Errorf("got %v, want a refusal of the second paragraph", err)
	}
}
