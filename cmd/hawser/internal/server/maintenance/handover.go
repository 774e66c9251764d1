package maintenance

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/problem"
)

// handOverLeaderships transfers this node's leaderships while it is in maintenance. It keeps one that
// no other voter can take.
func (p *Process) handOverLeaderships(ctx context.Context) (failures error) {
	m := p.cfg.Member
	r, err := m.Registry()
	if err != nil {
		return nil // this node is not a member yet
	}
	if _, ok := r.Maintenances().Of(m.Self()); !ok {
		return nil
	}
	status := m.Status()
	if status.Details.Has(problem.LinkBroken) || status.Details.Has(problem.LinkNarrow) {
		return nil // the leaderships follow the best links, and could return at once
	}
	for _, g := range status.Groups {
		successors := successorsIn(g, status.Nodes)
		if g.Leader != m.Self() || len(successors) == 0 {
			continue
		}
		to := successors[int(g.ID)%len(successors)]
		if err := p.transfer(ctx, g.ID, to); err != nil {
			failures = errors.Join(failures, fmt.Errorf("transferring the leadership of group %d to node %s: %w", g.ID, to, err))
		}
	}
	return failures
}

// successorsIn returns the voters of a group that work, and are neither slow nor in maintenance.
func successorsIn(g member.GroupStatus, nodes []member.NodeStatus) (successors []cluster.NodeID) {
	for _, m := range g.Members {
		works := func(n member.NodeStatus) bool {
			return n.ID == m.Node && n.State == "up" && n.Sick == "" && !n.Slow && !n.InMaintenance()
		}
		if m.Voter && m.CatchingUp == "" && slices.ContainsFunc(nodes, works) {
			successors = append(successors, m.Node)
		}
	}
	return successors
}

func (p *Process) transfer(ctx context.Context, id cluster.GroupID, to cluster.NodeID) error {
	replica, err := p.cfg.Member.Replica(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return replica.Group.TransferLeadershipTo(ctx, to)
}
