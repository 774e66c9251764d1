package durable

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	leaderPoll = 500 * time.Millisecond // while a job is due
	maxSleep   = time.Minute            // bounds the effect of a clock step
	maxPerType = 4                      // concurrent jobs of one type in a volume
)

// A Runner runs one volume's jobs while this node leads. It has no timer unless a job is active.
type Runner struct {
	Records  Records
	Listen   func(fsm.Listener) (cancel func()) // see fsm.Machine
	Leads    func() bool
	Handlers map[string]Handler // by job type
	Logger   *slog.Logger

	running map[volume.JobKey]attempt
	ended   chan volume.JobKey
	wg      sync.WaitGroup
}

type attempt struct {
	*Run
	cancel context.CancelFunc
}

// Run returns when ctx has ended and all handlers have returned.
func (r *Runner) Run(ctx context.Context) {
	r.running, r.ended = map[volume.JobKey]attempt{}, make(chan volume.JobKey)
	defer r.wg.Wait()
	changed := wait.NewSignal()
	defer r.Listen(func(_ uint64, events []fsm.Event) {
		for _, e := range events {
			switch e.(type) {
			case volume.EventJobs, fsm.Restored:
				changed.Notify()
			}
		}
	})()
	for ctx.Err() == nil {
		select {
		case <-r.reconcile(ctx):
		case <-changed:
		case key := <-r.ended:
			delete(r.running, key)
		case <-ctx.Done():
		}
	}
}

// reconcile starts and stops attempts. It returns a timer for the next call, or nil.
func (r *Runner) reconcile(ctx context.Context) <-chan time.Time {
	active, sleep := false, maxSleep
	perType := map[string]int{}
	for key, a := range r.running {
		active, sleep = true, leaderPoll
		perType[key.Type]++
		if !r.Leads() || a.superseded() {
			a.cancel()
		}
	}
	for _, j := range r.Records.View().Jobs("") {
		if _, running := r.running[j.JobKey]; running || j.State != volume.JobActive || r.Handlers[j.Type] == nil {
			continue
		}
		left := time.Until(time.Unix(0, int64(j.Due)))
		active, sleep = true, min(sleep, max(left, leaderPoll))
		if left <= 0 && perType[j.Type] < maxPerType && r.Leads() {
			perType[j.Type]++
			r.start(ctx, j)
		}
	}
	if !active {
		return nil
	}
	return wait.Tick(sleep)
}

func (r *Runner) start(ctx context.Context, j volume.Job) {
	runCtx, cancel := context.WithCancel(ctx)
	run := NewRun(r.Records, j)
	r.running[j.JobKey] = attempt{run, cancel}
	r.wg.Go(func() {
		defer cancel()
		if err := run.Do(runCtx, r.Handlers[j.Type]); err != nil {
			if text := run.Job().Error; text != "" && text != j.Error {
				r.Logger.Warn("job failed", "type", j.Type, "name", j.Name, "err", err)
			}
			wait.Sleep(runCtx, leaderPoll) // the backoff may not have been recorded
		}
		select {
		case r.ended <- j.JobKey:
		case <-ctx.Done():
		}
	})
}
