package csidriver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// maxSnapshots leaves some of a volume's snapshots to its schedule, backups and rollbacks.
const maxSnapshots = volume.MaxSnapshots - 124

// snapshots returns the snapshots and restores of a volume that the token can see.
func (c *Controller) snapshots(ctx context.Context, volume string) (api.VolumeSnapshots, error) {
	list, err := c.server.Snapshots(ctx, volume)
	if err == nil && len(list) != 1 {
		err = fmt.Errorf("the server listed the snapshots of %d volumes instead of one", len(list))
	}
	if err != nil {
		return api.VolumeSnapshots{}, err
	}
	list[0].Snapshots = slices.DeleteFunc(list[0].Snapshots, func(s api.Snapshot) bool { return s.Deleting })
	return list[0], nil
}

func liveSnapshot(v api.VolumeSnapshots, name string) (api.Snapshot, bool) {
	if i := slices.IndexFunc(v.Snapshots, func(s api.Snapshot) bool { return s.Name == name }); i >= 0 {
		return v.Snapshots[i], true
	}
	return api.Snapshot{}, false
}

// lastRestore returns the latest restore into a claim.
func lastRestore(v api.VolumeSnapshots, x claim) (api.Restore, bool) {
	for _, r := range slices.Backward(v.Restores) {
		if r.Exact() == x.data() {
			return r, true
		}
	}
	return api.Restore{}, false
}

func (c *Controller) createSnapshot(ctx context.Context, v api.VolumeSnapshots, name string) (api.Snapshot, error) {
	if len(v.Snapshots) >= maxSnapshots {
		return api.Snapshot{}, status.Errorf(codes.ResourceExhausted, "the claims in volume %s have reached their limit of %d snapshots", v.Volume, maxSnapshots)
	}
	s, err := c.server.CreateSnapshot(ctx, api.SnapshotRequest{VolumePath: api.NewVolumePath(v.Volume), Name: name})
	if errors.Is(err, cluster.EEXIST) { // a request whose reply was lost has only now taken effect
		err = status.Error(codes.Unavailable, err.Error())
	}
	return s, err
}

func (c *Controller) deleteSnapshot(ctx context.Context, volume, name string) error {
	_, err := c.server.DeleteSnapshot(ctx, api.SnapshotRequest{VolumePath: api.NewVolumePath(volume), Name: name})
	if errors.Is(err, cluster.EINVAL) { // a restore is reading it
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	return ignoreMissing(err)
}

// CreateSnapshot takes a snapshot of the claim's volume. It is ready at once.
func (c *Controller) CreateSnapshot(ctx context.Context, req *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	if req.Name == "" {
		return nil, invalid("the snapshot's name is missing")
	}
	source, err := parseClaim(req.SourceVolumeId)
	if err != nil {
		return nil, err
	}
	s := claimSnapshot{source, plainName(req.Name)}
	unlock, err := c.busy.lock(s.namePrefix())
	if err != nil {
		return nil, err
	}
	defer unlock()
	// The size is that of the claim, so that Kubernetes restores it only into one that is large enough.
	q, err := c.server.Quota(ctx, api.QuotaRequest{FilePath: api.NewFilePath(source.dir())})
	if ignoreMissing(err) != nil {
		return nil, err
	}
	taken, err := c.ensureSnapshot(ctx, s)
	// After ResourceExhausted, csi-snapshotter expects the snapshot to appear, and keeps its VolumeSnapshot from being deleted.
	if err != nil && codeOf(err) == codes.ResourceExhausted {
		return nil, status.Error(codes.FailedPrecondition, status.Convert(err).Message())
	}
	if err != nil {
		return nil, err
	}
	return &csi.CreateSnapshotResponse{Snapshot: &csi.Snapshot{
		SnapshotId: s.id(), SourceVolumeId: source.id(), SizeBytes: int64(q.Size), CreationTime: timestamppb.New(taken.Created), ReadyToUse: true,
	}}, nil
}

func (c *Controller) ensureSnapshot(ctx context.Context, s claimSnapshot) (api.Snapshot, error) {
	v, err := c.snapshots(ctx, s.source.volume())
	if err != nil {
		return api.Snapshot{}, err
	}
	if taken, ok := liveSnapshot(v, s.volumeSnapshot()); ok {
		return taken, nil
	}
	if slices.ContainsFunc(v.Snapshots, func(x api.Snapshot) bool { return strings.HasPrefix(x.Name, s.namePrefix()) }) {
		return api.Snapshot{}, status.Errorf(codes.AlreadyExists, "the snapshot %s already exists, of another claim", s.name)
	}
	if _, err := c.findClaim(ctx, s.source.id()); err != nil {
		return api.Snapshot{}, err
	}
	return c.createSnapshot(ctx, v, s.volumeSnapshot())
}

// DeleteSnapshot implements csi.ControllerServer.
func (c *Controller) DeleteSnapshot(ctx context.Context, req *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	if req.SnapshotId == "" {
		return nil, invalid("the snapshot id is missing")
	}
	s, err := parseSnapshot(req.SnapshotId)
	if err != nil { // no such snapshot can exist
		return &csi.DeleteSnapshotResponse{}, nil
	}
	return &csi.DeleteSnapshotResponse{}, c.deleteSnapshot(ctx, s.source.volume(), s.volumeSnapshot())
}
