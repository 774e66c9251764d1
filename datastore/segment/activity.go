package segment

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/stall"
)

// An activity is a store's reading or its writing. A system call on a hung disk cannot be
// interrupted, so an activity makes it on another goroutine, and the caller can give up.
type activity struct {
	name    string
	watched bool         // otherwise operations run on the caller's goroutine
	detach  func(func()) // starts a goroutine
	// measure records the time and the size of an operation that has used the disk.
	measure func(took time.Duration, bytes int64)

	running   atomic.Int32
	onDisk    atomic.Int32 // the running operations that are neither cached nor perhapsCached
	completed atomic.Uint64
	probeErr  atomic.Pointer[error] // of the last probe, unless real work has completed since
	period    atomic.Pointer[period]
}

// A period lasts until an activity hangs. The cause of its context is then the callers' error.
type period struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func (a *activity) init(name string, watched bool, detach func(func()), measure func(time.Duration, int64)) {
	a.name, a.watched, a.detach, a.measure = name, watched, detach, measure
	a.beginPeriod()
}

func (a *activity) beginPeriod() {
	p := new(period)
	p.ctx, p.end = context.WithCancelCause(context.Background())
	a.period.Store(p)
}

// untilHung returns a context that has ended, or ends, when the activity hangs.
func (a *activity) untilHung() context.Context { return a.period.Load().ctx }

// resume admits operations again, but only after all those that callers gave up have ended. An
// abandoned deletion could otherwise remove a copy that was written later.
func (a *activity) resume() {
	if a.untilHung().Err() != nil && a.running.Load() == 0 {
		a.beginPeriod()
	}
}

// An operation is work that may wait for the disk. It must not use its caller's memory.
type operation struct {
	do func() error
	// bytes is how much it reads or writes, if that is significant.
	bytes int64
	// cached means that do may succeed without the disk, and so proves nothing.
	cached bool
	// perhapsCached means that the file system cannot say whether do needs the disk. Its end counts as
	// progress, unless another operation waits for the disk.
	perhapsCached bool
	// refused, if not nil, is called instead of do while the activity hangs.
	refused func()
	// abandoned, if not nil, is called after do if the caller has given up.
	abandoned func()
}

// run returns the result of an operation, or an error that wraps errUnresponsive as soon as the
// activity hangs.
func (a *activity) run(op operation) error {
	if !a.watched {
		return op.do()
	}
	ctx := a.untilHung()
	if ctx.Err() == nil {
		a.running.Add(1) // before the second look at ctx, so that resume sees it
		if ctx.Err() == nil {
			return a.await(ctx, op)
		}
		a.running.Add(-1)
	}
	if op.refused != nil {
		op.refused()
	}
	return context.Cause(ctx)
}

func (a *activity) await(ctx context.Context, op operation) error {
	result, gaveUp := make(chan error), make(chan struct{})
	a.detach(func() {
		err := a.perform(op)
		select {
		case result <- err:
		case <-gaveUp:
			if op.abandoned != nil {
				op.abandoned()
			}
		}
		a.running.Add(-1)
	})
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		close(gaveUp)
		return context.Cause(ctx)
	}
}

// perform runs an operation, and records what its end says about the disk.
func (a *activity) perform(op operation) error {
	if op.cached {
		return op.do()
	}
	if !op.perhapsCached {
		a.onDisk.Add(1)
		defer a.onDisk.Add(-1)
	}
	began := time.Now()
	err := op.do()
	a.measure(time.Since(began), op.bytes)
	if !op.perhapsCached || a.onDisk.Load() == 0 {
		a.completed.Add(1)
		a.probeErr.Store(nil)
	}
	return err
}

func (a *activity) sample() stall.Sample {
	s := stall.Sample{Name: a.name, Progress: a.completed.Load(), Pending: a.running.Load() > 0}
	if err := a.probeErr.Load(); err != nil {
		s.Err = *err
	}
	return s
}
