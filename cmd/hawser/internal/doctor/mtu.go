package doctor

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io/fs"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

const (
	mtuRemedy = "set the same MTU on the nodes and clients, and at least that on the switches"

	pingAttempts = 3
	pingTimeout  = 700 * time.Millisecond
	smallPing    = 64
	maxPacket    = 65535
)

var errLargeDropped = errors.New("large packets are dropped")

// checkMTU finds paths that silently drop full-size packets. TCP connects over such a
// path, and then stalls.
func checkMTU(ctx context.Context, hosts []string) (f findings) {
	if len(hosts) == 0 {
		return nil
	}
	type path struct {
		mtu int
		err error
	}
	smallest := maxPacket
	for i, p := range parallel(hosts, func(host string) (p path) { p.mtu, p.err = probeMTU(ctx, host); return p }) {
		switch {
		case errors.Is(p.err, errLargeDropped):
			f.add(Warning, "mtu", "%s answers small pings, but not those of %d bytes: transfers can stall", hosts[i], p.mtu).fix(mtuRemedy)
		case errors.Is(p.err, fs.ErrPermission):
			f.add(Note, "mtu", "not probed: sending pings is not permitted").fix("run this as root")
			return f
		case p.err != nil:
			f.add(Note, "mtu", "the path to %s was not probed: %v", hosts[i], p.err)
		}
		smallest = min(smallest, p.mtu)
	}
	return f.orOK("mtu", "packets of %d bytes get through", smallest)
}

// An icmp holds what differs between IPv4 and IPv6.
type icmp struct {
	network          string
	header           int
	request, reply   byte
	level, mtuOption int
}

var (
	icmp4 = icmp{"ip4:1", 20, 8, 0, unix.IPPROTO_IP, unix.IP_MTU}
	icmp6 = icmp{"ip6:58", 40, 128, 129, unix.IPPROTO_IPV6, unix.IPV6_MTU}
)

// probeMTU pings a host with the route's MTU. If a router reports a lower one, the kernel
// fragments the next attempt, which passes, as TCP would.
func probeMTU(ctx context.Context, host string) (mtu int, _ error) {
	addr, err := bounded(ctx, func() (*net.IPAddr, error) { return net.ResolveIPAddr("ip", host) })
	if err != nil {
		return 0, err
	}
	p := icmp6
	if addr.IP.To4() != nil {
		p = icmp4
	}
	conn, err := net.DialIP(p.network, nil, addr)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }()
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	controlErr := raw.Control(func(fd uintptr) { mtu, err = unix.GetsockoptInt(int(fd), p.level, p.mtuOption) })
	switch mtu, err = min(mtu, maxPacket), errors.Join(controlErr, err); {
	case err != nil:
		return 0, err
	case !p.ping(conn, smallPing):
		return 0, errors.New("it does not answer pings")
	case !p.ping(conn, mtu):
		return mtu, errLargeDropped
	}
	return mtu, nil
}

// ping reports whether an echo request (RFC 792, RFC 4443) in a packet of that size is answered.
func (p icmp) ping(conn *net.IPConn, size int) bool {
	request, reply := make([]byte, size-p.header), make([]byte, size)
	request[0] = p.request
	// With a random id, its complement as the sequence number, and zeros for data, the
	// checksum is the complement of the first word. For IPv6, the kernel computes it.
	rand.Read(request[4:6])
	request[6], request[7] = ^request[4], ^request[5]
	binary.BigEndian.PutUint16(request[2:], ^binary.BigEndian.Uint16(request))
	for range pingAttempts {
		err := conn.SetDeadline(time.Now().Add(pingTimeout))
		if err == nil {
			_, err = conn.Write(request)
		}
		for err == nil {
			var n int
			if n, _, err = conn.ReadFrom(reply); n > 4 && reply[0] == p.reply && bytes.Equal(reply[4:n], request[4:]) {
				return true
			}
		}
	}
	return false
}
