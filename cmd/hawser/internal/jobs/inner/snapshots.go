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

// omitsKey names a record that never runs. Unless snapshotsKey exists too, it says that a user has declined the
// default. It is a second record because release 0.7 takes any snapshotsKey for consent.
var omitsKey = volume.JobKey{Type: JobType, Name: "declined for snapshots"}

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

// OmittedFromSnapshots reports whether a user has chosen that a volume's snapshot schedule omits its junctions.
func OmittedFromSnapshots(v volume.View) bool {
	_, declined := v.Job(omitsKey)
	return declined && !InSnapshots(v)
}

// DefaultInSnapshots makes a volume's snapshot schedule, if it has one, include its junctions, unless that is decided.
func DefaultInSnapshots(ctx context.Context, v Outer) error {
	if view := v.View(); view.SnapshotSchedule() == (volume.SnapshotSchedule{}) || InSnapshots(view) || OmittedFromSnapshots(view) {
		return nil
	}
	return SetInSnapshots(ctx, v, true)
}

// SetInSnapshots says whether a volume's snapshot schedule includes its junctions.
func SetInSnapshots(ctx context.Context, v Outer, include bool) error {
	if include {
		_, err := durable.Update(ctx, v, snapshotsKey, makeDue)
		return err
	}
	_, err := durable.Update(ctx, v, omitsKey, func(j *volume.Job) error {
		j.State = volume.JobDone
		return nil
	})
	j, ok := v.View().Job(snapshotsKey)
	if err != nil || !ok {
		return err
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
