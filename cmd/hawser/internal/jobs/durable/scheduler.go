package durable

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	leaderPoll = 500 * time.Millisecond // while a job is due
	maxSleep   = time.Minute            // bounds the effect of a clock step
	maxPerType = 4                      // concurrent jobs of one type in a volume
)

// A Scheduler starts and stops the attempts at one volume's jobs.
type Scheduler struct {
	Records  Records
	Handlers map[string]Handler // by job type
	Logger   *slog.Logger
	// Runs, if set, says whether this node may start an attempt at a job.
	Runs func(volume.Job) bool
	// Early, if set, selects the jobs whose first attempt by this Scheduler does not wait until they are due.
	Early func(volume.Job) bool
	// Cancelled, if set, says whether a job whose record is done was stopped before it finished.
	Cancelled func(volume.Job) bool
	// Title names a job in reports and logs. The default is the name of its record.
	Title Title

	running map[volume.JobKey]attempt
	wake    wait.Signal
	wg      sync.WaitGroup

	began     time.Time
	attempted map[uint64]bool // the ids of the early jobs that have had an attempt
}

type attempt struct {
	*Run
	cancel context.CancelFunc
	ended  *atomic.Bool
}

// Job returns the job that runs the records while leads reports true. It has no timer unless
// a record is active, so the caller must notify its Wake after each change of a record.
func (s *Scheduler) Job(leads func() bool) runner.Job {
	s.running, s.wake = map[volume.JobKey]attempt{}, wait.NewSignal()
	s.began, s.attempted = time.Now(), map[uint64]bool{}
	return runner.Job{
		Name: "job records", Leads: leads, Immediate: true, Wake: s.wake, Step: s.reconcile,
		Pause: s.pause, Recheck: s.pause, End: s.cancelAll, Close: s.wg.Wait, Report: s.report,
	}
}

// waiting yields the active records that have no attempt, with the time until each is due.
func (s *Scheduler) waiting(yield func(volume.Job, time.Duration) bool) {
	for _, j := range s.Records.View().Jobs("") {
		if _, running := s.running[j.JobKey]; running || j.State != volume.JobActive || s.Handlers[j.Type] == nil {
			continue
		}
		if !yield(j, s.untilDue(&j)) {
			return
		}
	}
}

// untilDue returns the time until a job is due. One that was scheduled by a time that has since
// gone back is due now, or it would wait for as long as that time was wrong.
func (s *Scheduler) untilDue(j *volume.Job) time.Duration {
	now := s.Records.Now()
	if time.Duration(j.Updated-now) > maxSleep {
		return 0
	}
	return time.Duration(j.Due - now)
}

// isEarly reports whether a job still needs its early attempt.
func (s *Scheduler) isEarly(j volume.Job) bool {
	return s.Early != nil && !s.attempted[j.ID] && s.Early(j)
}

func (s *Scheduler) forgetEnded() {
	maps.DeleteFunc(s.running, func(_ volume.JobKey, a attempt) bool { return a.ended.Load() })
}

// reconcile stops the attempts whose records have changed, and starts those that are due.
func (s *Scheduler) reconcile(ctx context.Context) error {
	s.forgetEnded()
	perType := map[string]int{}
	for key, a := range s.running {
		if perType[key.Type]++; a.superseded() {
			a.cancel()
		}
	}
	for j, left := range s.waiting {
		early := s.isEarly(j)
		if (left <= 0 || early) && perType[j.Type] < maxPerType && (s.Runs == nil || s.Runs(j)) {
			if early {
				s.attempted[j.ID] = true
			}
			perType[j.Type]++
			s.start(ctx, j)
		}
	}
	return nil
}

// pause returns the time until a record is due or the leader must be checked again.
func (s *Scheduler) pause() time.Duration {
	if s.forgetEnded(); len(s.running) > 0 {
		return leaderPoll
	}
	pause := runner.Never
	for j, left := range s.waiting {
		// The first election may be in progress. A node that stays a follower must not poll forever.
		if time.Since(s.began) < maxSleep && s.isEarly(j) {
			left = 0
		}
		pause = min(pause, maxSleep, max(left, leaderPoll))
	}
	return pause
}

func (s *Scheduler) cancelAll() {
	for _, a := range s.running {
		a.cancel()
	}
}

func (s *Scheduler) start(ctx context.Context, j volume.Job) {
	ctx, cancel := context.WithCancel(ctx)
	a := attempt{NewRun(s.Records, j), cancel, new(atomic.Bool)}
	s.running[j.JobKey] = a
	s.wg.Go(func() {
		defer cancel()
		if err := a.Do(ctx, s.Handlers[j.Type]); err != nil {
			if text := a.Job().Error; text != "" && text != j.Error {
				s.Logger.Warn("job failed", "type", j.Type, "name", s.Title.of(j), "err", err)
			}
			wait.Sleep(ctx, leaderPoll) // the backoff may not have been recorded
		}
		a.ended.Store(true)
		s.wake.Notify()
	})
}

// report implements runner.Job.Report with a line for each record.
func (s *Scheduler) report() (list []runner.Status) {
	for _, j := range s.Records.View().Jobs("") {
		line := runner.Status{Name: j.Type + " " + s.Title.of(j), State: runner.Running, Error: j.Error, Failures: j.Failures}
		switch {
		case j.State == volume.JobDone && s.Cancelled != nil && s.Cancelled(j):
			line.State = runner.Cancelled
		case j.State == volume.JobDone:
			line.State = runner.Done
		case j.State == volume.JobFailed:
			line.State = runner.Failed
		case j.Error != "":
			line.State = runner.Retrying
		case s.untilDue(&j) > 0:
			line.State = runner.Idle
		}
		if p := j.Progress; p != (volume.JobProgress{}) {
			line.Progress = fmt.Sprintf("%d files, %s", p.Files, humanize.IBytes(p.Bytes))
		}
		list = append(list, line)
	}
	return list
}
