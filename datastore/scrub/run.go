package scrub

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// RunConfig says how a store is scrubbed in the background.
type RunConfig struct {
	Scrubber *Scrubber
	// Pace returns the current pace. A change takes effect within a minute.
	Pace func() Pace
	// FS and Dir name the store's directory, where the position is saved.
	FS  vfs.FS
	Dir string
	// Used returns the bytes in the store, from which the rate is computed.
	Used func() uint64
	// Failed reports whether the store is out of service. Scrubbing pauses while it is.
	Failed func() bool
	// Sync waits until the Catalog knows of all volumes.
	Sync func(context.Context) error
	// Write makes the calls that write to Dir; see segment.Store.WriteBeside.
	Write func(func() error) error
	// Retry is the interval between retries of failed repairs. The default is 10 min.
	Retry time.Duration
	// Save is the minimum interval between saves of the position. The default is 30 s.
	Save   time.Duration
	Logger *slog.Logger
}

// MaxDoubts bounds the queue of suspect copies. Further ones are dropped and left to the next
// pass.
const MaxDoubts = 4096

// A Runner scrubs one store in the background, and on demand.
type Runner struct {
	cfg Config
	RunConfig

	// turn is a lock that serializes the Scrubber's steps. It is a channel because
	// testing/synctest does not see a wait for a mutex.
	turn   chan struct{}
	next   time.Time // when the pass may take its next step; only Run uses it
	paced  Pace      // the pace from which next follows
	census census
	// announced is when the last event about repairs was emitted. Only Run uses it.
	announced time.Time
	forgot    time.Time // when forgetFreed last looked
	stranded  bool      // the problem at which forgetFreed stopped was that of a stranded blob

	mu      sync.Mutex
	state   State
	dirty   bool // state has unsaved changes
	savedAt time.Time
	queue   []cluster.BlobKey // doubts, oldest first
	queued  map[cluster.BlobKey]bool
	fault   error // the error of the last step
	wake    wait.Signal

	requested, answered uint64 // number the calls of Recount
	unannounced         uint64 // repairs that no event has reported yet
}

// NewRunner returns a runner that resumes from the saved position.
func NewRunner(c RunConfig) *Runner {
	c.Retry = cmp.Or(c.Retry, 10*time.Minute)
	c.Save = cmp.Or(c.Save, 30*time.Second)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	r := &Runner{cfg: c.Scrubber.cfg, RunConfig: c, queued: map[cluster.BlobKey]bool{}, wake: wait.NewSignal(), turn: make(chan struct{}, 1)}
	r.Recount()
	var err error
	if r.state, err = load(c.FS, c.Dir); err != nil {
		// The only cost is that a new pass starts early.
		c.Logger.Warn("failed to load the scrub position; restarting the scrub", "store", uint32(r.cfg.ID), "err", err)
	}
	return r
}

// Doubt queues copies that a read found corrupt or missing, to be checked soon. It does not
// block.
func (r *Runner) Doubt(keys ...cluster.BlobKey) {
	r.mu.Lock()
	for _, k := range keys {
		if !r.queued[k] && len(r.queue) < MaxDoubts {
			r.queue = append(r.queue, k)
			r.queued[k] = true
		}
	}
	r.mu.Unlock()
	r.wake.Notify()
}

// BeginPass begins the next pass now, unless a pass is running. It does not block.
func (r *Runner) BeginPass() {
	r.mu.Lock()
	if !r.state.running() {
		r.state.begin(time.Now())
		r.dirty = true
	}
	r.mu.Unlock()
	r.wake.Notify()
}

// Step performs one step of an on-demand scrub, and then pauses to keep to the maximum rate. The
// caller tracks the position.
func (r *Runner) Step(ctx context.Context, after cluster.BlobKey) (Result, error) {
	return r.demand(ctx, func() (Result, error) { return r.Scrubber.Step(ctx, after) })
}

// Advance is like Step, but reads the copies in the order in which they lie on the disk. It takes the
// position from the last Result, or zero values.
func (r *Runner) Advance(ctx context.Context, unread Span, after cluster.BlobKey) (Result, error) {
	return r.demand(ctx, func() (Result, error) { return r.Scrubber.advance(ctx, unread, after, r.troubled) })
}

// troubled reports whether a copy is a known problem.
func (r *Runner) troubled(key cluster.BlobKey) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, known := r.state.find(key)
	return known
}

// Check verifies and repairs the given copies now, at the maximum rate.
func (r *Runner) Check(ctx context.Context, keys []cluster.BlobKey) (Result, error) {
	return r.demand(ctx, func() (Result, error) { return r.Scrubber.Check(ctx, keys) })
}

func (r *Runner) demand(ctx context.Context, do func() (Result, error)) (Result, error) {
	r.turn <- struct{}{}
	defer func() { <-r.turn }()
	begun := time.Now()
	res, err := do()
	r.noted(&res)
	if err == nil {
		wait.Sleep(ctx, Wait(res.Bytes, r.Pace().Rate, time.Since(begun)))
	}
	return res, err
}

