package sideports

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// A socket is a bound TCP or UDP socket. Its serve function returns when it is closed.
type socket struct {
	io.Closer
	serve func()
}

func closeAll(sockets []socket) {
	for _, s := range sockets {
		_ = s.Close()
	}
}

// listenConfig binds addresses that are not on an interface yet, and requests the
// destination address of each datagram.
var listenConfig = net.ListenConfig{Control: func(network, _ string, c syscall.RawConn) error {
	level, freebind, pktinfo := unix.SOL_IP, unix.IP_FREEBIND, unix.IP_PKTINFO
	if strings.HasSuffix(network, "6") {
		level, freebind, pktinfo = unix.SOL_IPV6, unix.IPV6_FREEBIND, unix.IPV6_RECVPKTINFO
	}
	var optErr error
	err := c.Control(func(fd uintptr) {
		if optErr = unix.SetsockoptInt(int(fd), level, freebind, 1); optErr == nil && strings.HasPrefix(network, "udp") {
			optErr = unix.SetsockoptInt(int(fd), level, pktinfo, 1)
		}
	})
	return errors.Join(err, optErr)
}}

func (p *Ports) bindUDP(rpc *oncrpc.Server, addr netip.AddrPort) (socket, error) {
	conn, err := listenConfig.ListenPacket(p.ctx, "udp", addr.String())
	return socket{conn, func() { p.serveUDP(rpc, conn.(*net.UDPConn)) }}, err
}

func (p *Ports) bindTCP(rpc *oncrpc.Server, addr netip.AddrPort) (socket, error) {
	ln, err := listenConfig.Listen(p.ctx, "tcp", addr.String())
	return socket{ln, func() { _ = rpc.Serve(ln) }}, err // Serve fails only after Close
}
