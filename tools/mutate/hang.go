package main

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// A run of tests hangs if it takes longer than hangMargin plus hangFactor times their usual time,
	// or if it uses more CPU time than spinMargin plus hangFactor times their usual CPU time.
	hangMargin = 10 * time.Second
	spinMargin = time.Second
	hangFactor = 5
	// watchEvery is how often a run is compared with its limit.
	watchEvery = 250 * time.Millisecond
)

// A usage is the elapsed time and the CPU time of a run, or a limit on each.
type usage struct{ took, cpu time.Duration }

// traceLimit bounds a test that runs without a mutant.
var traceLimit = usage{took: 10 * time.Minute, cpu: 10 * time.Minute}

// hangLimit returns the limit of tests that run with a mutant.
func hangLimit(usual usage) usage {
	return usage{took: hangMargin + hangFactor*usual.took, cpu: spinMargin + hangFactor*usual.cpu}
}

// awaitLimit returns when a process that has just begun exceeds a limit, or when ctx ends.
func awaitLimit(ctx context.Context, pid int, limit usage) {
	threads := os.DirFS(fmt.Sprintf("/proc/%d/task", pid))
	began := time.Now()
	for wait.Sleep(ctx, watchEvery) {
		if exceeds(threads, time.Since(began), limit) {
			return
		}
	}
}

// exceeds reports whether a process has exceeded a limit. threads is its directory /proc/PID/task.
//
// The time that its threads have waited for a CPU does not count, or a slow machine would kill mutants.
// Several threads can wait at once, so a busy process may never reach limit.took. It reaches limit.cpu instead.
func exceeds(threads fs.FS, elapsed time.Duration, limit usage) bool {
	used := usage{took: elapsed}
	paths, _ := fs.Glob(threads, "*/schedstat") // the pattern is valid
	for _, path := range paths {
		text, _ := fs.ReadFile(threads, path) // the thread may have ended
		var running, queued time.Duration
		if _, err := fmt.Sscan(string(text), &running, &queued); err == nil {
			used.cpu += running
			used.took -= queued
		}
	}
	return used.took > limit.took || used.cpu > limit.cpu
}
