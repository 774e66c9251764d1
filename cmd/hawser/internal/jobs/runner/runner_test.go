package runner

import (
	"context"
	"errors"
	"log/slog"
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
