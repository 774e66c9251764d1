package api

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/spread"
)

// A SpreadRequest rebalances the floating addresses.
type SpreadRequest struct {
	DryRun bool `json:"dry_run"`
}

// A Spread is the result of a SpreadRequest.
type Spread struct {
	SpreadRequest
	Moves []spread.Move `json:"moves"`
	// Skipped nodes have the nfs role, but are drained, sick or not serving.
	Skipped []cluster.NodeID `json:"skipped,omitempty"`
}
