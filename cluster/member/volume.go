package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// Record returns the volume's record from the local replica of group 0.
func (v *Volume) Record() registry.Volume {
	if r, ok := v.cluster.Volume(v.Info.ID); ok {
		return r
	}
	return v.Info // the node is stopping
}

// Name returns the volume's current name, in the form of registry.Volume.Title.
func (v *Volume) Name() string {
	if title, ok := v.cluster.VolumeTitle(v.Info.ID); ok {
		return title
	}
	return v.Info.Title() // the node is stopping
}

// While returns a context for background work on the volume. It ends with ctx, or when the
// volume is purged or this node drops its replica.
func (v *Volume) While(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(v.open, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// View returns the local, possibly stale, view of the volume's state.
func (v *Volume) View() volume.View { return volume.View{Reader: v.Machine.Reader()} }

// Class returns the current class of the volume's root directory.
func (v *Volume) Class() cluster.Class {
	if a, ok := v.View().Inode(cluster.RootIno); ok {
		return a.Class
	}
	return v.Info.Class // not formatted yet
}

// PutSet creates or changes a replica set, and returns the result once it is applied locally. It
// returns ECONFLICT if the set is no longer at the given epoch.
func (v *Volume) PutSet(ctx context.Context, s volume.ReplicaSet) (volume.ReplicaSet, error) {
	body, err := propose(ctx, v.Group, &volume.PutReplicaSet{Set: s, Counted: true})
	if err != nil {
		return s, err
	}
	r, err := volume.DecodePutReplicaSetResult(body)
	return r.Set, err
}

// PutSets is PutSet for up to volume.MaxSetBatch sets, in one command.
func (v *Volume) PutSets(ctx context.Context, sets []volume.ReplicaSet) error {
	_, err := propose(ctx, v.Group, &volume.PutReplicaSets{Sets: sets, Counted: true})
	return err
}

// CommitAsLeader commits a command unless this node has lost the lead, and returns its result once
// it is applied locally.
func (v *Volume) CommitAsLeader(ctx context.Context, c fsm.Body) ([]byte, error) {
	return proposeAsLeader(ctx, v.Group, c)
}

// Collected removes blobs from a replica set's delete queue, after its members have deleted
// them.
func (v *Volume) Collected(ctx context.Context, set cluster.ReplicaSetID, blobs []cluster.BlobID) error {
	_, err := propose(ctx, v.Group, &volume.Collected{Set: set, Blobs: blobs})
	return err
}

// SetClass changes a directory's class, as the administrator.
func (v *Volume) SetClass(ctx context.Context, ino cluster.Ino, class cluster.Class) error {
	_, err := propose(ctx, v.Group, &volume.SetClass{Ino: ino, Class: class})
	return err
}

// PutConversion starts a conversion or records its progress, and returns the stored record.
func (v *Volume) PutConversion(ctx context.Context, c volume.Conversion) (volume.Conversion, error) {
	if c.ID == 0 {
		c.KeepsRivals = true
	}
	body, err := propose(ctx, v.Group, &volume.PutConversion{Conversion: c})
	if err != nil {
		return c, err
	}
	r, err := volume.DecodePutConversionResult(body)
	return r.Conversion, err
}

// Sync waits until this node has applied everything that was committed before the call. It also
// succeeds if the volume is purged meanwhile, in which case the volume appears empty.
func (v *Volume) Sync(ctx context.Context) error {
	index, err := v.Group.ReadIndex(ctx)
	if err == nil {
		err = v.Group.WaitApplied(ctx, index)
	}
	if err != nil && ctx.Err() == nil && v.Record().State == registry.VolumePurged {
		return nil
	}
	return err
}

// releaseClients drops the locks and opens of clients, in steps.
func (v *Volume) releaseClients(ctx context.Context, ids []uint64) error {
	for _, id := range ids {
		v.releasing(v.cluster, v, id)
		for more := true; more; {
			body, err := propose(ctx, v.Group, &volume.ReleaseClient{Client: id})
			if err != nil {
				return err
			}
			result, err := volume.DecodeReleaseClientResult(body)
			if err != nil {
				return err
			}
			more = result.More
		}
	}
	return nil
}
