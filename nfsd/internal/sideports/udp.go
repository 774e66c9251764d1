package sideports

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

const (
	maxDatagram = 8 << 10
	maxInFlight = 512 // calls of one socket, half of them from one host; more are dropped
	// growthRate limits, in bytes per second, how much more a node sends over UDP than it receives.
	growthRate = 64 << 10
)

// serveUDP answers calls until conn is closed.
func (p *Ports) serveUDP(rpc *oncrpc.Server, conn *net.UDPConn) {
	port := conn.LocalAddr().(*net.UDPAddr).AddrPort().Port()
	buf, oob := make([]byte, maxDatagram), make([]byte, unix.CmsgSpace(unix.SizeofInet6Pktinfo))
	slots := ioqueue.NewSlots[netip.Addr](maxInFlight)
	for {
		n, oobn, flags, peer, err := conn.ReadMsgUDPAddrPort(buf, oob)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || flags&unix.MSG_TRUNC != 0 {
			continue
		}
		local, source := destination(oob[:oobn])
		if !local.IsValid() || !slots.Take(peer.Addr()) {
			continue
		}
		request := bytes.Clone(buf[:n])
		p.wg.Go(func() {
			defer slots.Release(peer.Addr())
			reply := rpc.ServeDatagram(request, netip.AddrPortFrom(local, port), netip.AddrPortFrom(peer.Addr().Unmap(), peer.Port()))
			if reply != nil && (len(reply) <= n || p.growth.AllowN(time.Now(), len(reply)-n)) {
				// The kernel refuses a broadcast or multicast source, so such calls get no reply.
				_, _, _ = conn.WriteMsgUDPAddrPort(reply, source, peer)
			}
		})
	}
}

// destination returns the address that a datagram was sent to, and the control message that
// makes it the source of the reply. By default, the kernel would use the primary address.
func destination(oob []byte) (_ netip.Addr, source []byte) {
	messages, _ := unix.ParseSocketControlMessage(oob)
	for _, m := range messages {
		switch h := m.Header; {
		case h.Level == unix.SOL_IP && h.Type == unix.IP_PKTINFO && len(m.Data) >= unix.SizeofInet4Pktinfo:
			addr := [4]byte(m.Data[8:]) // ipi_addr
			return netip.AddrFrom4(addr), unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: addr})
		case h.Level == unix.SOL_IPV6 && h.Type == unix.IPV6_PKTINFO && len(m.Data) >= unix.SizeofInet6Pktinfo:
			addr := [16]byte(m.Data)
			return netip.AddrFrom16(addr).Unmap(), unix.PktInfo6(&unix.Inet6Pktinfo{Addr: addr})
		}
	}
	return netip.Addr{}, nil
}
