package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/timekeeper"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// env is what every component needs: configuration, logging and the node's lifetime.
type env struct {
	cfg     Config
	log     *slog.Logger
	ctx     context.Context // ends when the node stops
	wg      sync.WaitGroup  // Close waits for it before it closes the groups
	process string          // random ID of this process

	clock     *timekeeper.Clock
	logBudget *group.LogBudget // shared by all groups
}

// Now returns the cluster's time of day, which follows a jump of the machines' clocks only if that
// lasts. Timeouts and leases must not use it, nor may deletions: see Volume.ConfirmedTime.
func (e *env) Now() cluster.Time { return e.clock.Now() }

// groupDir returns the directory of this node's replica of a group.
func (e *env) groupDir(id cluster.GroupID) string {
	return filepath.Join(e.cfg.Dir, "groups", fmt.Sprint(uint32(id)))
}

// ask sends a request to the member service of the node at addr.
func (e *env) ask(ctx context.Context, addr string, q request) (reply, error) {
	return e.askUntil(ctx, nil, addr, q)
}

// askUntil is like ask, but gives up when until is closed.
func (e *env) askUntil(ctx context.Context, until <-chan struct{}, addr string, q request) (reply, error) {
	return askFrom(ctx, until, e.cfg.Peer, addr, q)
}

// step runs one reconcile step with a timeout. The next pass retries it after a failure.
func (e *env) step(what string, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(e.ctx, proposeTimeout)
	defer cancel()
	if err := do(ctx); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// record passes the outcome of a task to the runner, unless the node is stopping.
func (e *env) record(t runner.Task, err error) {
	if e.ctx.Err() == nil {
		e.cfg.Runner.Record(t, err)
	}
}

// startJob repeats a step at a fixed interval until the node stops. The job is listed only while it fails.
func (e *env) startJob(name string, every time.Duration, step func(context.Context) error) {
	job := runner.Job{Name: name, Every: every, Exact: true, Steady: true, Quiet: true, Step: step}
	e.wg.Go(func() { e.cfg.Runner.Run(e.ctx, job) })
}

// retry calls do until it succeeds, it fails with EFENCED, or ctx ends.
func (e *env) retry(ctx context.Context, what string, do func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.ctx, cancel)()
	for {
		err := do()
		if err == nil || errors.Is(err, cluster.EFENCED) {
			return err
		}
		if ctx.Err() == nil {
			e.log.Warn("operation failed; will retry", "action", what, "err", err)
		}
		if !wait.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}
