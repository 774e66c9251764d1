package backend

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/spread"
	"github.com/hawserfs/hawser/internal/wait"
)

// moveTimeout limits a handoff, and the wait for addresses to be served.
const moveTimeout = 30 * time.Second

// SpreadAddresses distributes the floating addresses evenly over the healthy front-ends of their
// pools. It moves one address at a time, and stops at the first failure.
func (svc *addressService) SpreadAddresses(ctx context.Context, req api.SpreadRequest) (api.Spread, error) {
	out := api.Spread{SpreadRequest: req}
	addresses, err := svc.servedAddresses(ctx)
	if err != nil {
		return out, err
	}
	nodes := map[string][]cluster.NodeID{} // by pool
	all := svc.member.Status().Nodes
	for _, n := range all {
		switch {
		case n.State == "removed" || !slices.Contains(strings.Split(n.Roles, ","), "nfs"):
		case api.TakesAddresses(n, all):
			nodes[n.Pool] = append(nodes[n.Pool], n.ID)
		default:
			out.Skipped = append(out.Skipped, n.ID)
		}
	}
	if len(nodes) == 0 && len(addresses) > 0 {
		return out, cluster.EAGAIN.Errorf("no node can take an address: see `hawser status`")
	}
	out.Moves = []spread.Move{}
	for _, pool := range slices.Sorted(maps.Keys(nodes)) {
		own := slices.DeleteFunc(slices.Clone(addresses), func(a member.IdentityStatus) bool { return a.Pool != pool })
		out.Moves = append(out.Moves, spread.Plan(own, nodes[pool])...)
	}
	if req.DryRun {
		return out, nil
	}
	for i, m := range out.Moves {
		if err := svc.moveAndWait(ctx, m); err != nil {
			return out, fmt.Errorf("failed to move %s to node %s, after %d of %d moves: %w", m.Address, m.To, i, len(out.Moves), err)
		}
	}
	return out, nil
}

func (svc *addressService) moveAndWait(ctx context.Context, m spread.Move) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if err := svc.member.MoveAddress(ctx, m.Address, m.To); err != nil {
		return err
	}
	addresses, err := svc.servedAddresses(ctx)
	for _, a := range addresses {
		if a.Address == m.Address && a.Node != m.To {
			return fmt.Errorf("node %s has it instead: see the log of node %s", a.Node, m.To)
		}
	}
	return err
}

// servedAddresses waits until every floating address is served, and returns them. It fails
// if a takeover hook does, because each further move could cut off more clients.
func (svc *addressService) servedAddresses(ctx context.Context) ([]member.IdentityStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return nil, fmt.Errorf("failed to read the addresses from a quorum: %w", err)
	}
	for {
		list, err := svc.Addresses(ctx)
		list = slices.DeleteFunc(list, func(a member.IdentityStatus) bool { return a.State == "removing" })
		for _, a := range list {
			if a.Hook != "" {
				return nil, cluster.EAGAIN.Errorf("the takeover hook for %s is failing on node %s: fix it before moving addresses", a.Address, a.Node)
			}
		}
		i := slices.IndexFunc(list, func(a member.IdentityStatus) bool { return a.State != "serving" })
		if i < 0 {
			return list, err
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return nil, cluster.EAGAIN.Errorf("address %s is not served: see `hawser status`", list[i].Address)
		}
	}
}
