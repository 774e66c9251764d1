package backend

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
)

// dueFilesPerEvent bounds the size of an event, whose paths can be long.
const dueFilesPerEvent = 256

// DueFiles lists what a purge rule deletes now or soon, without storing the rule.
func (svc *lifecycleService) DueFiles(ctx context.Context, req api.DueRequest, report func(api.DueEvent)) (summary api.DueSummary, _ error) {
	spec, err := svc.resolveRule(ctx, req.LifecycleRule)
	if err != nil {
		return summary, err
	}
	if !spec.Purges() || req.Within < 0 {
		return summary, cluster.EINVAL.Errorf("only a rule with purge_after has files that are due, now or within a positive time: see `hawser lifecycle show`")
	}
	v, err := svc.ruleVolume(ctx, req.Path, &spec)
	if err != nil {
		return summary, err
	}
	ctx, end := v.While(ctx)
	defer end()
	summary.Users, err = svc.due(ctx, v, spec, lifecycle.DueQuery{Within: req.Within, UID: req.UID, Total: &summary.Total, Report: func(files []lifecycle.IdleFile) {
		if !req.List {
			return
		}
		for part := range slices.Chunk(files, dueFilesPerEvent) {
			var e api.DueEvent
			for _, f := range part {
				e.Files = append(e.Files, api.DueFile{FilePath: api.NewFilePath("/" + v.Name() + f.Path), UID: f.UID, Bytes: f.Bytes, Due: f.Due})
			}
			report(e)
		}
	}})
	return summary, err
}
