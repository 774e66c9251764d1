// Package rcvwindow keeps bulk TCP transfers from filling the network's queues.
//
// Senders fill the queue of a saturated link until it drops packets. Small messages on
// other connections then wait in that queue, and for 200 ms or more when they are dropped.
// A receiver can prevent both for any sender, by advertising a window that holds only a
// few milliseconds of data beyond the path's round trip.
package rcvwindow

import (
	"io"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// MaxIdleRead is the longest read that may wait for a message to begin. A longer read
	// must be for the rest of a message, so that its duration measures the network.
	MaxIdleRead = 64 << 10

	// A link's queue settles at queueDelay plus one headroom per transfer. The headroom
	// lets a slow transfer gain its share.
	queueDelay = 3 * time.Millisecond
	headroom   = 16 << 10

	step = 128 << 10 // bytes between adjustments
	// releaseAfter is how many bytes of short reads in a row lift the limit.
	releaseAfter = 1 << 20
	// maxRTT excludes long paths, on which the window would grow too slowly.
	maxRTT    = 10 * time.Millisecond
	unlimited = 1 << 30
)

// A reader adjusts a socket's receive window to the rate at which large messages arrive.
// It is not safe for concurrent use.
type reader struct {
	r      io.Reader
	socket syscall.RawConn
	window int // 0: not limited

	bytes  int           // of long reads since the last adjustment
	waited time.Duration // for them
	short  int           // bytes of short reads since the last long one
}

// New returns a reader of conn. It limits the window if conn is TCP, or TLS over TCP.
func New(conn net.Conn) io.Reader {
	for inner := conn; ; {
		switch c := inner.(type) {
		case interface{ NetConn() net.Conn }:
			inner = c.NetConn()
			continue
		case *net.TCPConn:
			if socket, err := c.SyscallConn(); err == nil {
				return &reader{r: conn, socket: socket}
			}
		}
		return conn
	}
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) <= MaxIdleRead {
		n, err := r.r.Read(p)
		if r.short += n; r.short >= releaseAfter && r.window != 0 {
			r.window = 0
			_ = r.socket.Control(func(fd uintptr) { clamp(fd, unlimited) })
		}
		return n, err
	}
	begun := time.Now()
	n, err := r.r.Read(p)
	r.bytes, r.waited, r.short = r.bytes+n, r.waited+time.Since(begun), 0
	_ = r.socket.Control(r.update) // fails only after Close
	return n, err
}

// update sets the window even if it is unchanged: the kernel's buffer tuning overwrites it.
func (r *reader) update(fd uintptr) {
	if r.bytes >= step || r.window == 0 {
		r.adjust(fd)
		r.bytes, r.waited = 0, 0
	}
	if r.window != 0 {
		clamp(fd, r.window)
	}
}

func (r *reader) adjust(fd uintptr) {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return
	}
	rtt := time.Duration(info.Min_rtt) * time.Microsecond
	if rtt > maxRTT && r.window == 0 {
		return
	}
	r.window = next(r.window, float64(r.bytes)/max(r.waited, 1).Seconds(), rtt, int(info.Advmss))
}

// next returns the window that follows a measurement of rate, in bytes per second.
// It moves a quarter of the way, so that one burst or pause has little effect.
func next(window int, rate float64, rtt time.Duration, mss int) int {
	floor := max(headroom, 3*mss)
	if window == 0 {
		return 2 * floor
	}
	target := min(rate*(rtt+queueDelay).Seconds()+float64(floor), 2*float64(window), unlimited)
	return window + (int(target)-window)/4
}

// clamp ignores errors, since the limit affects only latency.
func clamp(fd uintptr, window int) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP, window)
}
