package csidriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

// A Node implements the CSI node service. It mounts a volume once, at its staging path, and binds
// that mount into each pod. The mounts belong to the kernel, so they outlive the process, which
// must run in the host's network namespace.
type Node struct {
	csi.UnimplementedNodeServer
	name    string // may be empty
	address netip.Addr
	log     *slog.Logger
	busy    busyKeys
}

// NewNode returns the node service of the machine whose NFS requests come from address. Given a
// network instead, it takes the address that this machine uses to reach that network. Without
// the machine's name in Kubernetes, only the address identifies it.
func NewNode(name, address string, log *slog.Logger) (*Node, error) {
	addr, err := netip.ParseAddr(address)
	if network, notNetwork := netip.ParsePrefix(address); notNetwork == nil {
		addr, err = sourceAddress(network)
	}
	if err != nil {
		return nil, fmt.Errorf("%q is not this machine's IP address or a network that it reaches: %w", address, err)
	}
	n := &Node{address: addr.WithZone("").Unmap(), log: log}
	if name == "" {
		log.Warn("the node has no name, so a detach cannot tell it from another machine that has its address: set NODE_NAME")
	} else {
		n.name = plainName(name)
	}
	return n, nil
}

func sourceAddress(network netip.Prefix) (netip.Addr, error) {
	// Connecting a UDP socket selects a route and sends nothing.
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(network.Masked().Addr().Next(), 2049)))
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr(), nil
}

// NodeGetInfo implements csi.NodeServer.
func (n *Node) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: nodeID(api.AttachedNode{Name: n.name, Address: n.address})}, nil
}

// NodeGetCapabilities implements csi.NodeServer.
func (*Node) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	reply := &csi.NodeGetCapabilitiesResponse{}
	for _, t := range []csi.NodeServiceCapability_RPC_Type{csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME, csi.NodeServiceCapability_RPC_GET_VOLUME_STATS} {
		reply.Capabilities = append(reply.Capabilities, &csi.NodeServiceCapability{
			Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}},
		})
	}
	return reply, nil
}

// lock checks the arguments that every call has, and locks the path.
func (n *Node) lock(id, path string) (unlock func(), _ error) {
	if id == "" || path == "" {
		return nil, invalid("the volume id or the path is missing")
	}
	return n.busy.lock(path)
}

// NodeStageVolume mounts a volume.
func (n *Node) NodeStageVolume(_ context.Context, req *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	unlock, err := n.lock(req.VolumeId, req.StagingTargetPath)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := checkCapabilities(req.VolumeCapability); err != nil {
		return nil, err
	}
	switch m, err := findMount(req.StagingTargetPath); {
	case err != nil:
		return nil, err
	case m == nil:
		return &csi.NodeStageVolumeResponse{}, n.mount(req)
	case !m.IsNFS():
		return nil, status.Errorf(codes.AlreadyExists, "another file system is mounted at %s", req.StagingTargetPath)
	}
	return &csi.NodeStageVolumeResponse{}, nil
}

func (n *Node) mount(req *csi.NodeStageVolumeRequest) error {
	dir, err := mountedPath(req.VolumeId)
	if err != nil {
		return err
	}
	if req.PublishContext[serversKey] == "" {
		return invalid("the controller has not published the volume on this node")
	}
	table, err := mounts.Read()
	if err != nil {
		return err
	}
	given := req.VolumeCapability.GetMount().MountFlags
	flags, options := mountOptions(isStatic(req.VolumeId), req.PublishContext[readOnlyKey] == "true", given, mounts.KnowsNconnect())
	servers, taken := orderServers(strings.Split(req.PublishContext[serversKey], ","), usesRDMA(given), table)
	preferAnswering(servers[:len(servers)-len(taken)], func(server string) bool { return answersNFS(net.JoinHostPort(server, "2049"), probeTimeout) })
	// The loop outlasts the call, which the kubelet ends after two minutes. Its next call finds the mount.
	for _, server := range servers {
		source := strings.TrimSuffix(net.JoinHostPort(server, ""), ":") + ":" + dir
		if err = unix.Mount(source, req.StagingTargetPath, "nfs", flags, options+",addr="+server); err == nil {
			n.log.Info("mounted a volume", "source", source, "path", req.StagingTargetPath)
			if slices.Contains(taken, server) {
				n.log.Warn("the volume has the transport of earlier mounts of its address: add a floating address", "source", source)
			}
			return nil
		}
		switch {
		case errors.Is(err, unix.EACCES) && slices.Contains(taken, server) && !usesRDMA(given):
			return status.Errorf(codes.FailedPrecondition,
				"failed to mount %s (%v): this node uses RDMA for that address, so add a floating address, or rdma to the class's export_options", source, err)
		case errors.Is(err, unix.ENOENT), errors.Is(err, unix.EACCES):
			return status.Errorf(codes.NotFound, "failed to mount %s (%v): see `hawser export check %s %s`", source, err, n.address, dir)
		case errors.Is(err, unix.EINVAL):
			return invalid("failed to mount %s (%v): check the mountOptions, and the kernel's log", source, err)
		}
		err = fmt.Errorf("failed to mount %s: %w", source, err)
	}
	return err
}

