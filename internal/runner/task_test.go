package runner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errBroken = errors.New("broken")

// recordFor records the same outcome once a second.
func recordFor(r *Runner, d time.Duration, t Task, err error) {
	for range d / time.Second {
		r.Record(t, err)
		sleep(time.Second)
	}
}

func wantReport(t *testing.T, r *Runner, when string, listed, problems int) {
	t.Helper()
	if l, p := r.List(), r.Problems(); len(l) != listed || len(p) != problems {
		t.Errorf("%s: got %+v and %q, want %d jobs and %d problems", when, l, p.Texts(), listed, problems)
	}
}

// TestTask checks that a task is listed from its first failure, becomes a problem after a minute,
// and is forgotten when it succeeds or is no longer due.
func TestTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r, term := New(slog.New(slog.NewTextHandler(&log, nil))), 1
		task := func(of int) Task { return Task{Name: "fencing", ID: 1, Due: func() bool { return term == of }} }
		recordFor(r, 30*time.Second, task(1), errBroken)
		r.Record(Task{Name: "fencing", ID: 2}, nil)
		wantReport(t, r, "after a short failure", 1, 0)
		recordFor(r, time.Minute, task(1), errBroken)
		wantReport(t, r, "after a long failure", 1, 1)
		if n := strings.Count(log.String(), "broken"); n != 1 {
			t.Errorf("got %d warnings, want 1", n)
		}
		term = 2
		r.Record(task(2), errBroken)
		wantReport(t, r, "after the first failure of a new term", 1, 0)
		recordFor(r, 2*time.Minute, task(2), errBroken)
		r.Record(task(2), nil)
		wantReport(t, r, "after a success", 0, 0)
		recordFor(r, 2*time.Minute, task(2), errBroken)
		term = 3
		wantReport(t, r, "after the term", 0, 0)
		if len(r.jobs)+len(r.tasks) > 0 {
			t.Errorf("the runner keeps %v and %v", r.jobs, r.tasks)
		}
	})
}

// TestExpectedFailure checks that only the time since the last expected failure counts towards
// a problem, and that an expected error does not hide one that it is joined with.
func TestExpectedFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, task := New(slog.New(slog.DiscardHandler)), Task{Name: "fencing"}
		expected := fmt.Errorf("volume 1: %w", Expected(errors.New("no quorum")))
		recordFor(r, 5*time.Minute, task, errors.Join(expected, expected))
		wantReport(t, r, "after expected failures", 1, 0)
		recordFor(r, 30*time.Second, task, errors.Join(expected, errBroken))
		wantReport(t, r, "soon after them", 1, 0)
		recordFor(r, time.Minute, task, errors.Join(expected, errBroken))
		wantReport(t, r, "after other failures", 1, 1)
	})
}

// TestPaceWithoutBackoff runs a steady job that fails, and another whose failures are expected.
// Both must keep their interval.
func TestPaceWithoutBackoff(t *testing.T) {
	for _, steady := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var steps atomic.Int32
			r := New(slog.New(slog.DiscardHandler))
			go r.Run(t.Context(), Job{Name: "job", Every: time.Second, Steady: steady, Quiet: true, Step: func(context.Context) error {
				steps.Add(1)
				if steady {
					return errBroken
				}
				return Expected(errBroken)
			}})
			synctest.Wait()
			wantReport(t, r, "before a quiet job fails", 0, 0)
			sleep(300 * time.Second)
			if n := steps.Load(); n != 300 || len(r.List()) != 1 {
				t.Errorf("steady %t: %d steps in 300 s, and the list %+v", steady, n, r.List())
			}
		})
	}
}
