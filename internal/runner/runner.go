// Package runner runs a node's background jobs and records how each of them is doing.
//
// A job is a step that is repeated while this node is responsible for it. The runner wakes
// it, backs off while it fails, logs the cause, and turns a lasting failure into a health
// problem. `hawser jobs` lists its records.
//
// Some jobs consist of tasks that fail and are retried singly: the moves of a repair, the
// copies of a scrub, and a volume's job records. Such a job's step returns no error. The job
// keeps the failures of its tasks, and shows them through Job.Report.
//
// A loop that must keep its own timing, such as failover, runs outside the runner and passes
// the outcome of each attempt to Runner.Record.
package runner

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// A job must fail for this long to be a problem. An election or a restart of a node
	// makes jobs fail for a few seconds.
	problemAfter = time.Minute
	// The pause after a failure is a quarter of the time for which the job has been failing,
	// within these bounds.
	minBackoff, maxBackoff = 100 * time.Millisecond, time.Minute
	// warnEvery limits the warnings that a failing job logs.
	warnEvery = 10 * time.Minute
	// maxError bounds the text of an error, in bytes. A step may join one for each blob.
	maxError = 500
)

// Never is a pause that only Wake or LeaderChanged ends.
const Never = time.Duration(math.MaxInt64)

// A Job describes background work. Only Name, Every and Step are required.
type Job struct {
	Name string
	// Subject returns the current name of the volume or store that the job works on.
	Subject func() string
	// Leads reports whether this node is responsible for the job. If it is nil, every node is.
	// It may be called during a step.
	Leads func() bool
	// LeaderChanged returns a channel that is closed when Leads may have changed. It
	// returns the same closed channel again once the job can never run again.
	LeaderChanged func() <-chan struct{}
	// Begin is called before the first step each time that this node becomes responsible, and
	// End after the last one. Close is called last of all, before Run returns.
	Begin, End, Close func()
	// Every is the pause before each step, and between checks of Leads.
	Every time.Duration
	// Immediate omits the pause before the very first step.
	Immediate bool
	// Exact is for a job whose pauses limit its rate. Other pauses are rounded as by wait.Tick.
	Exact bool
	// Steady omits the backoff, for a job whose other work must not wait for a part that fails.
	Steady bool
	// Quiet makes List show the job only while it fails.
	Quiet bool
	// Wake ends a pause early.
	Wake wait.Signal
	// Step does the work that is due. It is never called concurrently.
	Step func(context.Context) error
	// Pause, if set, replaces Every after a step. It may return Never.
	Pause func() time.Duration
	// Recheck, if set, replaces Every while another node is responsible. It may return Never.
	Recheck func() time.Duration
	// Progress describes what the job has done. It may be called during a step.
	Progress func() string
	// Report, if set, returns the lines that List shows instead of the runner's own record.
	// List fills in their Subject. It may be called during a step.
	Report func() []Status
}

// A State says what a job is doing.
type State string

// The states of a job. Only a job with a stored record can be Done, Failed or Cancelled.
const (
	Idle      State = "idle"
	Running   State = "running"
	Retrying  State = "retrying"
	Done      State = "done"
	Failed    State = "failed"
	Cancelled State = "cancelled"
)

