// Package tcpopt sets the options of TCP connections, and reads their counters.
package tcpopt

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// minRetransmit exceeds the 40 ms for which Linux delays an acknowledgement on a local network.
const minRetransmit = 50 * time.Millisecond

// LowLatency makes c send small messages at once. From Linux 6.15, a message that a saturated
// link drops is also retransmitted after 50 ms instead of 200. Errors are ignored, because the
// options affect only latency.
func LowLatency(c *net.TCPConn) {
	_ = c.SetNoDelay(true)
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MIN_US, int(minRetransmit.Microseconds()))
		})
	}
}

// AvoidBBR replaces the congestion control of c if it is BBR, and keeps any other. BBR takes the losses
// of many connections that share a full link for a rate limit, and then sends at the rate of that moment
// for 48 rounds. One such connection delays the end of a checkpoint by seconds, while all links are idle.
// Errors are ignored, because the option affects only speed.
func AvoidBBR(c *net.TCPConn) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		name, _ := unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		if name != "bbr" {
			return
		}
		err := unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "cubic")
		if err != nil { // only Reno is always available without CAP_NET_ADMIN
			_ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno")
		}
	})
}
