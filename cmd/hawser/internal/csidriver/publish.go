package csidriver

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// maxServers is how many addresses a node gets. It uses the later ones only if the first does not answer.
const maxServers = 3

// ControllerPublishVolume exports a claim to a node, and tells the node which address to mount.
func (c *Controller) ControllerPublishVolume(ctx context.Context, req *csi.ControllerPublishVolumeRequest) (*csi.ControllerPublishVolumeResponse, error) {
	if req.VolumeId == "" || req.NodeId == "" {
		return nil, invalid("the volume id or the node id is missing")
	}
	if err := checkCapabilities(req.VolumeCapability); err != nil {
		return nil, err
	}
	dir, err := mountedPath(req.VolumeId)
	if err != nil {
		return nil, err
	}
	node, err := parseNodeID(req.NodeId)
	if err != nil {
		return nil, err
	}
	servers, err := c.serversFor(ctx, node.Address, dir, req.VolumeContext[serverAttribute])
	if err != nil {
		return nil, err
	}
	readOnly := req.Readonly || isReaderOnly(req.VolumeCapability)
	if isStatic(req.VolumeId) {
		c.static.add(req.VolumeId, node)
	} else {
		options := exportOptions(req.VolumeContext[exportAttribute], readOnly, req.VolumeCapability.GetMount().MountFlags)
		err = c.server.Attach(ctx, api.AttachRequest{Path: dir, Node: node, Options: options, Exclusive: isSingleNode(req.VolumeCapability)})
	}
	if err != nil {
		return nil, err
	}
	return &csi.ControllerPublishVolumeResponse{PublishContext: map[string]string{
		serversKey: strings.Join(servers, ","), readOnlyKey: strconv.FormatBool(readOnly),
	}}, nil
}

// serversFor returns the addresses at which a node is to mount dir, best first. They are those of
// host if it is given, and otherwise the floating addresses.
func (c *Controller) serversFor(ctx context.Context, node netip.Addr, dir, host string) (servers []string, err error) {
	var all []netip.Addr
	if host != "" {
		all, err = net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	} else {
		all, err = c.server.VolumeAddresses(ctx, dir)
	}
	if err != nil {
		return nil, err
	}
	if servers = rankServers(node, all); len(servers) == 0 {
		return nil, status.Errorf(codes.FailedPrecondition,
			"no address of the same family as %s serves %s: add one with `hawser address add`, or set the parameter server", node, dir)
	}
	return servers, nil
}

// rankServers orders the addresses by rendezvous hashing. A node therefore uses one address for all
// its mounts, the nodes are spread over the addresses, and a new address attracts only its share.
func rankServers(node netip.Addr, all []netip.Addr) (servers []string) {
	for _, a := range all {
		if a = a.Unmap(); a.Is4() == node.Is4() {
			servers = append(servers, a.String())
		}
	}
	rank := func(server string) string { return digest(node.String() + " " + server) }
	slices.SortFunc(servers, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return servers[:min(len(servers), maxServers)]
}

// ControllerUnpublishVolume withdraws a claim's export from a node, or from all if none is named.
func (c *Controller) ControllerUnpublishVolume(ctx context.Context, req *csi.ControllerUnpublishVolumeRequest) (*csi.ControllerUnpublishVolumeResponse, error) {
	if req.VolumeId == "" {
		return nil, invalid("the volume id is missing")
	}
	reply := &csi.ControllerUnpublishVolumeResponse{}
	node, err := parseNodeID(req.NodeId)
	if err != nil && req.NodeId != "" { // the driver has published nothing on it
		return reply, nil
	}
	c.static.remove(req.VolumeId, node)
	x, err := parseClaim(req.VolumeId)
	switch {
	case err != nil: // the driver has not exported it
		return reply, nil
	case req.NodeId == "":
		_, err := c.server.ChangeExports(ctx, api.ExportRequest{Action: api.ExportRemove, Exports: []api.Export{{FilePath: api.NewFilePath(x.data())}}})
		return reply, ignoreMissing(err)
	}
	return reply, c.server.Detach(ctx, api.DetachRequest{Path: x.data(), Node: node})
}
