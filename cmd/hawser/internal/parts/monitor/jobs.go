package monitor

import (
	"cmp"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/runner"
)

// Jobs lists the background jobs of all nodes.
type Jobs struct {
	Jobs    []Job     `json:"jobs"`
	Missing []Missing `json:"missing"`
}

// A Job is a background job on the node that is responsible for it.
type Job struct {
	Node cluster.NodeID `json:"node"`
	runner.Status
}

var jobsMethod = newMethod("jobs", func(m *Monitor, _ struct{}) ([]runner.Status, error) { return m.cfg.Jobs(), nil })

// Jobs returns the cluster's jobs, sorted by subject, name and node.
func (m *Monitor) Jobs(ctx context.Context) Jobs {
	return mergeJobs(jobsMethod.gather(ctx, m, m.nodes(), struct{}{}))
}

// A warmUpSelection has the arguments of Config.CancelWarmUps.
type warmUpSelection struct {
	Path []byte  `json:"path_base64"`
	UID  *uint32 `json:"uid"`
}

var cancelWarmMethod = newMethod("cancel-warm", func(m *Monitor, q warmUpSelection) ([]runner.Status, error) {
	return m.cfg.CancelWarmUps(string(q.Path), q.UID), nil
})

// CancelWarmUps calls Config.CancelWarmUps on all nodes.
func (m *Monitor) CancelWarmUps(ctx context.Context, path string, uid *uint32) Jobs {
	return mergeJobs(cancelWarmMethod.gather(ctx, m, m.nodes(), warmUpSelection{Path: []byte(path), UID: uid}))
}

func mergeJobs(answers []answer[[]runner.Status], missing []Missing) Jobs {
	list := []Job{}
	for _, a := range answers {
		for _, s := range a.reply {
			list = append(list, Job{a.node.ID, s})
		}
	}
	slices.SortStableFunc(list, func(a, b Job) int { return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Name, b.Name)) })
	return Jobs{list, missing}
}
