// Package portmap implements the portmapper and rpcbind protocols (RFC 1833): a read-only
// server, registration with the system's rpcbind, and a client for programs on other hosts.
package portmap

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// The well-known addresses of a portmapper.
const (
	Port   = 111
	Socket = "/run/rpcbind.sock"
)

const program = 100000

// Procedures. Version 2 ends with CALLIT, version 3 before GETVERSADDR.
const (
	procNull        = 0
	procSet         = 1
	procUnset       = 2
	procGetAddr     = 3 // GETPORT in version 2
	procDump        = 4
	procCallIt      = 5
	procGetTime     = 6
	procGetVersAddr = 9
	procGetAddrList = 11
)

// maxString limits network ids, universal addresses and owners.
const maxString = 256

// protocols has the IP protocol numbers that version 2 uses instead of network ids.
var protocols = map[string]uint32{"tcp": 6, "udp": 17}

// A Mapping is the address of one version of a program on one transport.
type Mapping struct {
	Program, Version uint32
	NetID            string         // tcp, udp, tcp6 or udp6
	Addr             netip.AddrPort // invalid for other transports
}

// Mappings lists programs that are served at addr over TCP and, if they allow it, over UDP.
func Mappings(programs []oncrpc.Program, addr netip.AddrPort) (all []Mapping) {
	for _, p := range programs {
		for v := p.MinVersion; v <= p.MaxVersion; v++ {
			all = append(all, Mapping{p.Number, v, netID("tcp", addr.Addr()), addr})
			if p.UDP {
				all = append(all, Mapping{p.Number, v, netID("udp", addr.Addr()), addr})
			}
		}
	}
	return all
}

func netID(network string, addr netip.Addr) string {
	if addr.Is6() {
		return network + "6"
	}
	return network
}

func (m Mapping) network() string { return strings.TrimSuffix(m.NetID, "6") }

// encode appends m as an rpcb.
func (m Mapping) encode(e *xdr.Encoder) {
	e.Uint32(m.Program)
	e.Uint32(m.Version)
	e.String(m.NetID)
	e.String(FormatAddr(m.Addr))
	e.String("hawser") // the owner
}

// encodeV2 appends m as a mapping of version 2.
func (m Mapping) encodeV2(e *xdr.Encoder) {
	e.Uint32(m.Program)
	e.Uint32(m.Version)
	e.Uint32(protocols[m.network()])
	e.Uint32(uint32(m.Addr.Port()))
}

func decodeMapping(d *xdr.Decoder) Mapping {
	m := Mapping{d.Uint32(), d.Uint32(), d.String(maxString), parseAddr(d.String(maxString))}
	d.Opaque(maxString) // the owner
	return m
}

// FormatAddr returns a universal address, such as 10.0.0.1.8.1, or "" for an invalid addr.
func FormatAddr(addr netip.AddrPort) string {
	if !addr.IsValid() {
		return ""
	}
	return fmt.Sprintf("%s.%d.%d", addr.Addr().WithZone(""), addr.Port()>>8, addr.Port()&0xff)
}

// parseAddr is the inverse of FormatAddr.
func parseAddr(s string) netip.AddrPort {
	var port uint16
	for _, shift := range []int{0, 8} {
		dot := strings.LastIndexByte(s, '.')
		n, err := strconv.ParseUint(s[dot+1:], 10, 8)
		if dot < 0 || err != nil {
			return netip.AddrPort{}
		}
		s, port = s[:dot], port|uint16(n)<<shift
	}
	host, err := netip.ParseAddr(s)
	if err != nil {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(host, port)
}
