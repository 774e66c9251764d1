package main

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
)

const maxThreads = 1024

// runStress runs a `go test -json` command beside some threads that keep the CPUs busy. The load begins
// with the first test, so that it does not slow the build. No test may fail or be skipped.
func runStress(out io.Writer, dir, load string, command []string) error {
	threads, err := strconv.Atoi(load)
	if err != nil || threads < 0 || threads > maxThreads {
		return fmt.Errorf("the load is %q: want a number of threads from 0 to %d", load, maxThreads)
	}
	log, err := createLog(out, dir, "stress")
	if err != nil {
		return err
	}
	defer log.Close()
	var ended atomic.Bool
	defer ended.Store(true)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(threads + 1))
	a := newAttempt(out, log, "stress", command)
	a.testBegins = sync.OnceFunc(func() {
		for range threads {
			go func() {
				for !ended.Load() {
				}
			}()
		}
	})
	a.run()
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", len(a.passed), len(a.failed), len(a.skipped))
	if len(a.failed) > 0 || len(a.skipped) > 0 {
		return errors.New("not every run has passed")
	}
	return nil
}