// noted records the repairs and problems from a step outside the background pass.
func (r *Runner) noted(res *Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unannounced += res.Repaired
	counted := r.state.countOutside(res)
	if r.state.note(res) || counted {
		r.dirty = true
	}
}

// announceEvery is the least time between two events about the repairs of a store.
const announceEvery = time.Minute

// announceRepairs emits one event for the repairs since the last one, unless that is too recent.
func (r *Runner) announceRepairs(now time.Time) {
	if now.Sub(r.announced) < announceEvery {
		return
	}
	r.mu.Lock()
	n := r.unannounced
	r.unannounced = 0
	r.mu.Unlock()
	if n > 0 {
		r.announced = now
		r.cfg.Logger.Warn("repaired corrupt or missing copies", event.Repair.Attr(), "store", uint32(r.cfg.ID), "copies", n)
	}
}

// Status describes the scrub of a store.
type Status struct {
	Store   cluster.StoreID `json:"store"`
	Running bool            `json:"running"` // a pass is in progress
	Done    float64         `json:"done"`    // completed fraction of the pass, 0 to 1
	Rate    uint64          `json:"rate"`    // current bytes per second
	Doubts  int             `json:"doubts"`  // suspect copies in the queue
	State   State           `json:"state"`
	Fault   string          `json:"fault,omitempty"` // why the scrub is stalled
}

// Status returns the current status.
func (r *Runner) Status() Status {
	used := r.Used()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := Status{Store: r.cfg.ID, Running: r.state.running(), Doubts: len(r.queue), State: r.state}
	s.State.Problems = append([]Problem(nil), r.state.Problems...)
	if s.Running {
		s.Done = min(1, float64(r.state.Counts.Bytes)/float64(max(used, 1)))
		s.Rate = r.Pace().RateAt(r.state.Began, time.Now(), left(used, r.state.Counts.Bytes))
	}
	if r.fault != nil {
		s.Fault = r.fault.Error()
	}
	return s
}

func left(used, done uint64) uint64 { return used - min(used, done) }

// Run scrubs until ctx ends.
func (r *Runner) Run(ctx context.Context) { runner.New(r.Logger).Run(ctx, r.Job()) }

// Job returns what Run does as a job for a node's runner.
func (r *Runner) Job() runner.Job {
	retried, pause := time.Now(), time.Duration(0)
	return runner.Job{
		Name: "scrub", Subject: func() string { return fmt.Sprint("disk ", r.cfg.ID) }, Report: r.report,
		Immediate: true, Exact: true, Wake: r.wake, Pause: func() time.Duration { return pause }, Close: func() { r.keep(true) },
		Step: func(ctx context.Context) error {
			now := time.Now()
			switch pause = 0; {
			case r.Failed():
				r.settle(r.takeDoubts(MaxDoubts)) // a failed store cannot be repaired
				pause = idlePause
				if r.Counting() {
					pause = failedPause
				}
			case r.doubts(ctx):
			case r.takeCensus(ctx, now):
			case now.Sub(retried) >= r.Retry:
				retried = now
				r.retry(ctx)
			default:
				pause = r.forgetFreed(ctx, now)
				pause = r.untilCensus(min(pause, r.passOn(ctx, now)))
			}
			r.announceRepairs(time.Now())
			r.keep(false)
			return nil
		},
	}
}

// report implements runner.Job.Report.
func (r *Runner) report() []runner.Status {
	now := r.Status()
	s := runner.Status{Name: "scrub", State: runner.Idle, Error: now.Fault}
	if now.Running {
		s.State, s.Progress = runner.Running, fmt.Sprintf("%.0f%% of the pass", 100*now.Done)
	}
	if now.Fault != "" {
		s.State = runner.Retrying
	}
	return []runner.Status{s}
}

// checkBatch is how many suspect copies are checked at a time.
const checkBatch = 16

func (r *Runner) takeDoubts(n int) []cluster.BlobKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	n = min(n, len(r.queue))
	keys := append([]cluster.BlobKey(nil), r.queue[:n]...)
	r.queue = append(r.queue[:0], r.queue[n:]...)
	return keys
}

// settle allows checked keys to be queued again. They are blocked until then, because reading a
// corrupt copy reports it as a doubt.
func (r *Runner) settle(keys []cluster.BlobKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range keys {
		delete(r.queued, k)
	}
}

// doubts checks a batch of suspect copies, and reports whether there were any.
func (r *Runner) doubts(ctx context.Context) bool {
	keys := r.takeDoubts(checkBatch)
	if len(keys) == 0 {
		return false
	}
	defer r.settle(keys)
	r.check(ctx, keys)
	return true
}

// retry retries the failed repairs.
func (r *Runner) retry(ctx context.Context) {
	r.mu.Lock()
	keys := make([]cluster.BlobKey, len(r.state.Problems))
	for i, p := range r.state.Problems {
		keys[i] = p.Key
	}
	r.mu.Unlock()
	for len(keys) > 0 && ctx.Err() == nil {
		n := min(checkBatch, len(keys))
		if !r.check(ctx, keys[:n]) {
			return
		}
		keys = keys[n:]
	}
}

// forgetEvery is how often a store with problems looks whether their blobs have been freed.
const forgetEvery = 5 * time.Second

