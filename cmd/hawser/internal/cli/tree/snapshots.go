package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
)

// A SnapshotChange is the creation or the deletion of one volume's snapshot.
type SnapshotChange struct {
	api.Snapshot
	// Unchanged means that the snapshot to create existed, or that the one to delete did not.
	Unchanged bool `json:"unchanged,omitempty"`
}

func changesNothing(results []Result[SnapshotChange]) bool {
	return !slices.ContainsFunc(results, func(r Result[SnapshotChange]) bool { return r.Result == nil || !r.Result.Unchanged })
}

// CheckNameIsFree fails with EEXIST if a volume has a snapshot of a name, which CreateSnapshot would keep with its older state.
func (t *Tree) CheckNameIsFree(ctx context.Context, name string) error {
	results, _ := t.Snapshots(ctx) // CreateSnapshot reports a volume that does not answer
	for _, r := range results {
		if r.Result != nil && slices.ContainsFunc(r.Result.Snapshots, func(s api.Snapshot) bool { return s.Name == name && !s.Deleting }) {
			return cluster.EEXIST.Errorf("snapshot %q already exists in volume %s: choose another name, or keep it and take only the missing ones with --junctions", name, r.Volume)
		}
	}
	return nil
}

// CreateSnapshot takes a snapshot of each volume that has none of that name. It fails with EEXIST if all have one.
func (t *Tree) CreateSnapshot(ctx context.Context, name string) ([]Result[SnapshotChange], error) {
	if err := t.checkWhole(); err != nil {
		return nil, err
	}
	results, err := t.Each(ctx, func(ctx context.Context, v api.TreeVolume) (SnapshotChange, error) {
		created, err := t.client.CreateSnapshot(ctx, api.SnapshotRequest{VolumePath: api.NewVolumePath(v.Volume), Name: name})
		if !errors.Is(err, cluster.EEXIST) {
			return SnapshotChange{Snapshot: created}, err
		}
		existing, listErr := t.snapshotsOf(ctx, v)
		if i := slices.IndexFunc(existing.Snapshots, func(s api.Snapshot) bool { return s.Name == name && !s.Deleting }); i >= 0 {
			return SnapshotChange{Snapshot: existing.Snapshots[i], Unchanged: true}, nil
		}
		return SnapshotChange{}, errors.Join(err, listErr)
	})
	if changesNothing(results) {
		return nil, cluster.EEXIST.Errorf("snapshot %q already exists in every volume of the tree: choose another name", name)
	}
	return results, err
}

// CheckNoInnerSnapshot fails if an inner volume has a snapshot of a name, or does not answer. Nothing records
// whether that snapshot was taken for the tree, so only the user can say whether a command may use it.
func (t *Tree) CheckNoInnerSnapshot(ctx context.Context, name string) error {
	results, _ := t.Snapshots(ctx)
	for _, r := range results[1:] {
		if r.Result == nil {
			return fmt.Errorf("nothing was changed, because the snapshots of volume %s are unknown: %s", r.Volume, r.Error)
		}
		if slices.ContainsFunc(r.Result.Snapshots, func(s api.Snapshot) bool { return s.Name == name && !s.Deleting }) {
			return cluster.EINVAL.Errorf("nothing was changed, because volume %s in a junction has a snapshot %q, which may be unrelated: "+
				"see `hawser snapshot list`, and add --junctions to include the inner volumes, or --junctions=false to leave them alone", r.Volume, name)
		}
	}
	return nil
}

// DeleteSnapshot deletes the snapshot of each volume that has it. It fails with ENOENT if none has.
func (t *Tree) DeleteSnapshot(ctx context.Context, name string) ([]Result[SnapshotChange], error) {
	if err := t.checkWhole(); err != nil {
		return nil, err
	}
	results, err := t.Each(ctx, func(ctx context.Context, v api.TreeVolume) (SnapshotChange, error) {
		deleted, err := t.client.DeleteSnapshot(ctx, api.SnapshotRequest{VolumePath: api.NewVolumePath(v.Volume), Name: name})
		if errors.Is(err, cluster.ENOENT) {
			return SnapshotChange{Name: name, Unchanged: true}, nil
		}
		return SnapshotChange{Snapshot: deleted}, err
	})
	if changesNothing(results) {
		return nil, cluster.ENOENT.Errorf("no volume of the tree has a snapshot %q: see `hawser snapshot list`", name)
	}
	return results, err
}

// Snapshots lists the snapshots of each volume.
func (t *Tree) Snapshots(ctx context.Context) ([]Result[api.VolumeSnapshots], error) {
	return t.Each(ctx, t.snapshotsOf)
}

func (t *Tree) snapshotsOf(ctx context.Context, v api.TreeVolume) (api.VolumeSnapshots, error) {
	list, err := t.client.Snapshots(ctx, v.Volume)
	if err != nil {
		return api.VolumeSnapshots{}, err
	}
	return list[0], nil
}

// ScheduleSnapshots changes the schedule of each volume, and makes it include the volume's
// junctions. A volume follows its outer one, whose old schedule would raise its counts again.
func (t *Tree) ScheduleSnapshots(ctx context.Context, req api.ScheduleRequest) ([]Result[api.SnapshotSchedule], error) {
	if err := t.checkWhole(); err != nil {
		return nil, err
	}
	schedules, outcomes := make([]api.SnapshotSchedule, len(t.Volumes)), make([]error, len(t.Volumes))
	for _, level := range t.levels() {
		errs := inner.InParallel(ctx, len(level), func(ctx context.Context, n int) (err error) {
			i, req := level[n], req
			req.VolumePath, req.Junctions = api.NewVolumePath(t.Volumes[i].Volume), new(true)
			schedules[i], err = t.client.ScheduleSnapshots(ctx, req)
			return err
		})
		for n, i := range level {
			outcomes[i] = errs[n]
		}
	}
	return t.collect(schedules, outcomes)
}

// levels returns the indexes of the volumes by the number of junctions above them.
func (t *Tree) levels() (levels [][]int) {
	depth := map[string]int{"": -1}
	for i, v := range t.Volumes {
		d := depth[v.Outer] + 1
		depth[v.Volume] = d
		if d == len(levels) {
			levels = append(levels, nil)
		}
		levels[d] = append(levels[d], i)
	}
	return levels
}
