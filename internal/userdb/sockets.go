package userdb

import (
	"net"
	"slices"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// SocketOwner returns the user who has connected from client to server, if the client's
// socket is in this network namespace.
func SocketOwner(client, server *net.TCPAddr) (uid uint64, found bool) {
	for range 3 { // a listing can skip a socket while others open and close
		for _, s := range localSockets() {
			from := s.LocalAddr.Equal(client.IP) && s.LocalPort == uint64(client.Port)
			to := s.RemAddr.Equal(server.IP) && s.RemPort == uint64(server.Port)
			if from && to && s.St == unix.BPF_TCP_ESTABLISHED { // a closed socket seems to belong to root
				return s.UID, true
			}
		}
	}
	return 0, false
}

// localSockets lists the TCP sockets of this network namespace. It omits a table that it cannot read,
// such as that of IPv6 on a machine without it.
func localSockets() procfs.NetTCP {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil
	}
	v4, _ := proc.NetTCP()
	v6, _ := proc.NetTCP6()
	return slices.Concat(v4, v6)
}
