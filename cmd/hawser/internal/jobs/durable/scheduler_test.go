package durable

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/runner"
)

// records applies every command twice, as after a lost reply.
type records struct {
	*fsm.Machine
	mu    sync.Mutex
	index uint64
}

func newRecords(t *testing.T) *records {
	m, err := fsm.Open(fsm.Options{Dir: "/state", FS: vfs.NewMem(), Core: volume.New(), CacheBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	r := &records{Machine: m}
	if _, err := r.commit(volume.Format{Class: cluster.Class{Copies: 1}}); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *records) commit(b fsm.Body) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.index += 2
	cmd := fsm.AppendCommand(nil, fsm.Envelope{Time: cluster.Time(r.index)}, b)
	results := r.Apply([]cluster.Entry{{Index: r.index, Term: 1, Command: cmd}, {Index: r.index + 1, Term: 1, Command: cmd}})
	return fsm.SplitResult(append([]byte(nil), results[1]...))
}

func (r *records) Now() cluster.Time { return cluster.Time(time.Now().UnixNano()) }

func (r *records) View() volume.View { return volume.View{Reader: r.Reader()} }

func (r *records) PutJob(_ context.Context, j volume.Job) (volume.Job, error) {
	body, err := r.commit(volume.PutJob{Job: j})
	if err != nil {
		return j, err
	}
	return volume.DecodeJob(body)
}

func (r *records) touch(t *testing.T, jobType string) volume.Job {
	j, err := Update(t.Context(), r, volume.JobKey{Type: jobType}, func(*volume.Job) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func TestOutcomes(t *testing.T) {
	r, broken := newRecords(t), errors.New("broken")
	for name, c := range map[string]struct {
		err    error
		repeat time.Time
		want   volume.JobState
	}{
		"done": {want: volume.JobDone}, "repeat": {repeat: time.Unix(5, 0)},
		"retry": {err: broken}, "fail": {err: Permanent(broken), want: volume.JobFailed},
	} {
		run := NewRun(r, r.touch(t, name))
		err := run.Do(t.Context(), func(context.Context, *Run) error { run.RepeatAt(c.repeat); return c.err })
		if j := r.View().Jobs(name)[0]; !errors.Is(err, c.err) || j.State != c.want || (j.Due == 0) != (name == "done") {
			t.Errorf("%s: got %+v, %v", name, j, err)
		}
	}
	if got := Problems("main", r.View(), nil); len(got) != 2 {
		t.Errorf("got %q, want two problems", got)
	}
}

func TestSchedulerInterruptsAndResumes(t *testing.T) {
	r := newRecords(t)
	var deposed atomic.Bool
	started, stopped := make(chan *Run, 2), make(chan struct{}, 2)
	s := Scheduler{
		Records: r, Logger: slog.New(slog.DiscardHandler),
		Handlers: map[string]Handler{"job": func(ctx context.Context, run *Run) error {
			err := run.Save(ctx, append(run.Job().Cursor, 'x'), volume.JobProgress{})
			started <- run
			<-ctx.Done()
			stopped <- struct{}{}
			return err
		}},
	}
	var wg sync.WaitGroup
	jobs, job := runner.New(s.Logger), s.Job(func() bool { return !deposed.Load() })
	defer r.Listen(func(uint64, []fsm.Event) { job.Wake.Notify() })()
	wg.Go(func() { jobs.Run(t.Context(), job) })
	t.Cleanup(wg.Wait)
	r.touch(t, "job")
	first := <-started
	r.touch(t, "job")
	<-stopped
	<-started
	if err := first.Save(t.Context(), nil, volume.JobProgress{}); !errors.Is(err, cluster.ECONFLICT) {
		t.Errorf("a superseded run saved: %v", err)
	}
	if list := jobs.List(); !slices.Equal(list, []runner.Status{{Name: "job ", State: runner.Running}}) {
		t.Errorf("listed %+v", list)
	}
	deposed.Store(true)
	r.touch(t, "other") // wakes the runner
	<-stopped
	if j := r.View().Jobs("job")[0]; string(j.Cursor) != "xx" || j.State != volume.JobActive {
		t.Errorf("got %+v, want an active job that resumed once", j)
	}
}

// TestJobScheduledByWrongTime checks that a job waits for its time, unless the record itself is from the future.
func TestJobScheduledByWrongTime(t *testing.T) {
	s := Scheduler{Records: newRecords(t)}
	now := s.Records.Now()
	later := now + cluster.Time(60*24*time.Hour)
	if s.untilDue(&volume.Job{Updated: now, Due: later}) <= 0 {
		t.Error("a job is due before its time")
	}
	if left := s.untilDue(&volume.Job{Updated: later, Due: later}); left > 0 {
		t.Errorf("a job that a wrong clock has scheduled waits for %v", left)
	}
}
