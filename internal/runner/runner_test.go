package runner

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestLastingFailureIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		var steps atomic.Int32
		var fixed atomic.Bool
		r := New(slog.New(slog.NewTextHandler(&log, nil)))
		go r.Run(t.Context(), Job{Name: "packing", Subject: func() string { return "main" }, Every: time.Second, Step: func(context.Context) error {
			if steps.Add(1); fixed.Load() {
				return nil
			}
			return errors.New("no space")
		}})
		sleep(30 * time.Second)
		if p, s := r.Problems(), r.List()[0]; p != nil || s.State != Retrying || s.Error != "no space" {
			t.Errorf("after a short failure: %v, %+v", p, s)
		}
		sleep(5 * time.Minute)
		if p := r.Problems(); len(p) != 1 || !strings.HasPrefix(p[0].Text, "packing of main has been failing") || !strings.HasSuffix(p[0].Text, "no space") {
			t.Errorf("after a long failure: %v", p)
		}
		if n, warnings := steps.Load(), strings.Count(log.String(), "no space"); n > 40 || warnings != 1 {
			t.Errorf("%d attempts and %d warnings in 330 s", n, warnings)
		}
		fixed.Store(true)
		sleep(maxBackoff + time.Second)
		if p, s := r.Problems(), r.List()[0]; p != nil || s != (Status{Name: "packing", Subject: "main", State: Idle}) {
			t.Errorf("after a success: %v, %+v", p, s)
		}
	})
}

func TestLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leads, ended atomic.Bool
		var begun, steps atomic.Int32
		var watch atomic.Pointer[chan struct{}]
		watch.Store(new(make(chan struct{})))
		elect := func(self bool) {
			leads.Store(self)
			close(*watch.Swap(new(make(chan struct{}))))
			synctest.Wait()
		}
		r, wake := New(slog.New(slog.DiscardHandler)), wait.NewSignal()
		go func() {
			r.Run(t.Context(), Job{
				Every: time.Hour, Wake: wake, Leads: leads.Load, LeaderChanged: func() <-chan struct{} { return *watch.Load() },
				Begin: func() { begun.Add(1) }, Step: func(context.Context) error { steps.Add(1); return errors.New("fails") },
			})
			ended.Store(true)
		}()
		want := func(when string, b, s int32, listed int) {
			t.Helper()
			if begun.Load() != b || steps.Load() != s || len(r.List()) != listed {
				t.Errorf("%s: begun %d times, %d steps, listed %+v", when, begun.Load(), steps.Load(), r.List())
			}
		}
		sleep(2 * time.Hour)
		want("as a follower", 0, 0, 0)
		elect(true)
		want("once elected", 1, 1, 1)
		wake.Notify()
		synctest.Wait()
		want("once woken", 1, 2, 1)
		elect(false)
		want("once deposed", 1, 2, 0)
		elect(true)
		if want("once elected again", 2, 3, 1); r.List()[0].Failures != 1 {
			t.Errorf("the failures of the earlier term still count: %+v", r.List())
		}
		close(*watch.Load())
		if synctest.Wait(); !ended.Load() {
			t.Error("the job outlives its group")
		}
	})
}

func TestProblemsDoNotFormatProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(slog.New(slog.DiscardHandler))
		go r.Run(t.Context(), Job{
			Every: time.Second, Step: func(context.Context) error { return errors.New("fails") },
			Progress: func() string { t.Error("the progress was formatted"); return "" },
		})
		if sleep(2 * problemAfter); len(r.Problems()) != 1 {
			t.Errorf("got %v, want one problem", r.Problems())
		}
	})
}

func TestJobWithItsOwnTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leads atomic.Bool
		calls := make(chan string, 16)
		note := func(call string) func() { return func() { calls <- call } }
		want := func(when, want string) {
			t.Helper()
			sleep(time.Hour)
			var got []string
			for range len(calls) {
				got = append(got, <-calls)
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%s: got the calls %q, want %q", when, got, want)
			}
		}
		never := func() time.Duration { return Never }
		ctx, stop := context.WithCancel(t.Context())
		r, wake := New(slog.New(slog.DiscardHandler)), wait.NewSignal()
		leads.Store(true)
		go r.Run(ctx, Job{
			Name: "records", Subject: func() string { return "main" }, Leads: leads.Load, Wake: wake, Every: time.Second, Immediate: true,
			Begin: note("begin"), End: note("end"), Close: note("close"), Pause: never, Recheck: never,
			Step:   func(context.Context) error { calls <- "step"; return nil },
			Report: func() []Status { return []Status{{Name: "b", State: Done}, {Name: "a", State: Failed}} },
		})
		if synctest.Wait(); len(calls) != 2 {
			t.Error("the first step was not immediate")
		}
		want("at first", "begin step")
		leads.Store(false)
		wake.Notify()
		want("once deposed", "end")
		if list := r.List(); len(list) != 0 {
			t.Errorf("another node's job is listed: %+v", list)
		}
		leads.Store(true)
		want("until it is woken", "")
		if list := r.List(); !slices.Equal(list, []Status{{Name: "a", Subject: "main", State: Failed}, {Name: "b", Subject: "main", State: Done}}) {
			t.Errorf("got %+v", list)
		}
		wake.Notify()
		want("once woken", "begin step")
		stop()
		if want("once stopped", "end close"); len(r.List()) != 0 {
			t.Errorf("a stopped job is listed: %+v", r.List())
		}
	})
}

func TestExactPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pause = 170 * time.Millisecond
		time.Sleep(time.Millisecond)
		start, steps := time.Now(), make(chan time.Time, 1)
		go New(slog.New(slog.DiscardHandler)).Run(t.Context(), Job{Every: pause, Exact: true, Step: func(context.Context) error { steps <- time.Now(); return nil }})
		if got := (<-steps).Sub(start); got != pause {
			t.Errorf("paused for %v", got)
		}
	})
}
