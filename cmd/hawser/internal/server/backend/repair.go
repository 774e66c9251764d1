package backend

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/internal/problem"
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
		x := api.VolumeRepair{Volume: v.Name(), BalancingPaused: svc.repairs.BalancingPaused()}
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

// Rebalance resumes, pauses or previews the balancing of the stores, and returns the planned
// moves.
func (svc *repairService) Rebalance(ctx context.Context, req api.RebalanceRequest) ([]api.VolumeMoves, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	if req.Stop {
		return []api.VolumeMoves{}, svc.member.PauseBalancing(ctx, true)
	}
	list, err := svc.routed.PreviewRebalance(ctx)
	if err != nil || req.DryRun {
		return list, err
	}
	return list, svc.member.PauseBalancing(ctx, false)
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
