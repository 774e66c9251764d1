package backend

import (
	"context"
	"errors"
	"strings"
	"unicode"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
)

// snapshotService takes, schedules, compares and restores snapshots.
type snapshotService struct {
	member *member.Node
}

// snapshotVolume returns a volume at a read index.
func (svc *snapshotService) snapshotVolume(ctx context.Context, name string) (*member.Volume, error) {
	vol, rest := splitVolume(name)
	v, _, err := Lookup(ctx, svc.member, "/"+vol)
	switch {
	case err != nil:
		return nil, err
	case rest != "":
		return nil, cluster.EINVAL.Errorf("a snapshot covers a whole volume: use the path /%s", vol)
	}
	return v, nil
}

func findSnapshot(v volume.View, name string) (volume.Snapshot, error) {
	s, ok := v.SnapshotNamed(name)
	if !ok {
		return s, cluster.ENOENT.Errorf("the volume has no snapshot %q: see `hawser snapshot list`", name)
	}
	return s, nil
}

func describeSnapshot(s volume.Snapshot) api.Snapshot {
	return api.Snapshot{
		ID: uint32(s.ID), Name: s.Name, Created: timeOf(s.Created), Period: s.Period.String(),
		Bytes: s.Usage.Bytes, Files: s.Usage.Inodes, Deleting: s.Deleting, Swept: s.Swept,
	}
}

// Snapshots lists the snapshots, schedule and restores of a volume, or of all volumes if name is
// empty.
func (svc *snapshotService) Snapshots(ctx context.Context, name string) ([]api.VolumeSnapshots, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	volumes := svc.member.Volumes()
	if name != "" {
		v, err := svc.snapshotVolume(ctx, name)
		if err != nil {
			return nil, err
		}
		volumes = []*member.Volume{v}
	}
	list := []api.VolumeSnapshots{}
	for _, v := range volumes {
		if err := v.Sync(ctx); err != nil {
			return nil, err
		}
		view := v.View()
		space := view.SnapshotSpace()
		out := api.VolumeSnapshots{
			Volume: v.Name(), HeldData: space.Data, HeldMetadata: space.Metadata,
			Schedule: view.SnapshotSchedule(), Snapshots: []api.Snapshot{}, Restores: []api.Restore{},
		}
		out.Junctions, out.OmitJunctions = inner.InSnapshots(view), inner.OmittedFromSnapshots(view)
		if !out.Junctions && out.Schedule != (api.SnapshotSchedule{}) {
			out.Omits = innerNames(svc.member, v)
		}
		if until := timeOf(view.SnapshotGrace()); until.After(timeOf(v.ConfirmedTime())) {
			out.GraceUntil = until
		}
		for _, s := range append(view.Snapshots(), view.DeletingSnapshots()...) {
			out.Snapshots = append(out.Snapshots, describeSnapshot(s))
		}
		for _, r := range view.Restores() {
			out.Restores = append(out.Restores, describeRestore(v, &r))
		}
		list = append(list, out)
	}
	return list, nil
}

// CreateSnapshot takes a snapshot of a volume.
func (svc *snapshotService) CreateSnapshot(ctx context.Context, req api.SnapshotRequest) (api.Snapshot, error) {
	// JSON turns bytes that are not UTF-8 into the replacement character.
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }
	if volume.CheckName(req.Name) != cluster.OK || strings.ContainsFunc(req.Name, unprintable) {
		return api.Snapshot{}, cluster.EINVAL.Errorf("invalid snapshot name %q: use a printable UTF-8 file name of up to %d bytes, without a slash", req.Name, cluster.MaxName)
	}
	v, err := svc.snapshotVolume(ctx, req.Exact())
	if err != nil {
		return api.Snapshot{}, err
	}
	if m, ok := v.View().Mirror(); ok && !m.Complete() {
		return api.Snapshot{}, cluster.EAGAIN.Errorf("the volume is in the middle of a restore: see `hawser backup status`, and retry")
	}
	var s volume.Snapshot
	switch _, err = v.CreateSnapshot(ctx, req.Name); {
	case err == nil:
		s, err = findSnapshot(v.View(), req.Name)
	case errors.Is(err, cluster.EEXIST):
		err = cluster.EEXIST.Errorf("snapshot %q already exists: choose another name", req.Name)
	case errors.Is(err, cluster.ENOSPC) && len(v.View().Snapshots()) >= volume.MaxSnapshots:
		err = cluster.ENOSPC.Errorf("the volume has reached the limit of %d snapshots: delete one first", volume.MaxSnapshots)
	}
	return describeSnapshot(s), err
}

