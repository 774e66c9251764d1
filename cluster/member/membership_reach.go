package member

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// reachTimeout bounds the attempt to connect to a joining node, so that the refusal reaches it in time.
const reachTimeout = 4 * time.Second

// checkReachable refuses a joining node that could not work with this one, because one of them
// cannot connect to the other's peer address. It would become a member that is down.
func (ms *membership) checkReachable(ctx context.Context, b heartbeat) error {
	if b.Process == ms.process {
		return nil // the founder admits itself
	}
	if isLoopback(ms.cfg.PeerAddr) && !isOnThisMachine(b.PeerAddr) {
		return cluster.EINVAL.Errorf("node %s has the loopback address %s, which other machines cannot reach: "+
			"set listen.peer there to an address on the network, restart that node, and retry", ms.cfg.Self, ms.cfg.PeerAddr)
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	found, err := ms.cfg.Peer.Identify(ctx, b.PeerAddr)
	switch {
	case found == b.Node:
		return nil
	case isLoopback(b.PeerAddr) && !isLoopback(ms.cfg.PeerAddr):
		return cluster.EINVAL.Errorf("node %q has the loopback address %s, which the cluster cannot reach: "+
			"set listen.peer to an address on the network, restart the node, and retry", b.Node, b.PeerAddr)
	case found != "":
		return cluster.EINVAL.Errorf("node %q gives its address as %s, but node %s answers there: correct listen.peer or listen.advertise",
			b.Node, b.PeerAddr, found)
	}
	return cluster.EINVAL.Errorf("node %s cannot reach node %q at %s (%v): check listen.peer, listen.advertise and the firewall, and retry",
		ms.cfg.Self, b.Node, b.PeerAddr, err)
}

// isLoopback reports whether the host of a peer address is evidently a loopback address.
func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback()
}

// isOnThisMachine reports whether a peer address may be one of this machine's. Any host name may be.
func isOnThisMachine(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	own, err := net.InterfaceAddrs()
	if ip == nil || ip.IsLoopback() || err != nil {
		return true
	}
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}
