// Package durable runs the jobs that a volume's job records describe. A job saves its
// cursor in its record, so that any node can resume it. Every write is a compare-and-set,
// so at most one node can make progress.
package durable

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/wait"
)

const saveTimeout = 30 * time.Second

// backoff spaces the attempts at a job that fails.
var backoff = wait.Backoff{First: time.Second, Max: time.Minute}

// Records holds a volume's job records. PutJob returns after View shows its effect.
type Records interface {
	View() volume.View
	Now() cluster.Time // the cluster's time, which also stamps the records
	PutJob(context.Context, volume.Job) (volume.Job, error)
}

// A Handler does a job's work. If it returns nil, the job is done. An error is recorded,
// and retried with backoff unless it is Permanent. ctx ends when this node stops leading
// or someone else writes the record.
type Handler func(ctx context.Context, r *Run) error

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// Permanent marks an error that a retry cannot fix. The job then fails.
func Permanent(err error) error { return permanentError{err} }

// A Run is one attempt at a job. It is safe for concurrent use.
type Run struct {
	records Records

	mu     sync.Mutex // held during writes
	job    volume.Job
	repeat time.Time
}

// Job returns the record as this run last wrote it.
func (r *Run) Job() volume.Job {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.job
}

// Save records progress and clears the last error. It fails with ECONFLICT if someone else
// has written the record. After any error, the handler must return.
func (r *Run) Save(ctx context.Context, cursor []byte, p volume.JobProgress) error {
	return r.SaveWith(ctx, r.records.PutJob, cursor, p)
}

// A PutFunc writes a job's record, as Records.PutJob does.
type PutFunc func(context.Context, volume.Job) (volume.Job, error)

// SaveWith is Save through put, which can commit the work and the record in one command.
func (r *Run) SaveWith(ctx context.Context, put PutFunc, cursor []byte, p volume.JobProgress) error {
	return r.writeWith(ctx, put, func(j *volume.Job) { j.Cursor, j.Progress, j.Error, j.Failures = cursor, p, "", 0 })
}

// Note is Save for a change of the cursor that is no progress: it keeps the last error and its backoff.
func (r *Run) Note(ctx context.Context, cursor []byte) error {
	return r.write(ctx, func(j *volume.Job) { j.Cursor = cursor })
}

// SetSpec replaces the job's Spec. Like Note, it keeps the last error.
func (r *Run) SetSpec(ctx context.Context, spec []byte) error {
	return r.write(ctx, func(j *volume.Job) { j.Spec = spec })
}

// RepeatAt makes the job run again at t if the handler returns nil.
func (r *Run) RepeatAt(t time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.repeat = t
}

func (r *Run) write(ctx context.Context, change func(*volume.Job)) error {
	return r.writeWith(ctx, r.records.PutJob, change)
}

func (r *Run) writeWith(ctx context.Context, put PutFunc, change func(*volume.Job)) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	j := r.job
	change(&j)
	j, err := put(ctx, j)
	if err != nil {
		return fmt.Errorf("save the job's record: %w", err)
	}
	r.job = j
	return nil
}

// superseded reports whether someone else is known to have written or deleted the record.
func (r *Run) superseded() bool {
	if !r.mu.TryLock() {
		return false
	}
	defer r.mu.Unlock()
	j, _ := r.records.View().Job(r.job.JobKey)
	return j.Version != r.job.Version
}

// NewRun prepares an attempt at j.
func NewRun(records Records, j volume.Job) *Run { return &Run{records: records, job: j} }

// Do rewrites the record, which fences earlier runs, calls h and records the outcome.
func (r *Run) Do(ctx context.Context, h Handler) error {
	if err := r.write(ctx, func(*volume.Job) {}); err != nil {
		return err
	}
	err := h(ctx, r)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.Join(err, r.write(ctx, func(j *volume.Job) {
		switch {
		case err != nil:
			recordFailure(j, err, r.records.Now())
		case r.repeat.IsZero():
			j.Error, j.Failures, j.State = "", 0, volume.JobDone
		default:
			j.Error, j.Failures, j.Due = "", 0, cluster.Time(r.repeat.UnixNano())
		}
	}))
}

func recordFailure(j *volume.Job, err error, now cluster.Time) {
	text := err.Error()
	j.Error = strings.ToValidUTF8(text[:min(len(text), volume.MaxJobText)], "?")
	j.Due = now + cluster.Time(backoff.Delay(int(j.Failures)))
	j.Failures++
	if _, ok := errors.AsType[permanentError](err); ok {
		j.State = volume.JobFailed
	}
}

// Update applies change to a job's record, or to an empty one with Version 0, and retries
// on a conflict. A running job is interrupted and resumes from its cursor.
func Update(ctx context.Context, records Records, key volume.JobKey, change func(*volume.Job) error) (volume.Job, error) {
	for {
		j, _ := records.View().Job(key)
		if err := change(&j); err != nil {
			return j, err
		}
		if j, err := records.PutJob(ctx, j); !errors.Is(err, cluster.ECONFLICT) || ctx.Err() != nil {
			return j, err
		}
	}
}

// A Title returns the name by which users know a job. A nil Title uses the name of the record.
type Title func(volume.Job) string

func (t Title) of(j volume.Job) string {
	if t == nil {
		return j.Name
	}
	return t(j)
}

// Problems describes the jobs of a volume whose last attempt failed.
func Problems(name string, v volume.View, title Title) (problems []string) {
	for _, j := range v.Jobs("") {
		if j.Error == "" {
			continue
		}
		outcome := "failed"
		if j.State == volume.JobActive {
			outcome = "failed and will retry"
		}
		problems = append(problems, fmt.Sprintf("volume %s: %s job %q %s: %s", name, j.Type, title.of(j), outcome, j.Error))
	}
	return problems
}
