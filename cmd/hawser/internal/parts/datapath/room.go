package datapath

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
)

// MetadataFull implements vfs.Space.
func (p *Path) MetadataFull(id cluster.VolumeID) bool { return p.member.MetadataFull(id) }

// Capacity implements vfs.Space.
func (p *Path) Capacity(id cluster.VolumeID, class cluster.Class) (total, free, avail uint64) {
	return p.Space.Fit(id, class)
}

// SpaceReturns implements vfs.Space.
func (p *Path) SpaceReturns(ctx context.Context, id cluster.VolumeID, file cluster.Attr, need uint64) bool {
	return p.Returning.ShouldWait(ctx, id, file, need)
}
