// Package tcpprobe tests whether a host's packets reach a local TCP port, without its help.
//
// It sends SYN segments from that port to the host's discard port, and waits for any answer,
// which normally is a reset. The answer takes the path, and meets the packet filters, of a
// connection that the host would make. No connection is established. It needs CAP_NET_RAW.
package tcpprobe

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	discardPort = 9 // RFC 863
	flagSYN     = 0x02
	attempts    = 5
	interval    = 100 * time.Millisecond
)

// Answers reports whether host answers a segment from local within half a second. An error
// says nothing about the host: for example, local may not be an address of this machine.
func Answers(ctx context.Context, local netip.AddrPort, host netip.Addr) (bool, error) {
	return AnswersAt(ctx, local, netip.AddrPortFrom(host, discardPort))
}

// AnswersAt is Answers for another port of the host, such as one that its firewall admits. If a program
// listens there, this machine's kernel resets the handshake before that program sees a connection.
func AnswersAt(ctx context.Context, local, remote netip.AddrPort) (bool, error) {
	host := remote.Addr()
	network := "ip4:6"
	if host.Is6() {
		network = "ip6:6"
	}
	conn, err := net.DialIP(network, ipAddr(local.Addr()), ipAddr(host))
	if err != nil {
		return false, err
	}
	defer conn.Close()
	if err := filter(conn, remote); err != nil {
		return false, err
	}
	segment, buf := syn(local, remote), make([]byte, 256)
	for range attempts {
		if _, err := conn.Write(segment); err != nil && !unreachable(err) {
			return false, err
		}
		if err := errors.Join(ctx.Err(), conn.SetReadDeadline(time.Now().Add(interval))); err != nil {
			return false, err
		}
		for {
			n, _, err := conn.ReadFromIP(buf) // without the IP header
			if errors.Is(err, os.ErrDeadlineExceeded) || unreachable(err) {
				break
			}
			if err != nil {
				return false, err
			}
			if isAnswer(buf[:n], local, remote) {
				return true, nil
			}
		}
	}
	return false, nil
}

// isAnswer reports whether a segment answers a probe. A bare SYN is the host's own probe of this machine.
func isAnswer(s []byte, local, remote netip.AddrPort) bool {
	be := binary.BigEndian
	return len(s) >= 20 && be.Uint16(s) == remote.Port() && be.Uint16(s[2:]) == local.Port() && s[13] != flagSYN
}

func unreachable(err error) bool {
	return errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.ENETUNREACH) || errors.Is(err, unix.ECONNREFUSED)
}

func ipAddr(a netip.Addr) *net.IPAddr { return &net.IPAddr{IP: a.AsSlice(), Zone: a.Zone()} }

// filter admits only segments from the probed port, so that the host's other traffic cannot fill
// the socket's buffer. An IPv4 socket receives the IP header, and an IPv6 socket does not.
func filter(conn *net.IPConn, remote netip.AddrPort) error {
	offset := unix.SockFilter{Code: unix.BPF_LDX | unix.BPF_IMM}
	if remote.Addr().Is4() {
		offset.Code = unix.BPF_LDX | unix.BPF_B | unix.BPF_MSH
	}
	program := []unix.SockFilter{
		offset,
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_IND},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(remote.Port()), Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 256},
		{Code: unix.BPF_RET | unix.BPF_K},
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var refusal error
	err = raw.Control(func(fd uintptr) {
		refusal = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
	})
	return errors.Join(err, refusal)
}

// syn returns a TCP segment that opens a connection (RFC 9293 §3.1).
func syn(from, to netip.AddrPort) []byte {
	be, s := binary.BigEndian, make([]byte, 20)
	be.PutUint16(s, from.Port())
	be.PutUint16(s[2:], to.Port())
	be.PutUint32(s[4:], rand.Uint32())
	s[12], s[13] = 5<<4, flagSYN // 20 bytes of header
	be.PutUint16(s[14:], 1024)
	sum := uint32(unix.IPPROTO_TCP + len(s))
	for _, p := range [][]byte{from.Addr().AsSlice(), to.Addr().AsSlice(), s} {
		for ; len(p) > 0; p = p[2:] {
			sum += uint32(be.Uint16(p))
		}
	}
	for sum>>16 != 0 {
		sum = sum&0xffff + sum>>16
	}
	be.PutUint16(s[16:], ^uint16(sum))
	return s
}
