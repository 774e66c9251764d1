package api

import (
	"context"
	"net/http"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/spread"
)

// Spreading is the part of a Backend that distributes the floating addresses evenly.
type Spreading interface {
	SpreadAddresses(ctx context.Context, req SpreadRequest) (Spread, error)
}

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

func spreadRoutes(mux *http.ServeMux, b Spreading) {
	mux.HandleFunc("POST /v1/addresses/rebalance", result(b.SpreadAddresses))
}

// SpreadAddresses returns when every moved address is served by its new node.
func (c *Client) SpreadAddresses(ctx context.Context, req SpreadRequest) (s Spread, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/addresses/rebalance", req, &s)
	return s, err
}