// forgetFreed ends the problems of the copies that the store should no longer have, up to the first
// that it should. It reads data only if that copy's blob has just been rescued. It returns how long
// the runner may sleep.
func (r *Runner) forgetFreed(ctx context.Context, now time.Time) time.Duration {
	r.mu.Lock()
	n := len(r.state.Problems)
	r.mu.Unlock()
	if n == 0 {
		return idlePause
	}
	if now.Sub(r.forgot) < forgetEvery {
		return forgetEvery
	}
	r.forgot = now
	state := r.Status().State
	for _, p := range state.Problems {
		w, wanted, err := r.cfg.Catalog.Lookup(ctx, r.cfg.ID, p.Key, false)
		if wanted {
			if r.stranded && !w.Stranded {
				r.retry(ctx)
			}
			r.stranded = w.Stranded
		}
		if wanted || err != nil || !r.check(ctx, []cluster.BlobKey{p.Key}) {
			return forgetEvery
		}
	}
	if state.Lost > 0 { // only a new pass can tell what has become of the problems that were not listed
		r.mu.Lock()
		defer r.mu.Unlock()
		r.state.begin(now)
		r.dirty = true
	}
	return forgetEvery
}

// check checks copies one by one. It returns false if that is not possible now.
func (r *Runner) check(ctx context.Context, keys []cluster.BlobKey) bool {
	for _, k := range keys {
		res, err := r.Check(ctx, []cluster.BlobKey{k})
		if res.Missing > 0 && res.Repaired > 0 && r.Completeness() == Complete {
			r.Recount() // one lost copy suggests others
		}
		if err != nil {
			r.stuck(err)
			if ctx.Err() == nil {
				r.cfg.Logger.Debug("failed to verify a suspect replica", "store", uint32(r.cfg.ID), "blob", k.Blob, "err", err)
			}
			// The group has no leader or the disk is unresponsive, so the other keys would fail
			// too. The next pass covers them.
			return false
		}
	}
	return true
}

func (r *Runner) stuck(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fault = err
}

// faultPause is how long the pass waits after a step that failed.
const faultPause = 10 * time.Second

// failedPause is how often a census checks whether its store has returned to service.
const failedPause = time.Second

// idlePause is how often an idle runner checks whether a pass is due.
const idlePause = time.Minute

// compareRest is how many times as long as a step took the pass rests, while it only compares keys.
const compareRest = 8

// passOn takes the pass's next step if one is due, and otherwise returns how long to wait.
func (r *Runner) passOn(ctx context.Context, now time.Time) (pause time.Duration) {
	pace := r.Pace()
	if pace != r.paced {
		r.paced, r.next = pace, time.Time{}
	}
	r.mu.Lock()
	if r.state.due(now, pace.Every) {
		r.state.begin(now)
		r.dirty = true
	}
	running, after, began, done := r.state.running(), r.state.After, r.state.Began, r.state.Counts.Bytes
	unread := r.state.Unread
	r.mu.Unlock()
	if !running {
		return min(idlePause, r.Retry, max(time.Millisecond, pace.Every-now.Sub(began)))
	}
	if now.Before(r.next) {
		return min(idlePause, r.next.Sub(now))
	}
	r.turn <- struct{}{}
	res, err := r.Scrubber.advance(ctx, unread, after, r.troubled)
	<-r.turn
	took := time.Since(now)
	r.mu.Lock()
	r.fault = err
	r.unannounced += res.Repaired
	if err == nil {
		r.state.step(&res, time.Now())
	} else {
		r.state.note(&res) // keep the findings from before the error
	}
	r.dirty = true
	counts := r.state.Counts
	r.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case err != nil:
		r.cfg.Logger.Debug("scrub interrupted; will resume", "store", uint32(r.cfg.ID), "err", err)
		r.next = time.Now().Add(faultPause)
	case res.Done:
		r.cfg.Logger.Info("scrubbed disk", event.Repair.Attr(), "store", uint32(r.cfg.ID), "copies", counts.Copies, "bytes", counts.Bytes,
			"bad", counts.Bad, "missing", counts.Missing, "repaired", counts.Repaired, "failed", counts.Failed)
	case unread == exhausted:
		r.next = time.Now().Add(max(min(compareRest*took, time.Second), Wait(res.Bytes, pace.Rate, took)))
	default:
		r.next = time.Now().Add(Wait(res.Bytes, pace.RateAt(began, now, left(r.Used(), done)), took))
	}
	return 0
}

// keep saves a changed state, at most once per Save interval unless now is set.
func (r *Runner) keep(now bool) {
	r.mu.Lock()
	if !r.dirty || !now && time.Since(r.savedAt) < r.Save {
		r.mu.Unlock()
		return
	}
	s := r.state
	s.Problems = append([]Problem(nil), r.state.Problems...)
	r.dirty, r.savedAt = false, time.Now()
	r.mu.Unlock()
	err := r.Write(func() error { return save(r.FS, r.Dir, &s) })
	if err != nil {
		r.cfg.Logger.Warn("failed to save the scrub position", "store", uint32(r.cfg.ID), "err", err)
	}
}
