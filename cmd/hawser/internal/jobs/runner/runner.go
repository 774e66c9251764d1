// Package runner runs a node's background jobs and records how each of them is doing.
//
// A job is a step that is repeated while this node is responsible for it. The runner wakes
// it, backs off while it fails, logs the cause, and turns a lasting failure into a health
// problem. `hawser jobs` lists its records.
package runner

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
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

// A Job describes background work. Only Name, Every and Step are required.
type Job struct {
	Name string
	// Subject returns the current name of the volume or store that the job works on.
	Subject func() string
	// Leads reports whether this node is responsible for the job. If it is nil, every node is.
	Leads func() bool
	// LeaderChanged returns a channel that is closed when Leads may have changed. It
	// returns the same closed channel again once the job can never run again.
	LeaderChanged func() <-chan struct{}
	// Begin is called before the first step each time that this node becomes responsible.
	Begin func()
	// Every is the pause before each step, and between checks of Leads.
	Every time.Duration
	// Wake ends a pause early.
	Wake wait.Signal
	// Step does the work that is due. It is never called concurrently.
	Step func(context.Context) error
	// Pause, if set, replaces Every after a step.
	Pause func() time.Duration
	// Progress describes what the job has done. It may be called during a step.
	Progress func() string
}

// A State says what a job is doing.
type State string

// The states of a job. Only a job with a stored record can be Done or Failed.
const (
	Idle     State = "idle"
	Running  State = "running"
	Retrying State = "retrying"
	Done     State = "done"
	Failed   State = "failed"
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
	jobs map[*Job]Status // those for which this node is responsible
}

// New returns a runner without jobs.
func New(log *slog.Logger) *Runner { return &Runner{log: log, jobs: map[*Job]Status{}} }

// Run runs a job until ctx ends.
func (r *Runner) Run(ctx context.Context, j Job) {
	a := activity{Runner: r, job: &j}
	defer a.resign()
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
		if !a.leads() {
			a.resign()
		} else if a.begin(); !first {
			pause = a.step(ctx)
		}
		select {
		case <-wait.Tick(pause):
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

// An activity is the state of one call of Run.
type activity struct {
	*Runner
	job    *Job
	status Status // its State is empty while another node is responsible
	warned time.Time
}

func (a *activity) leads() bool { return a.job.Leads == nil || a.job.Leads() }

func (a *activity) begin() {
	if a.status.State != "" {
		return
	}
	if a.job.Begin != nil {
		a.job.Begin()
	}
	a.publish(Idle)
}

// resign forgets the job's failures, which are now for the next responsible node to report.
func (a *activity) resign() {
	a.status = Status{}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.jobs, a.job)
}

func (a *activity) publish(state State) {
	a.status.State = state
	a.mu.Lock()
	defer a.mu.Unlock()
	a.jobs[a.job] = a.status
}

// step runs one step and returns the pause before the next.
func (a *activity) step(ctx context.Context) time.Duration {
	a.publish(Running)
	err := a.job.Step(ctx)
	pause := a.job.Every
	if a.job.Pause != nil {
		pause = a.job.Pause()
	}
	if err == nil || ctx.Err() != nil || !a.leads() {
		a.status = Status{}
		a.publish(Idle)
		return pause
	}
	s := &a.status
	if s.Failures++; s.Failures == 1 {
		s.FailingSince = time.Now()
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	s.Error = strings.ToValidUTF8(text[:min(len(text), maxError)], "?")
	a.publish(Retrying)
	if time.Since(a.warned) >= warnEvery {
		a.warned = time.Now()
		a.log.Warn("job failed; will retry", "job", a.job.Name, "subject", optional(a.job.Subject), "err", s.Error)
	}
	return max(pause, minBackoff, min(time.Since(s.FailingSince)/4, maxBackoff))
}

// List returns the jobs for which this node is responsible, sorted by subject and name.
func (r *Runner) List() []Status {
	r.mu.Lock()
	jobs := maps.Clone(r.jobs)
	r.mu.Unlock()
	list := make([]Status, 0, len(jobs))
	for j, s := range jobs {
		s.Name, s.Subject, s.Progress = j.Name, optional(j.Subject), optional(j.Progress)
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b Status) int { return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Name, b.Name)) })
	return list
}

// Problems describes the jobs that keep failing.
func (r *Runner) Problems() (list problem.List) {
	for _, s := range r.List() {
		if s.Failures > 1 && time.Since(s.FailingSince) >= problemAfter {
			name := s.Name
			if s.Subject != "" {
				name += " of " + s.Subject
			}
			list.Add(problem.JobFailing, s.Subject, "%s has been failing since %s: %s", name, s.FailingSince.UTC().Format(time.RFC3339), s.Error)
		}
	}
	return list
}

// optional returns the result of f, or "" if f is nil.
func optional(f func() string) string {
	if f == nil {
		return ""
	}
	return f()
}
