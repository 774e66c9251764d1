package backend

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
)

// retrySwap repeats a read-modify-write while its compare-and-swap loses to another one.
func retrySwap[Req, Result any](ctx context.Context, req Req, try func(context.Context, Req) (Result, error)) (Result, error) {
	for {
		if result, err := try(ctx, req); !errors.Is(err, cluster.ECONFLICT) || ctx.Err() != nil {
			return result, err
		}
	}
}
