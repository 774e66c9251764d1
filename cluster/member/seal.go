package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// BeginSeal commits volume.BeginSeal. The front-ends do the rest.
func (v *Volume) BeginSeal(ctx context.Context, dir cluster.Ino, path string) error {
	_, err := propose(ctx, v.Group, volume.BeginSeal{Dir: dir, Path: path})
	return err
}

// BeginUnseal commits volume.BeginUnseal. The front-ends do the rest.
func (v *Volume) BeginUnseal(ctx context.Context, id uint64) error {
	_, err := propose(ctx, v.Group, volume.BeginUnseal{ID: id})
	return err
}
