package csidriver

import (
	"context"
	"errors"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// A Controller implements the CSI controller service.
type Controller struct {
	csi.UnimplementedControllerServer
	server *api.Endpoints
	busy   busyKeys
	static staticNodes
}

// NewController returns a controller that uses an admin API, for which the role csi is enough.
func NewController(server *api.Endpoints) *Controller { return &Controller{server: server} }

// ControllerGetCapabilities implements csi.ControllerServer.
func (*Controller) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	reply := &csi.ControllerGetCapabilitiesResponse{}
	for _, t := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		csi.ControllerServiceCapability_RPC_PUBLISH_READONLY,
		csi.ControllerServiceCapability_RPC_LIST_VOLUMES,
		csi.ControllerServiceCapability_RPC_LIST_VOLUMES_PUBLISHED_NODES,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
	} {
		reply.Capabilities = append(reply.Capabilities, &csi.ControllerServiceCapability{
			Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}},
		})
	}
	return reply, nil
}

func (c *Controller) exists(ctx context.Context, dir string) (bool, error) {
	d, err := c.server.Directory(ctx, dir)
	return d != nil, ignoreMissing(err)
}

func ignoreMissing(err error) error {
	if errors.Is(err, cluster.ENOENT) {
		return nil
	}
	return err
}

// findClaim returns the completely provisioned claim that has an id.
func (c *Controller) findClaim(ctx context.Context, id string) (claim, error) {
	x, err := parseClaim(id)
	if err != nil {
		return x, err
	}
	if complete, err := c.exists(ctx, x.data()); err != nil || complete {
		return x, err
	}
	return x, status.Errorf(codes.NotFound, "there is no claim %s", x.dir())
}

// ValidateVolumeCapabilities implements csi.ControllerServer.
func (c *Controller) ValidateVolumeCapabilities(ctx context.Context, req *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	unsupported := checkCapabilities(req.VolumeCapabilities...)
	if len(req.VolumeCapabilities) == 0 {
		return nil, unsupported
	}
	if isStatic(req.VolumeId) {
		for _, capability := range req.VolumeCapabilities {
			if !isReaderOnly(capability) {
				unsupported = errors.New("a static volume is read-only")
			}
		}
	} else if _, err := c.findClaim(ctx, req.VolumeId); err != nil {
		return nil, err
	}
	if unsupported != nil {
		return &csi.ValidateVolumeCapabilitiesResponse{Message: status.Convert(unsupported).Message()}, nil
	}
	confirmed := &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: req.VolumeCapabilities, VolumeContext: req.VolumeContext}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: confirmed}, nil
}

// ControllerExpandVolume raises a claim's quota. It never lowers it, so a delayed call does no harm.
func (c *Controller) ControllerExpandVolume(ctx context.Context, req *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	size, err := sizeFor(req.CapacityRange)
	if err != nil {
		return nil, err
	}
	if size == 0 {
		return nil, invalid("the new size is missing")
	}
	x, err := c.findClaim(ctx, req.VolumeId)
	if err != nil {
		return nil, err
	}
	unlock, err := c.busy.lock(x.id())
	if err != nil {
		return nil, err
	}
	defer unlock()
	q, err := c.server.Quota(ctx, api.QuotaRequest{FilePath: api.NewFilePath(x.dir())})
	if ignoreMissing(err) != nil {
		return nil, err
	}
	if q.Size != 0 && q.Size < size {
		if _, err := c.server.SetQuota(ctx, api.QuotaRequest{FilePath: api.NewFilePath(x.dir()), Size: &size}); err != nil {
			return nil, err
		}
	}
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: int64(max(size, q.Size))}, nil
}

// DeleteVolume removes a claim as `hawser rm` does: at once, and reversibly until its files are freed.
func (c *Controller) DeleteVolume(ctx context.Context, req *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	x, err := parseClaim(req.VolumeId)
	if status.Code(err) == codes.NotFound {
		return &csi.DeleteVolumeResponse{}, nil
	} else if err != nil {
		return nil, err
	}
	unlock, err := c.busy.lock(x.id())
	if err != nil {
		return nil, err
	}
	defer unlock()
	switch e, err := c.server.Export(ctx, x.data()); {
	case err != nil:
		return nil, err
	case e != nil:
		return nil, status.Errorf(codes.FailedPrecondition, "the claim %s is still published on %s: if Kubernetes has detached it, run `hawser export remove %s`",
			x.dir(), e.Clients[0], x.data())
	}
	return &csi.DeleteVolumeResponse{}, c.remove(ctx, x, false)
}

// remove removes a claim in any state of provisioning. With now, that cannot be undone.
func (c *Controller) remove(ctx context.Context, x claim, now bool) error {
	v, err := c.snapshots(ctx, x.volume())
	if err != nil {
		return ignoreMissing(err) // the volume was deleted
	}
	if r, ok := lastRestore(v, x); ok && r.State == api.RestoreRunning {
		if _, err := c.server.CancelRestore(ctx, r.RestoreRef); err != nil {
			return err
		}
	}
	if _, ok := liveSnapshot(v, x.cloneSnapshot()); ok {
		if err := c.deleteSnapshot(ctx, x.volume(), x.cloneSnapshot()); err != nil {
			return err
		}
	}
	_, err = c.server.RemoveTree(ctx, api.RemoveTreeRequest{FilePath: api.NewFilePath(x.dir()), MissingOK: true, Now: now})
	return err
}
