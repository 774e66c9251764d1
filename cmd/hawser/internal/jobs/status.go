package jobs

import (
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
)

// Problems describes corrupt copies, missing redundancy, and the jobs that are failing.
func (j *Jobs) Problems() problem.List {
	list := append(j.Scrubs.Problems(), j.Repairs.Problems()...)
	for _, v := range j.cfg.Member.Volumes() {
		if v.Record().State == registry.VolumeLive { // the jobs of a deleted volume do not run
			list = append(list, problem.JobFailing.Each(v.Name(), durable.Problems(v.Name(), v.View(), migrate.Title))...)
			list = append(list, j.Migrations.problems(v)...)
		}
	}
	list = append(list, j.cfg.deletionProblems()...)
	return append(list, j.cfg.Runner.Problems()...)
}

// List returns the jobs for which this node is responsible.
func (j *Jobs) List() []runner.Status { return j.cfg.Runner.List() }
