package backend

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
)

// repairService reports repairs and controls rebalancing.
type repairService struct {
	member  *member.Node
	routed  *api.Endpoints
	repairs *jobs.Repairs
}

// RepairStatus asks each volume's leader for the state of its repairs.
func (svc *repairService) RepairStatus(ctx context.Context) ([]api.VolumeRepair, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	list, problems := []api.VolumeRepair{}, append(svc.member.Status().Details, svc.repairs.Problems()...)
	for _, v := range svc.member.Volumes() {
		x := api.VolumeRepair{Volume: v.Name()}
		x.Leader, _ = v.Group.Leader()
		for _, p := range problems {
			if p.Subject == x.Volume && slices.Contains([]problem.Kind{problem.DataUnavailable, problem.DataDegraded, problem.UnderReplicated, problem.DependsOnNode}, p.Kind) {
				x.Lacking = append(x.Lacking, p.Text)
			}
		}
		a, err := svc.repairs.Ask(ctx, v, jobs.QueryStatus)
		if err != nil {
			x.Error = err.Error()
		}
		x.Status = a.Status
		list = append(list, x)
	}
	return list, nil
}

// Rebalance starts, stops or previews the rebalancing of the stores, and returns the planned
// moves.
func (svc *repairService) Rebalance(ctx context.Context, req api.RebalanceRequest) ([]api.VolumeMoves, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	if req.Stop {
		return []api.VolumeMoves{}, svc.member.Rebalance(ctx, 0)
	}
	list, err := svc.routed.PreviewRebalance(ctx)
	if err != nil || req.DryRun {
		return list, err
	}
	return list, svc.member.Rebalance(ctx, rebalanceFor)
}

// PreviewRebalance asks each volume's leader for the moves that a rebalance would make.
func (svc *repairService) PreviewRebalance(ctx context.Context) ([]api.VolumeMoves, error) {
	list := []api.VolumeMoves{}
	for _, v := range svc.member.Volumes() {
		a, err := svc.repairs.Ask(ctx, v, jobs.QueryPreview)
		if err != nil {
			return nil, err
		}
		list = append(list, api.VolumeMoves{Volume: v.Name(), Moves: a.Preview})
	}
	return list, nil
}

const (
	// rebalanceFor is how long a rebalance lasts unless its watcher extends or ends it.
	rebalanceFor = 7 * 24 * time.Hour
	// A rebalance is done after idleChecks checks in a row without work. A single check could fall
	// into the time in which moved copies still take their space.
	idleChecks, rebalanceCheckEvery = 6, 10 * time.Second
)

// RebalanceJob returns the job that keeps a rebalance going until it is done, and then ends it.
func (b *Backend) RebalanceJob(leads func() bool) runner.Job {
	m := b.repairs.member
	w := &rebalanceWatcher{
		now: m.Now, runFor: m.Rebalance, status: b.repairs.routed.RepairStatus, stores: b.repairs.repairs.Stores,
		until: func() cluster.Time {
			r, err := m.Registry()
			if err != nil {
				return 0
			}
			return r.RebalanceUntil()
		},
	}
	return runner.Job{Name: "rebalance", Every: rebalanceCheckEvery, Quiet: true, Leads: leads, Step: w.step}
}

// A rebalanceWatcher follows a rebalance on the leader of group 0.
type rebalanceWatcher struct {
	now, until func() cluster.Time
	runFor     func(context.Context, time.Duration) error
	status     func(context.Context) ([]api.VolumeRepair, error)
	stores     func() ([]repair.Store, bool)

	watched cluster.Time // the end of the rebalance that idle belongs to
	idle    int          // checks in a row without work
}

func (w *rebalanceWatcher) step(ctx context.Context) error {
	until := w.until()
	if until <= w.now() {
		return nil
	}
	w.idle++
	if w.mayHaveWork(ctx) || until != w.watched {
		w.watched, w.idle = until, 0
	}
	ctx, cancel := context.WithTimeout(ctx, rebalanceCheckEvery)
	defer cancel()
	switch {
	case w.until() != until: // an administrator has cancelled or restarted it meanwhile
	case w.idle >= idleChecks:
		return w.runFor(ctx, 0)
	case time.Duration(until-w.now()) < rebalanceFor/2:
		return w.runFor(ctx, rebalanceFor)
	}
	return nil
}

// mayHaveWork reports whether sets are being moved, or whether a disk or a volume's leader is away.
func (w *rebalanceWatcher) mayHaveWork(ctx context.Context) bool {
	stores, known := w.stores()
	if !known || slices.ContainsFunc(stores, func(s repair.Store) bool { return !s.Up && !s.Lost }) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	volumes, err := w.status(ctx)
	willMove := func(x repair.WaitStatus) bool { return x.Why == "" || x.Reason == repair.Balance.String() }
	return err != nil || slices.ContainsFunc(volumes, func(v api.VolumeRepair) bool {
		return v.Error != "" || len(v.Status.Moves) > 0 || v.Status.MoreQueued > 0 || slices.ContainsFunc(v.Status.Waits, willMove)
	})
}