// A Status describes a job.
type Status struct {
	Name     string `json:"name"`
	Subject  string `json:"subject,omitempty"`
	State    State  `json:"state"`
	Progress string `json:"progress,omitempty"`
	// Error is that of the last step. Failures counts the steps that failed in a row.
	Error        string    `json:"last_error,omitempty"`
	Failures     uint32    `json:"failures,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
}

// A Runner is safe for concurrent use.
type Runner struct {
	log  *slog.Logger
	mu   sync.Mutex
	jobs map[*Job]record
	// tasks has the key in jobs of each task whose last attempt failed.
	tasks map[taskKey]*Job
}

// New returns a runner without jobs.
func New(log *slog.Logger) *Runner {
	return &Runner{log: log, jobs: map[*Job]record{}, tasks: map[taskKey]*Job{}}
}

// Run runs a job until ctx ends.
func (r *Runner) Run(ctx context.Context, j Job) {
	a := activity{Runner: r, job: &j}
	a.publish(Idle)
	defer a.close()
	var closed <-chan struct{}
	for first := true; ; first = false {
		// Watch before Leads is checked, so that no change is missed.
		var changed <-chan struct{}
		if j.LeaderChanged != nil {
			if changed = j.LeaderChanged(); changed == closed {
				return
			}
		}
		pause := j.Every
		if !j.leads() {
			if a.resign(); j.Recheck != nil {
				pause = j.Recheck()
			}
		} else if a.begin(); !first || j.Immediate {
			pause = a.step(ctx)
		}
		select {
		case <-j.after(pause):
		case <-j.Wake:
		case <-changed:
			closed = changed
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
	}
}

func (j *Job) leads() bool { return j.Leads == nil || j.Leads() }

// after returns the timer of a pause.
func (j *Job) after(pause time.Duration) <-chan time.Time {
	switch {
	case pause == Never:
		return nil
	case j.Exact:
		return time.After(pause)
	}
	return wait.Tick(pause)
}

// An activity is the state of one call of Run.
type activity struct {
	*Runner
	job    *Job
	begun  bool // Begin was called, and End has not been since
	record record
}

func (a *activity) begin() {
	if !a.begun && a.job.Begin != nil {
		a.job.Begin()
	}
	a.begun = true
}

// resign forgets the job's failures, which are now for the next responsible node to report.
func (a *activity) resign() {
	if a.begun && a.job.End != nil {
		a.job.End()
	}
	a.begun = false
	a.record.clear()
	a.publish(Idle)
}

func (a *activity) close() {
	if a.resign(); a.job.Close != nil {
		a.job.Close()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.jobs, a.job)
}

func (a *activity) publish(state State) {
	a.record.State = state
	a.mu.Lock()
	defer a.mu.Unlock()
	a.jobs[a.job] = a.record
}

// step runs one step and returns the pause before the next.
func (a *activity) step(ctx context.Context) time.Duration {
	a.publish(Running)
	err := a.job.Step(ctx)
	pause := a.job.Every
	if a.job.Pause != nil {
		pause = a.job.Pause()
	}
	if err == nil || ctx.Err() != nil || !a.job.leads() {
		a.record.clear()
		a.publish(Idle)
		return pause
	}
	a.record.fail(a.log, a.job, err)
	a.publish(Retrying)
	if a.job.Steady || isExpected(err) {
		return max(pause, minBackoff)
	}
	return max(pause, minBackoff, min(time.Since(a.record.unexpectedSince)/4, maxBackoff))
}

// List returns the jobs for which this node is responsible, sorted by subject and name.
func (r *Runner) List() []Status {
	list := []Status{}
	for j, own := range r.records() {
		if j.Quiet && own.Failures == 0 || !j.leads() {
			continue
		}
		own.Name, own.Progress = j.Name, optional(j.Progress)
		lines := []Status{own.Status}
		if j.Report != nil {
			lines = j.Report()
		}
		for _, s := range lines {
			s.Subject = optional(j.Subject)
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b Status) int { return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Name, b.Name)) })
	return list
}

// Problems describes the jobs that keep failing, sorted by subject. It is cheap while none does.
func (r *Runner) Problems() (list problem.List) {
	for j, s := range r.records() {
		if s.lasting() && j.leads() {
			name, subject := j.Name, optional(j.Subject)
			if subject != "" {
				name += " of " + subject
			}
			list.Add(problem.JobFailing, subject, "%s has been failing since %s: %s", name, s.FailingSince.UTC().Format(time.RFC3339), s.Error)
		}
	}
	slices.SortFunc(list, func(a, b problem.Problem) int {
		return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Text, b.Text))
	})
	return list
}

// records returns a copy of the records, so that no job is called under the lock.
func (r *Runner) records() map[*Job]record {
	r.dropAbandoned()
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.jobs)
}

// optional returns the result of f, or "" if f is nil.
func optional(f func() string) string {
	if f == nil {
		return ""
	}
	return f()
}
