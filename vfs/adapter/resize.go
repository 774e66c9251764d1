package adapter

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/repair"
)

// Resizer implements repair.Resizer.
type Resizer struct {
	View func() volume.View
	// Propose commits a command, and returns its result once View shows its effect.
	Propose func(context.Context, fsm.Body) ([]byte, error)
}

// Size implements repair.Resizer.
func (r Resizer) Size(set cluster.ReplicaSetID) (blobs, bytes uint64, counted bool) {
	size := r.View().SetSize(set)
	return size.Blobs, size.Bytes, size.Counted()
}

// Count implements repair.Resizer.
func (r Resizer) Count(ctx context.Context, sets []cluster.ReplicaSetID) error {
	_, err := r.Propose(ctx, volume.CountSets{Sets: sets})
	return err
}

// CanTransfer implements repair.Resizer.
func (r Resizer) CanTransfer(set cluster.ReplicaSetID, after cluster.BlobID) bool {
	return r.View().CanTransfer(set, after)
}

// Transfer implements repair.Resizer.
func (r Resizer) Transfer(ctx context.Context, t *repair.Transfer) (full bool, err error) {
	body, err := r.Propose(ctx, volume.TransferBlobs(*t))
	if err != nil {
		return false, err
	}
	result, err := volume.DecodeTransferResult(body)
	t.To, t.After = result.To, result.After
	return result.Full, err
}

// Drop implements repair.Resizer. It proposes nothing while the sets still have garbage.
func (r Resizer) Drop(ctx context.Context, sets []cluster.ReplicaSetID) error {
	if !slices.ContainsFunc(sets, r.View().CanDrop) {
		return nil
	}
	_, err := r.Propose(ctx, volume.DropSets{Sets: sets})
	return err
}
