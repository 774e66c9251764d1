package jobs

import (
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/review"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/internal/runner"
)

// reviewing is the job that keeps blobs at the classes of the files that share them.
func (x *recoder) reviewing(blobs *recode.Recoder) runner.Job {
	// The first audit also switches on the bounds of the volume's commands, so a new volume's
	// leader begins it at once, even if it has no front-end to move data with.
	leads := func() bool { return x.leads() || x.v.Group.IsLeader() && !x.Audited() }
	r := &review.Reviewer{Volume: x.v, Conform: blobs.Conform, Now: x.v.Group.Now, Proceed: leads, Level: x.cfg.Member.Level}
	return runner.Job{
		Name: "class review", Leads: leads, LeaderChanged: x.v.Group.Watch, Every: x.cfg.Recode.Every, Immediate: true,
		Step: r.Pass,
		Pause: func() time.Duration {
			if !x.Audited() { // the volume is not formatted yet
				return 100 * time.Millisecond
			}
			return x.cfg.Recode.Every
		},
		Progress: func() string { return fmt.Sprintf("%d blobs rewritten", blobs.Counters().Blobs) },
	}
}
