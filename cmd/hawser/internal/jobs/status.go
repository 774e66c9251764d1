package jobs

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/runner"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/internal/problem"
)

// Problems describes corrupt copies, missing redundancy, and the jobs that are failing.
func (j *Jobs) Problems() problem.List {
	list := append(j.Scrubs.Problems(), j.Repairs.Problems()...)
	for _, v := range j.cfg.Member.Volumes() {
		if v.Record().State == registry.VolumeLive { // the jobs of a deleted volume do not run
			list = append(list, problem.JobFailing.Each(v.Name(), durable.Problems(v.Name(), v.View()))...)
		}
	}
	return append(list, j.cfg.runner.Problems()...)
}

// List returns the jobs for which this node is responsible.
func (j *Jobs) List() []runner.Status {
	list := j.cfg.runner.List()
	for _, v := range j.cfg.Member.Volumes() {
		if x := j.Repairs.Runner(v.Info.ID); x != nil && v.Group.IsLeader() {
			list = append(list, repairStatus(v.Name(), x.Status()))
		}
		if j.cfg.maintains(v) {
			for _, record := range v.View().Jobs("") {
				list = append(list, recordStatus(v.Name(), &record))
			}
		}
	}
	for _, s := range j.Scrubs.Status() {
		list = append(list, scrubStatus(&s))
	}
	return list
}

func recordStatus(volumeName string, j *volume.Job) runner.Status {
	s := runner.Status{Name: j.Type + " " + j.Name, Subject: volumeName, State: runner.Running, Error: j.Error, Failures: j.Failures}
	switch {
	case j.State == volume.JobDone:
		s.State = runner.Done
	case j.State == volume.JobFailed:
		s.State = runner.Failed
	case j.Error != "":
		s.State = runner.Retrying
	case j.Due > now():
		s.State = runner.Idle
	}
	if p := j.Progress; p != (volume.JobProgress{}) {
		s.Progress = fmt.Sprintf("%d files, %s", p.Files, humanize.IBytes(p.Bytes))
	}
	return s
}

func repairStatus(volumeName string, r repair.Status) runner.Status {
	s := runner.Status{
		Name: "repair", Subject: volumeName, State: runner.Idle,
		Progress: fmt.Sprintf("%d replica sets moved, %d moving, %d waiting", r.Totals.Done, len(r.Moves), len(r.Waits)),
	}
	for _, w := range r.Waits {
		if w.Why != "" {
			s.State, s.Error = runner.Retrying, w.Why
		}
	}
	if len(r.Moves) > 0 {
		s.State = runner.Running
	}
	return s
}

func scrubStatus(r *scrub.Status) runner.Status {
	s := runner.Status{Name: "scrub", Subject: fmt.Sprint("store ", r.Store), State: runner.Idle, Error: r.Fault}
	if r.Running {
		s.State, s.Progress = runner.Running, fmt.Sprintf("%.0f%% of the pass", 100*r.Done)
	}
	if r.Fault != "" {
		s.State = runner.Retrying
	}
	return s
}
