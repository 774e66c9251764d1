package inner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// JobType is the type of the job record that passes a volume's snapshot schedule on.
const JobType = "junctions"

// snapshotsKey names that record. It has neither a spec nor a cursor: its existence is the setting.
var snapshotsKey = volume.JobKey{Type: JobType, Name: "snapshot schedule"}

var errNotIncluded = errors.New("the snapshot schedule does not include junctions")

// An Outer is a volume with a snapshot schedule. Commit returns after View shows the effect.
type Outer interface {
	durable.Records
	Commit(context.Context, fsm.Body) error
}

// InSnapshots reports whether a volume's snapshot schedule includes its junctions.
func InSnapshots(v volume.View) bool {
	_, ok := v.Job(snapshotsKey)
	return ok
}

// SetInSnapshots says whether a volume's snapshot schedule includes its junctions.
func SetInSnapshots(ctx context.Context, v Outer, include bool) error {
	if include {
		_, err := durable.Update(ctx, v, snapshotsKey, makeDue)
		return err
	}
	j, ok := v.View().Job(snapshotsKey)
	if !ok {
		return nil
	}
	return v.Commit(ctx, volume.DeleteJob{JobKey: snapshotsKey, ID: j.ID})
}

// WakeSnapshots passes the snapshot schedule on now, if it includes junctions. Otherwise a
// change of the schedule or of the junctions takes effect at the next full hour.
func WakeSnapshots(ctx context.Context, v Outer) error {
	_, err := durable.Update(ctx, v, snapshotsKey, func(j *volume.Job) error {
		if j.Version == 0 {
			return errNotIncluded
		}
		return makeDue(j)
	})
	if errors.Is(err, errNotIncluded) {
		return nil
	}
	return err
}

func makeDue(j *volume.Job) error {
	j.State, j.Due, j.Error, j.Failures = volume.JobActive, 0, "", 0
	return nil
}

// A RaiseFunc makes a volume keep at least the snapshots of a schedule, and include its own junctions.
type RaiseFunc func(ctx context.Context, name string, atLeast volume.SnapshotSchedule) error

// PassOnSnapshots is the handler of JobType. It runs whenever a scheduled snapshot can be due.
func PassOnSnapshots(ctx context.Context, run *durable.Run, v Outer, list Lister, raise RaiseFunc) error {
	schedule := v.View().SnapshotSchedule()
	run.RepeatAt(time.Unix(0, int64(v.Now())).Truncate(time.Hour).Add(time.Hour))
	if schedule == (volume.SnapshotSchedule{}) {
		return nil
	}
	err := list.Each(ctx, func(ctx context.Context, in Volume) error { return raise(ctx, in.Name, schedule) })
	if err != nil {
		return fmt.Errorf("the scheduled snapshots miss %w", err)
	}
	return nil
}
