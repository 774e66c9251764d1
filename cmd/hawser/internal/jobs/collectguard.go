package jobs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// After a recovery, a blob that one replica of a volume calls unused can belong to a file in another.
// Every deletion of a blob or an object therefore needs member.Volume.MayCollect.

// guardCollection keeps a job from running while its volume must not be collected.
func guardCollection(v *member.Volume, job runner.Job) runner.Job {
	leads, step := job.Leads, job.Step
	job.Leads = func() bool { return leads() && !v.Held() }
	job.Step = func(ctx context.Context) error {
		if err := awaitCollectable(ctx, v); err != nil {
			return err
		}
		return step(ctx)
	}
	return job
}

// collectableWait outlasts an election in group 0, during which no node has its serving lease.
const collectableWait = 5 * time.Second

func awaitCollectable(ctx context.Context, v *member.Volume) error {
	for deadline := time.Now().Add(collectableWait); !v.MayCollect(); {
		if v.Held() || time.Now().After(deadline) || !wait.Sleep(ctx, 50*time.Millisecond) {
			return runner.Expected(cluster.EAGAIN.Errorf("nothing is deleted while a recovery is unconfirmed, or this node has no contact with group 0"))
		}
	}
	return nil
}

// guardedStores checks again before each deletion, because a step can take long.
type guardedStores struct {
	collect.Stores
	volume *member.Volume
}

// Delete implements collect.Stores.
func (s guardedStores) Delete(ctx context.Context, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error {
	if err := awaitCollectable(ctx, s.volume); err != nil {
		return err
	}
	return s.Stores.Delete(ctx, id, g, keys)
}

// DeleteMoved implements collect.Stores.
func (s guardedStores) DeleteMoved(ctx context.Context, id cluster.StoreID, g cluster.GroupID, copies []collect.Copy) error {
	if err := awaitCollectable(ctx, s.volume); err != nil {
		return err
	}
	return s.Stores.DeleteMoved(ctx, id, g, copies)
}

// guardedObjects does the same for a tier.Collector, which calls Sync before each batch of deletions.
type guardedObjects struct{ *member.Volume }

// Sync implements tier.Volume.
func (v guardedObjects) Sync(ctx context.Context) error {
	if err := v.Volume.Sync(ctx); err != nil {
		return err
	}
	return awaitCollectable(ctx, v.Volume)
}