// DeleteSnapshot deletes a snapshot. Its space is freed in the background.
func (svc *snapshotService) DeleteSnapshot(ctx context.Context, req api.SnapshotRequest) (api.Snapshot, error) {
	v, err := svc.snapshotVolume(ctx, req.Exact())
	if err != nil {
		return api.Snapshot{}, err
	}
	s, err := findSnapshot(v.View(), req.Name)
	if err != nil {
		return api.Snapshot{}, err
	}
	if err = v.Commit(ctx, volume.DeleteSnapshot{ID: s.ID}); errors.Is(err, cluster.ECONFLICT) {
		err = cluster.EINVAL.Errorf("a restore is reading snapshot %q, or a rollback needs it: wait for that, or end the restore with `hawser snapshot cancel`; "+
			"a rollback whose node has failed keeps its snapshots for ten minutes", req.Name)
	}
	s.Deleting = err == nil
	return describeSnapshot(s), err
}

// ScheduleSnapshots changes a volume's snapshot schedule, and returns the result.
func (svc *snapshotService) ScheduleSnapshots(ctx context.Context, req api.ScheduleRequest) (api.SnapshotSchedule, error) {
	return retrySwap(ctx, req, svc.trySchedule)
}

func (svc *snapshotService) trySchedule(ctx context.Context, req api.ScheduleRequest) (api.SnapshotSchedule, error) {
	v, err := svc.snapshotVolume(ctx, req.Exact())
	if err != nil {
		return api.SnapshotSchedule{}, err
	}
	if req.AtLeast && inner.OmittedFromSnapshots(v.View()) { // an outer schedule does not override the user's choice
		req.Junctions = nil
	}
	include := req.Junctions != nil && *req.Junctions
	old := v.View().SnapshotSchedule()
	current := api.VolumeSnapshots{Schedule: old}
	for _, s := range v.View().Snapshots() {
		current.Snapshots = append(current.Snapshots, describeSnapshot(s))
	}
	next := req.Apply(current.Schedule)
	if req.AtLeast {
		next = current.RaisedTo(next)
		if next == current.Schedule && include == inner.InSnapshots(v.View()) {
			return next, nil
		}
	}
	if req.Junctions != nil && !include { // first, so that the new counts are never passed on
		if err := inner.SetInSnapshots(ctx, v, false); err != nil {
			return next, err
		}
	}
	swap := volume.SwapSnapshotSchedule{Old: old, New: next}
	var c fsm.Body = swap
	switch {
	case req.SkipsGrace():
		c = volume.ChangeSnapshotSchedule{SwapSnapshotSchedule: swap}
	case len(current.Displaced(next)) > 0:
		c = volume.ChangeSnapshotSchedule{SwapSnapshotSchedule: swap, Grace: cluster.Time(durable.GracePeriod)}
	}
	if err = v.Commit(ctx, c); errors.Is(err, cluster.EINVAL) {
		err = cluster.EINVAL.Errorf("a schedule can keep at most %d snapshots in total", volume.MaxSnapshots)
	}
	switch {
	case err != nil:
		return next, err
	case include || !inner.OmittedFromSnapshots(v.View()):
		return next, inner.SetInSnapshots(ctx, v, true)
	}
	return next, nil
}
