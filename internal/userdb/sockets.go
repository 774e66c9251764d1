package userdb

import (
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// SocketOwner returns the user who has connected from client to server, if the client's
// socket is in this network namespace.
func SocketOwner(client, server *net.TCPAddr) (uid uint64, found bool) {
	for range 3 { // a listing can skip a socket while others open and close
		for _, s := range localSockets() {
			from := s.ID.Source.Equal(client.IP) && int(s.ID.SourcePort) == client.Port
			to := s.ID.Destination.Equal(server.IP) && int(s.ID.DestinationPort) == server.Port
			if from && to && s.State == netlink.TCP_ESTABLISHED { // a closed socket seems to belong to root
				return uint64(s.UID), true
			}
		}
	}
	return 0, false
}

// localSockets lists the TCP sockets of this network namespace. It omits a table that it cannot read,
// such as that of IPv6 on a machine without it.
func localSockets() []*netlink.Socket {
	v4, _ := netlink.SocketDiagTCP(unix.AF_INET)
	v6, _ := netlink.SocketDiagTCP(unix.AF_INET6)
	return slices.Concat(v4, v6)
}
