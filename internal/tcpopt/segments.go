package tcpopt

import (
	"net"

	"golang.org/x/sys/unix"
)

// Segments counts the data segments that a connection has sent. The counters wrap around.
type Segments struct {
	Sent     uint32 // including those that were sent again
	Resent   uint32
	Needless uint32 // resent although the original had arrived, as the receiver reports (RFC 2883)
}

// Add returns the sum of two counts.
func (s Segments) Add(t Segments) Segments {
	return Segments{s.Sent + t.Sent, s.Resent + t.Resent, s.Needless + t.Needless}
}

// Sub returns what was counted after an earlier count of the same connection.
func (s Segments) Sub(earlier Segments) Segments {
	return Segments{s.Sent - earlier.Sent, s.Resent - earlier.Resent, s.Needless - earlier.Needless}
}

// Lost returns how many of the segments the network has lost. A busy receiver acknowledges late,
// which causes retransmissions without any loss.
func (s Segments) Lost() uint32 { return s.Resent - min(s.Needless, s.Resent) }

// CountSegments returns the kernel's counters. It returns false unless conn is an open TCP connection.
func CountSegments(conn net.Conn) (s Segments, ok bool) {
	tcp, isTCP := conn.(*net.TCPConn)
	if !isTCP {
		return s, false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return s, false
	}
	_ = raw.Control(func(fd uintptr) { // an error leaves ok false
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			s, ok = Segments{Sent: info.Data_segs_out, Resent: info.Total_retrans, Needless: info.Dsack_dups}, true
		}
	})
	return s, ok
}