// NodeUnstageVolume unmounts a volume.
func (n *Node) NodeUnstageVolume(_ context.Context, req *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	unlock, err := n.lock(req.VolumeId, req.StagingTargetPath)
	if err != nil {
		return nil, err
	}
	defer unlock()
	return &csi.NodeUnstageVolumeResponse{}, unmount(req.StagingTargetPath)
}

// NodePublishVolume binds a staged volume to a pod's directory.
func (n *Node) NodePublishVolume(_ context.Context, req *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	unlock, err := n.lock(req.VolumeId, req.TargetPath)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := checkCapabilities(req.VolumeCapability); err != nil {
		return nil, err
	}
	staged, err := findMount(req.StagingTargetPath)
	if err != nil {
		return nil, err
	}
	if staged == nil || !staged.IsNFS() { // the pod would write to this machine's disk
		return nil, status.Errorf(codes.FailedPrecondition, "the volume is not mounted at the staging path %q", req.StagingTargetPath)
	}
	// A udev rule of nfs-utils resets the read-ahead just after a mount, so it is set here instead.
	readAhead := cmp.Or(req.VolumeContext[readAheadAttribute], strconv.Itoa(defaultReadAheadKB))
	if err := setReadAhead(staged, readAhead); err != nil {
		n.log.Warn("failed to set the read-ahead", "volume", req.VolumeId, "err", err)
	}
	switch m, err := findMount(req.TargetPath); {
	case err != nil:
		return nil, err
	case m == nil:
		return &csi.NodePublishVolumeResponse{}, bind(req.StagingTargetPath, req.TargetPath, req.Readonly)
	case m.Device != staged.Device || m.ReadOnly != (req.Readonly || staged.ReadOnly):
		return nil, status.Errorf(codes.AlreadyExists, "%s already has another volume, or this one with other access", req.TargetPath)
	}
	return &csi.NodePublishVolumeResponse{}, nil
}

// NodeUnpublishVolume unmounts a pod's directory, and removes it if it is then empty.
func (n *Node) NodeUnpublishVolume(_ context.Context, req *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	unlock, err := n.lock(req.VolumeId, req.TargetPath)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := unmount(req.TargetPath); err != nil {
		return nil, err
	}
	if err := os.Remove(req.TargetPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

// NodeGetVolumeStats reports the usage and the limits of the claim's quota.
func (n *Node) NodeGetVolumeStats(_ context.Context, req *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	if req.VolumeId == "" || req.VolumePath == "" {
		return nil, invalid("the volume id or the path is missing")
	}
	// statfs blocks during an outage, so it has a lock of its own.
	unlock, err := n.busy.lock("the usage of " + req.VolumePath)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if m, err := findMount(req.VolumePath); err != nil {
		return nil, err
	} else if m == nil || !m.IsNFS() {
		return nil, status.Errorf(codes.NotFound, "no volume is mounted at %s", req.VolumePath)
	}
	var s unix.Statfs_t
	if err := unix.Statfs(req.VolumePath, &s); err != nil {
		return nil, &fs.PathError{Op: "statfs", Path: req.VolumePath, Err: err}
	}
	block := int64(s.Bsize)
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{
		{Unit: csi.VolumeUsage_BYTES, Total: int64(s.Blocks) * block, Used: int64(s.Blocks-s.Bfree) * block, Available: int64(s.Bavail) * block},
		{Unit: csi.VolumeUsage_INODES, Total: int64(s.Files), Used: int64(s.Files - s.Ffree), Available: int64(s.Ffree)},
	}}, nil
}
