package vfs

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// An env is what every part of a mount knows: its volume, the settings, and how long it lives.
// It never changes.
type env struct {
	Mount
	cfg   *Config
	base  context.Context // ends with Unmount or Shutdown
	tasks *sync.WaitGroup // the goroutines that Shutdown waits for

	lastControlTime atomic.Int64 // see controlTime
}

func (e *env) file(a *Attr) File { return File{Volume: e.ID, Ino: a.Ino, Gen: a.Gen} }

// startJob runs a job until the volume is unmounted.
func (e *env) startJob(j runner.Job) {
	j.Subject = func() string { return e.Name }
	e.tasks.Go(func() { e.cfg.Runner.Run(e.base, j) })
}

// jobError marks the errors of a front-end that is fenced, has no serving lease or must wait for
// the stores. Health reports those conditions as such.
func jobError(err error) error {
	if errors.Is(err, cluster.EAGAIN) || errors.Is(err, cluster.EFENCED) {
		return runner.Expected(err)
	}
	return err
}

// every runs fn at interval d, and whenever wake is signalled, until the volume is unmounted.
// wake may be nil.
func (e *env) every(d time.Duration, wake <-chan struct{}, fn func()) {
	e.everyWhile(func() bool { return true }, d, wake, fn)
}

// everyWhile is like every, but stops its timer while active is false. Whatever makes
// active true must send to wake.
func (e *env) everyWhile(active func() bool, d time.Duration, wake <-chan struct{}, fn func()) {
	e.tasks.Go(func() {
		for tick := wait.Tick(d); ; {
			select {
			case <-tick:
				tick = nil
			case <-wake:
			case <-e.base.Done():
				return
			}
			start := time.Now()
			fn()
			if tick == nil && active() {
				tick = wait.TickFrom(start, d)
			}
		}
	})
}
