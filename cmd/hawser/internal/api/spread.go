package api

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/spread"
)

// A SpreadRequest rebalances the floating addresses.
type SpreadRequest struct {
	DryRun bool `json:"dry_run"`
}

// A Spread is the result of a SpreadRequest.
type Spread struct {
	SpreadRequest
	Moves []spread.Move `json:"moves"`
	// Skipped nodes have the nfs role, but are drained, in maintenance, sick or not serving, or lack the RDMA of their pool.
	Skipped []cluster.NodeID `json:"skipped,omitempty"`
}

// TakesAddresses reports whether a rebalance gives addresses to n, which is one of all.
func TakesAddresses(n member.NodeStatus, all []member.NodeStatus) bool {
	ready := func(x member.NodeStatus) bool { return x.FrontEnd && x.Sick == "" && !x.Draining && !x.InMaintenance() }
	withRDMA := func(x member.NodeStatus) bool { return ready(x) && x.Pool == n.Pool && x.RDMA == member.RDMAServing }
	return withRDMA(n) || ready(n) && !slices.ContainsFunc(all, withRDMA)
}
