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

// A ClientSide sends a node's packets to other nodes over the clients' network. Its methods are those of clientnet.Machine.
type ClientSide interface {
	Probe(ctx context.Context, local, remote netip.AddrPort) (bool, error)
	Neighbour(ctx context.Context, link string, host netip.Addr) (bool, error)
	Dial(ctx context.Context, local netip.Addr, remote netip.AddrPort) (net.Conn, error)
}

// clientNetwork returns member.Config.ClientNetwork.
func (n *Node) clientNetwork() *clientnet.Machine {
	interfaces := address.Config{Interface: n.conf.Addresses.Interface, Device: n.host.Device}
	m := &clientnet.Machine{
		Port: n.nfsPort(), Link: interfaces.Locate, Heard: n.lastRequest, Arrived: n.lastArrival,
		Name: n.probeName, OwnPort: n.ownPort, Serving: n.servedAddresses, Hooked: n.conf.Addresses.Hook != "",
	}
	switch side := n.host.ClientSide; {
	case !n.conf.Addresses.Probe:
	case n.host.Device == nil:
		m.Probe, m.Neighbour, m.Dial = probeNode, address.NeighbourAnswers, dialNode
	case side != nil:
		m.Probe, m.Neighbour, m.Dial = side.Probe, side.Neighbour, side.Dial
	}
	return m
}

// dialNode implements clientnet.Machine.Dial. The connection ends with a reset, so that neither
// kernel keeps any state of it when a floating address moves.
func dialNode(ctx context.Context, local netip.Addr, remote netip.AddrPort) (net.Conn, error) {
	dialer := net.Dialer{KeepAlive: -1}
	conn, err := dialer.DialTCP(ctx, "tcp", netip.AddrPortFrom(local, 0), remote)
	if err != nil {
		return nil, err
	}
	_ = conn.SetLinger(0) // an ordinary close works too
	return conn, nil
}

// ownPort implements clientnet.Machine.OwnPort.
func (n *Node) ownPort(own netip.Addr) uint16 {
	if f := n.frontEnd(); f != nil {
		return f.PortAt(own)
	}
	return 0
}

// servedAddresses implements clientnet.Machine.Serving. Without its serving lease, a node drops its addresses on purpose.
func (n *Node) servedAddresses() (configured []netip.Addr, ok bool) {
	f := n.frontEnd()
	if f == nil || !n.member.Valid() {
		return nil, false
	}
	for _, p := range f.Held() {
		configured = append(configured, p.Addr())
	}
	return configured, true
}

// lastArrival implements clientnet.Machine.Arrived.
func (n *Node) lastArrival(local, own netip.Addr) time.Time {
	if f := n.frontEnd(); f != nil {
		return f.LastArrival(local, own)
	}
	return time.Time{}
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
