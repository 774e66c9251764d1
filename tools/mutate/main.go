// Command mutate measures how well the tests guard the code that decides safety. It makes small
// changes to that code, called mutants, and lists those that no test notices. Run it in the root of
// the module, through `make mutants`.
//
//	mutate [-budget DURATION] [-since COMMIT] [-files FILES] [-again TESTS] RESULTS_DIR [PACKAGE_DIR...]
//
// It mutates the code that targets.go lists. With -since, it mutates the lines in which the working
// tree differs from a commit instead, and PACKAGE_DIR may be any package, or a tree such as nfsd/...
//
// A mutant drops a part of a condition, fixes a condition as true or false, moves the boundary of a
// comparison, swaps min and max, uses another field of the same type, or omits a statement.
// A condition that is dropped or fixed keeps its side effects.
//
// All mutants of a package are compiled into one program with -overlay (see package probe), so no
// source file changes. Each test first runs alone, to find the mutants that would change a value in
// it. Each mutant then meets only those tests, the quickest first, until they have used its budget.
// A test that fails, panics or hangs twice in a row kills the mutant. Waiting for a CPU does not count
// towards a hang, so other load on the machine does not raise the score.
//
// A survivor needs a test, or shows that the code is redundant. If it cannot change any result, as
// with a shortcut that only saves work, it is listed with that reason in equivalent/PACKAGE/FILE.txt.
// The command fails if there is any other survivor, or if an entry of those lists is out of date.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// options are the settings of a run.
type options struct {
	out        io.Writer
	budget     time.Duration
	since      string         // if set, the targets are the lines that have changed since this commit
	files      *regexp.Regexp // chooses among the files of the targets
	again      string         // if set, only the last run's survivors meet the tests that match it
	results    string         // the directory with the names of the mutants that the last run has killed
	equivalent string         // the directory with the lists of equivalent mutants
}

func main() {
	o := options{out: os.Stdout, files: new(regexp.Regexp), equivalent: "tools/mutate/equivalent"}
	flag.DurationVar(&o.budget, "budget", 30*time.Second, "the CPU time of the tests that one mutant meets")
	flag.StringVar(&o.since, "since", "", "mutate the lines that have changed since this `commit`")
	flag.StringVar(&o.again, "again", "", "try only the survivors of the last run, with the tests that match this `regexp`")
	flag.TextVar(o.files, "files", regexp.MustCompile(""), "mutate only the files whose names match this `regexp`")
	flag.Parse()
	testtier.TempInMemory()
	if err := run(o, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

func run(o options, args []string) error {
	if len(args) == 0 {
		return errors.New("usage: mutate [-budget DURATION] [-since COMMIT] [-files FILES] [-again TESTS] RESULTS_DIR [PACKAGE_DIR...]")
	}
	o.results = args[0]
	choose := chooseTargets
	if o.since != "" {
		choose = o.changedTargets
	}
	chosen, err := choose(args[1:])
	if err != nil {
		return err
	}
	var scores []score
	for _, t := range chosen {
		s, err := o.measure(t)
		if err != nil {
			return fmt.Errorf("%s: %w", t.dir, err)
		}
		if s.mutants > 0 {
			scores = append(scores, s)
		}
	}
	switch {
	case len(scores) == 0 && o.since != "":
		return fmt.Errorf("no line with a mutant has changed since %s in the chosen packages and files", o.since)
	case len(scores) == 0:
		return fmt.Errorf("no file with mutants matches %q", o.files)
	}
	for _, s := range scores {
		fmt.Fprintln(o.out, s)
	}
	if slices.ContainsFunc(scores, score.failed) {
		return fmt.Errorf("add a test for each survivor, delete the redundant code, or correct the lists in %s", o.equivalent)
	}
	return nil
}

// measure tries the mutants of a target, and prints the survivors.
func (o options) measure(t target) (score, error) {
	work, err := os.MkdirTemp("", "mutate-")
	if err != nil {
		return score{}, err
	}
	defer os.RemoveAll(work)
	mutants, overlay, err := instrument(t, work)
	if err != nil {
		return score{}, err
	}
	mutants = slices.DeleteFunc(mutants, func(m mutant) bool { return !o.files.MatchString(m.file) })
	gone, err := o.markEquivalent(t, mutants)
	if err != nil {
		return score{}, err
	}
	mutants = slices.DeleteFunc(mutants, t.skips)
	if len(mutants) == 0 {
		return score{}, nil
	}
	toTry, err := o.mutantsToTry(t, mutants)
	if err != nil {
		return score{}, err
	}
	fmt.Fprintf(o.out, "%s: building and tracing the tests for %d mutants\n", t.dir, len(toTry))
	s := suite{options: o, work: work}
	if err := s.prepare(t, overlay); err != nil {
		return score{}, err
	}
	survivors, err := s.survivors(toTry)
	if err != nil {
		return score{}, err
	}
	return o.judge(t, mutants, survivors, gone), o.saveKilled(t, mutants, survivors)
}
