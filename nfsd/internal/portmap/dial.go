package portmap

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"

	"github.com/hawserfs/hawser/nfsd/xdr"
)

var errNotRegistered = errors.New("the program is not registered")

// Dial asks the portmapper of host for a program's port, and connects as DialPort does.
func Dial(ctx context.Context, network string, local, host netip.Addr, prog, version uint32) (*Client, error) {
	port, err := lookup(ctx, network, local, netip.AddrPortFrom(host.Unmap(), Port), prog, version)
	if err != nil {
		return nil, fmt.Errorf("asking the portmapper of %s for program %d: %w", host, prog, err)
	}
	return DialPort(ctx, network, local, netip.AddrPortFrom(host, port), prog, version)
}

// lookup returns only a port, so that a portmapper cannot redirect calls to another host.
func lookup(ctx context.Context, network string, local netip.Addr, mapper netip.AddrPort, prog, version uint32) (uint16, error) {
	conn, err := dialFrom(ctx, network, netip.AddrPortFrom(local, 0), mapper)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	want := Mapping{Program: prog, Version: version, NetID: netID(network, mapper.Addr())}
	c, encode, decode := newClient(conn, program, 2), want.encodeV2, (*xdr.Decoder).Uint32
	if mapper.Addr().Is6() { // version 2 lists only IPv4 ports
		c.version, encode = 3, want.encode
		decode = func(d *xdr.Decoder) uint32 { return uint32(parseAddr(d.String(maxString)).Port()) }
	}
	args := xdr.NewEncoder(nil)
	encode(args)
	d, err := c.Call(ctx, procGetAddr, args.Bytes())
	if err != nil {
		return 0, err
	}
	port := decode(d)
	if port == 0 || port > math.MaxUint16 {
		return 0, errNotRegistered
	}
	return uint16(port), nil
}

// The privileged source ports that Linux uses for RPC, and how many a connection tries.
const (
	firstReserved, endReserved = 665, 1024
	reservedTries              = 16
)

// DialPort connects to a program over "tcp" or "udp", from local unless that is the zero
// Addr, and from a privileged port if possible.
func DialPort(ctx context.Context, network string, local netip.Addr, remote netip.AddrPort, prog, version uint32) (*Client, error) {
	for try := 0; ; try++ {
		port := 0
		if try < reservedTries {
			port = firstReserved + rand.IntN(endReserved-firstReserved)
		}
		conn, err := dialFrom(ctx, network, netip.AddrPortFrom(local, uint16(port)), remote)
		if err == nil {
			return newClient(conn, prog, version), nil
		}
		if port == 0 || !errors.Is(err, os.ErrPermission) && !errors.Is(err, syscall.EADDRINUSE) {
			return nil, err
		}
	}
}

func dialFrom(ctx context.Context, network string, local, remote netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(local)}
	if network == "udp" {
		d.LocalAddr = net.UDPAddrFromAddrPort(local)
	}
	return d.DialContext(ctx, network, remote.String())
}
