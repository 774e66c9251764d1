package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// ImportObjects commits c, which needs cluster.Level5, and returns its outcomes.
func (v *Volume) ImportObjects(ctx context.Context, c volume.ImportObjects) ([]byte, error) {
	return propose(ctx, v.Group, c)
}
