package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A result is the outcome of a shard. It is stored as DIR/NAME.json.
type result struct {
	Took                      time.Duration
	Passed                    int
	Failed, Skipped, Repeated []string
	Messages                  []string // of the failed tests
	Slowest                   []timing
	Inputs                    string // see resumeShard; empty if the result must not be reused
}

func (r result) ok() bool { return len(r.Failed) == 0 && len(r.Skipped) == 0 }

func runShard(out io.Writer, dir, name string, command []string) error {
	log, err := createLog(out, dir, name)
	if err != nil {
		return err
	}
	began := time.Now()
	a := newAttempt(out, log, name, command)
	a.run()
	r := result{Passed: len(a.passed), Skipped: a.skipped, Slowest: a.meter.slowest()}
	if a.mayRepeat() {
		r.Repeated = names(a.failed)
		fmt.Fprintf(out, "%s: repeating %s\n", name, strings.Join(r.Repeated, ", "))
		a = newAttempt(out, log, name, onlyTests(command, a.failed))
		a.run()
		r.Passed += len(a.passed)
		r.Skipped = append(r.Skipped, a.skipped...)
	}
	r.Took, r.Failed = time.Since(began).Round(time.Second), names(a.failed)
	r.Messages = a.messages
	fmt.Fprintf(out, "%s: %s\n", name, r)
	if err := errors.Join(log.Close(), writeResult(dir, name, r)); err != nil {
		return err
	}
	if !r.ok() {
		return fmt.Errorf("the shard %s has failed", name)
	}
	return nil
}

// createLog creates the log of a run, and announces the run.
func createLog(out io.Writer, dir, name string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, name+".log")
	fmt.Fprintf(out, "%s: begins; its log is %s\n", name, path)
	return os.Create(path)
}

// onlyTests restricts a `go test` command to some tests. Of two -run flags, the last one counts.
func onlyTests(command []string, tests []testID) []string {
	var alternatives []string
	for _, id := range tests {
		alternatives = append(alternatives, id.name)
	}
	return append(slices.Clone(command), "-run", "^("+strings.Join(alternatives, "|")+")$")
}

func names(tests []testID) (all []string) {
	for _, id := range tests {
		all = append(all, id.String())
	}
	return all
}

func (r result) String() string {
	verdict := "ok"
	if !r.ok() {
		verdict = "FAILED"
	}
	return fmt.Sprintf("%s in %v (passed: %d, failed: %d, skipped: %d)", verdict, r.Took, r.Passed, len(r.Failed), len(r.Skipped))
}

// report prints the results of the shards. A shard without a result has failed.
func report(out io.Writer, dir string, shards []string) error {
	var total result
	for _, name := range shards {
		r, err := readResult(dir, name)
		if err != nil {
			r.Failed = []string{fmt.Sprintf("the shard %s, which has no result (%v)", name, err)}
		}
		fmt.Fprintf(out, "%-12s %s\n", name, r)
		total.Passed += r.Passed
		total.Failed = append(total.Failed, r.Failed...)
		total.Messages = append(total.Messages, r.Messages...)
		total.Skipped = append(total.Skipped, r.Skipped...)
		total.Repeated = append(total.Repeated, r.Repeated...)
		total.Slowest = append(total.Slowest, r.Slowest...)
	}
	printSlowest(out, total.Slowest)
	list := func(heading string, tests []string) {
		if len(tests) > 0 {
			fmt.Fprintf(out, "%s:\n  %s\n", heading, strings.Join(tests, "\n  "))
		}
	}
	list("These tests failed and were repeated. Find the cause in the log", total.Repeated)
	list("Skipped, which is a failure here", total.Skipped)
	list("Failed", total.Failed)
	list("Their last messages", total.Messages)
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", total.Passed, len(total.Failed), len(total.Skipped))
	if !total.ok() {
		return errors.New("not every shard has passed")
	}
	return nil
}

func resultPath(dir, name string) string { return filepath.Join(dir, name+".json") }

func writeResult(dir, name string, r result) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(resultPath(dir, name), text, 0o644)
}

func readResult(dir, name string) (r result, err error) {
	text, err := os.ReadFile(resultPath(dir, name))
	if err != nil {
		return r, err
	}
	err = json.Unmarshal(text, &r)
	return r, err
}
