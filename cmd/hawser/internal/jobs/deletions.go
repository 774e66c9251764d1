package jobs

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/problem"
)

// safetyNet returns the net through which the jobs of a volume delete.
func (cfg *Config) safetyNet(v *member.Volume) safety.Net {
	return safety.Net{Volume: v, ClusterPaused: cfg.deletionsPaused, Level: cfg.Member.Level}
}

// deletionsPaused implements safety.Net.ClusterPaused.
func (cfg *Config) deletionsPaused(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, dirtyTimeout)
	defer cancel()
	r, err := cfg.Member.RegistryAt(ctx)
	return err == nil && r.DeletionsPaused(), err
}

// deletionProblems describes the pause of the cluster's deletions, and the jobs that are paused or held.
func (cfg *Config) deletionProblems() (list problem.List) {
	if r, err := cfg.Member.Registry(); err == nil && r.DeletionsPaused() {
		list.Add(problem.DeletionsPaused, "", "the automatic deletions of the cluster are paused")
	}
	for _, v := range cfg.Member.Volumes() {
		if v.Record().State != registry.VolumeLive {
			continue
		}
		for _, s := range safety.Stops(v.View()) {
			name := "/" + v.Name() + s.Title
			if s.Paused {
				list.Add(problem.DeletionsPaused, v.Name(), "the deletions of %s job %q are paused", s.Type, name)
			}
			if s.IsHeld() {
				list.Add(problem.DeletionsBraked, v.Name(), "%s job %q waits for confirmation to delete %d of %d entries",
					s.Type, name, s.Held.Doomed, s.Held.Total)
			}
		}
	}
	return list
}
