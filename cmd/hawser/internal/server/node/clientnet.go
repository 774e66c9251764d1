package node

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/cluster/address"
	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/tcpprobe"
)

// standardNFSPort stands in for the port of a node without listen.nfs, whose kernel answers a probe with a reset.
const standardNFSPort = 2049

// clientNetwork returns member.Config.ClientNetwork.
func (n *Node) clientNetwork() *clientnet.Machine {
	interfaces := address.Config{Interface: n.conf.Addresses.Interface, Device: n.host.Device}
	m := &clientnet.Machine{Port: n.nfsPort(), Link: interfaces.Locate, Heard: n.lastRequest}
	switch {
	case !n.conf.Addresses.Probe:
	case n.host.Device != nil:
		m.Probe = n.host.ProbeNode
	default:
		m.Probe = probeNode
	}
	return m
}

// probeNode implements clientnet.Machine.Probe. A probe that this machine's own filter drops is
// unanswered like any other, although the kernel reports it as an error.
func probeNode(ctx context.Context, local, remote netip.AddrPort) (bool, error) {
	answered, err := tcpprobe.AnswersAt(ctx, local, remote)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "write" && errors.Is(err, syscall.EPERM) {
		return false, nil
	}
	return answered, err
}

// nfsPort returns the port of the floating addresses, which is that of the first listener.
func (n *Node) nfsPort() uint16 {
	if len(n.conf.Listen.NFS) == 0 {
		return standardNFSPort
	}
	_, text, _ := net.SplitHostPort(n.conf.Listen.NFS[0])
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return standardNFSPort
	}
	return uint16(port)
}

// lastRequest implements clientnet.Machine.Heard.
func (n *Node) lastRequest(local, own netip.Addr) time.Time {
	if f := n.frontEnd(); f != nil {
		return f.LastRequest(local, own)
	}
	return time.Time{}
}
