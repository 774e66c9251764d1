package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/tools/mutate/probe"
)

const (
	// A mutant meets its tests in rounds, because most mutants do not survive the quickest tests.
	// firstRound is the cost of the first round, and each further one costs roundFactor times as much.
	firstRound  = 100 * time.Millisecond
	roundFactor = 3
	// equivalentBudget replaces the budget for a mutant that is expected to survive.
	equivalentBudget = 500 * time.Millisecond
	// waitDiscount makes a second of waiting count for less than a second of CPU time, so that
	// other load on the machine seldom decides which tests a mutant meets.
	waitDiscount = 10
	// progressStep is the number of mutants between two lines that show progress.
	progressStep = 250
)

// failedTest finds the name of a top-level test that has failed in the output of its program.
var failedTest = regexp.MustCompile(`(?m)^--- FAIL: (\w+)`)

// A program is the instrumented test program of the package in dir.
type program struct{ dir, path string }

// A test is a top-level test that passes without a mutant.
type test struct {
	program
	name  string
	usual usage // of its program, if that runs only this test
	cost  time.Duration
}

// An outcome describes a run of a test program.
type outcome struct {
	usage
	output string
}

// A suite has the tests of a target.
type suite struct {
	options
	work string

	mu       sync.Mutex
	affected map[int][]test // by the number of a mutant, the tests in which it changes a value
}

// workers returns a group for runs of tests. It has more members than CPUs, because tests also wait.
func workers() *errgroup.Group {
	g := new(errgroup.Group)
	g.SetLimit(runtime.NumCPU() + 1)
	return g
}

// prepare builds the test programs, and traces each of their tests.
func (s *suite) prepare(t target, overlay string) error {
	s.affected = map[int][]test{}
	for i, dir := range append([]string{t.dir}, t.users...) {
		p := program{dir, filepath.Join(s.work, fmt.Sprint(i, ".test"))}
		if _, err := goCommand("test", "-c", "-vet=off", "-overlay", overlay, "-o", p.path, "./"+dir); err != nil {
			return err
		}
		list, err := s.run(p, traceLimit, nil, "-test.list", cmp.Or(s.again, "."))
		if errors.Is(err, fs.ErrNotExist) { // the package has no tests
			continue
		}
		if err != nil {
			return fmt.Errorf("listing the tests of %s: %w\n%s", dir, err, list.output)
		}
		g := workers()
		for name := range strings.FieldsSeq(list.output) {
			if strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") {
				g.Go(func() error { return s.trace(p, name, list.cpu) })
			}
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// trace runs a test without a mutant, and records the mutants that affect it. start is the CPU time
// that its program takes without any test.
func (s *suite) trace(p program, name string, start time.Duration) error {
	path := p.path + "." + name
	run, err := s.run(p, traceLimit, []string{probe.TraceEnv + "=" + path}, "-test.run", "^"+name+"$")
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil { // the probes can change a count of allocations
		fmt.Fprintf(s.out, "%s %s fails without a mutant, and is left out: %v\n%s", p.dir, name, err, run.output)
		return nil
	}
	numbers, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	cost := max(run.cpu-start, run.took/waitDiscount)
	for field := range strings.FieldsSeq(string(numbers)) {
		number, err := strconv.Atoi(field)
		if err != nil {
			return err
		}
		s.affected[number] = append(s.affected[number], test{p, name, run.usage, cost})
	}
	return nil
}

// survivors returns the mutants that no test kills, in their order.
func (s *suite) survivors(mutants []mutant) ([]mutant, error) {
	killed := map[int]bool{}
	g := workers()
	for _, m := range mutants {
		g.Go(func() error {
			isKilled, err := s.kills(m)
			s.mu.Lock()
			defer s.mu.Unlock()
			killed[m.number] = isKilled
			if len(killed)%progressStep == 0 {
				fmt.Fprintf(s.out, "%d of %d mutants tried\n", len(killed), len(mutants))
			}
			return err
		})
	}
	err := g.Wait()
	return slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool { return killed[m.number] }), err
}

// kills reports whether one of the quickest tests that a mutant affects fails with it.
func (s *suite) kills(m mutant) (bool, error) {
	tests := s.affected[m.number]
	slices.SortFunc(tests, func(a, b test) int { return cmp.Compare(a.cost, b.cost) })
	var usual usage // of the tests so far
	var cost time.Duration
	budget := s.budget
	if m.equivalent {
		budget = min(budget, equivalentBudget)
	}
	for round := firstRound; round < roundFactor*budget; round *= roundFactor {
		names := map[program][]string{}
		for ; len(tests) > 0 && cost+tests[0].cost <= min(round, budget); tests = tests[1:] {
			names[tests[0].program] = append(names[tests[0].program], tests[0].name)
			usual.took += tests[0].usual.took
			usual.cpu += tests[0].usual.cpu
			cost += tests[0].cost
		}
		for p, chosen := range names {
			killed, err := s.failsTwice(p, m, chosen, hangLimit(usual))
			if killed || err != nil {
				return killed, err
			}
		}
	}
	return false, nil
}

// failsTwice reports whether some tests of a program fail with a mutant, and do so again. A single
// failure proves nothing, because a test that runs in real time can fail on a busy machine.
func (s *suite) failsTwice(p program, m mutant, names []string, limit usage) (bool, error) {
	active := []string{fmt.Sprint(probe.ActiveEnv, "=", m.number)}
	for range 2 {
		run, err := s.run(p, limit, active, "-test.failfast", "-test.run", "^("+strings.Join(names, "|")+")$")
		if _, failed := errors.AsType[*exec.ExitError](err); !failed {
			return false, err
		}
		if match := failedTest.FindStringSubmatch(run.output); match != nil {
			names = match[1:]
		}
	}
	return true, nil
}

// run runs a test program in the directory of its package, with a temporary directory of its own.
// It kills the program and its children at the limit.
func (s *suite) run(p program, limit usage, env []string, args ...string) (outcome, error) {
	temp, err := os.MkdirTemp(s.work, "")
	if err != nil {
		return outcome{}, err
	}
	defer os.RemoveAll(temp)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	cmd := exec.CommandContext(ctx, p.path, args...)
	cmd.Dir = p.dir
	// A property test that fails need not look for a smaller example, or save it in the source tree.
	cmd.Env = slices.Concat(os.Environ(), env, []string{"TMPDIR=" + temp, "RAPID_SHRINKTIME=1ns", "RAPID_NOFAILFILE=true"})
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	var text strings.Builder
	cmd.Stdout, cmd.Stderr = &text, &text
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return outcome{}, err
	}
	go func() {
		awaitLimit(ctx, cmd.Process.Pid, limit)
		cancel()
	}()
	err = cmd.Wait()
	o := outcome{output: text.String(), took: time.Since(began)}
	if ended := cmd.ProcessState; ended != nil {
		o.cpu = ended.UserTime() + ended.SystemTime()
	}
	return o, err
}
