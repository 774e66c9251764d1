package backend

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/bytename"
)

// exposureTimeout bounds the scans for exposed entries. A rule that is not scanned in time
// counts as exposing all of its entries.
const exposureTimeout = 10 * time.Second

// liftWithGrace runs a change that ends a protection from lifecycle rules. The deletions that
// it causes wait for a grace period, unless it is confirmed. A confirmed change also ends the
// grace period of an earlier one, but only if it succeeds.
func liftWithGrace(ctx context.Context, v *member.Volume, l lifecycle.Lift, confirmed bool, change func() error) error {
	if !confirmed {
		if err := l.Postpone(ctx, v, exposures(ctx, v, l), timeOf(v.Now())); err != nil {
			return err
		}
	}
	if err := change(); err != nil || !confirmed {
		return err
	}
	return l.Confirm(ctx, v)
}

// previewLift lists what lifecycle rules could delete without a protection.
func previewLift(ctx context.Context, v *member.Volume, l lifecycle.Lift) []api.Exposure {
	list := []api.Exposure{}
	for _, x := range exposures(ctx, v, l) {
		out := api.Exposure{Rule: describeRule(v, x.Spec), Deleted: escapeAll(x.Deleted), Unprotected: escapeAll(x.Unprotected)}
		if x.Err != nil {
			out.Error = x.Err.Error()
		}
		list = append(list, out)
	}
	return list
}

func exposures(ctx context.Context, v *member.Volume, l lifecycle.Lift) []lifecycle.Exposure {
	ctx, cancel := context.WithTimeout(ctx, exposureTimeout)
	defer cancel()
	return l.Exposures(ctx, v, timeOf(v.Now()))
}

func escapeAll(names []string) []string {
	escaped := make([]string, len(names))
	for i, name := range names {
		escaped[i] = bytename.Escape(name)
	}
	return escaped
}
