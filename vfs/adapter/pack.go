package adapter

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/datastore/placement"
)

// Location returns where a blob is stored, or ENOBLOB.
func Location(view volume.View, id cluster.BlobID) (placement.Coded, error) {
	b, ok := view.Blob(id)
	if !ok {
		return placement.Coded{}, cluster.ENOBLOB
	}
	set, ok := view.ReplicaSet(b.Set)
	if !ok {
		return placement.Coded{}, cluster.ENOBLOB
	}
	return placement.Coded{Blob: b.Stored, Len: b.Len, Code: set.Code, Members: view.BlobMembers(&b, &set)}, nil
}

// Stripe implements recode.Config.Stripe with a packer.
func Stripe(p *pack.Packer) func(context.Context, cluster.Ino, func() error) (blobs, bytes, kept uint64, err error) {
	return func(ctx context.Context, ino cluster.Ino, proceed func() error) (blobs, bytes, kept uint64, err error) {
		r, err := p.Stripe(ctx, ino, proceed)
		return r.Blobs, r.Bytes, r.Kept, err
	}
}
