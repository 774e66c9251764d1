package replay

import (
	"hash/crc32"
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A Key identifies a request and its retransmissions. It includes the source port,
// because two connections of one host may use the same XIDs, and Linux reconnects from
// the same port before it retransmits.
type Key struct {
	peer     netip.AddrPort
	xid, sum uint32
}

// KeyOf returns the key of a call. Some clients change the AUTH_SYS stamp when they
// retransmit, so the key is that of the call with a stamp of zero.
func KeyOf(call *oncrpc.Call) Key {
	peer := peerOf(call)
	return Key{peer: peer, xid: call.XID, sum: checksum(call, peer, 0, true)}
}

// KeyOfArgs is like KeyOf, but covers only the arguments, which start at offset args, and
// not the RPC header. Calls with different values of security have different keys.
func KeyOfArgs(call *oncrpc.Call, args int, security uint8) Key {
	peer := peerOf(call)
	return Key{peer: peer, xid: call.XID, sum: checksum(call, peer, args, false) ^ call.Procedure<<8 ^ uint32(security)}
}

// The position of the AUTH_SYS stamp in a call (RFC 5531 §9 and Appendix A).
const stampStart, stampEnd = 32, 36

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum covers the size, source port, credential and first bytes of a call, from an offset on.
func checksum(call *oncrpc.Call, peer netip.AddrPort, from int, ignoreStamp bool) uint32 {
	size := call.Args.Offset() + call.Args.Remaining() - from
	var e xdr.Encoder
	var buf [64]byte
	e.Init(buf[:0])
	e.Uint32(uint32(size))
	e.Uint32(uint32(peer.Port()))
	e.Uint32(uint32(call.Cred.Flavor))
	if a := call.Cred.Sys; a != nil {
		e.Uint32(a.UID)
		e.Uint32(a.GID)
	}
	if g := call.Cred.GSS; g != nil {
		e.FixedOpaque(g.ID[:])
	}
	sum := crc32.Update(0, castagnoli, e.Bytes())
	data := call.Args.Between(from, from+min(size, checksumBytes))
	if a := call.Cred.Sys; ignoreStamp && a != nil && a.Stamp != 0 && len(data) >= stampEnd {
		data = slices.Clone(data)
		clear(data[stampStart:stampEnd])
	}
	return crc32.Update(sum, castagnoli, data)
}

// HostOf returns Key.HostHash for a call that needs no key.
func HostOf(call *oncrpc.Call) uint64 { return Key{peer: peerOf(call)}.HostHash() }

// peerOf returns the remote address of a call, or the zero value if it has none.
func peerOf(call *oncrpc.Call) netip.AddrPort {
	if call.Conn == nil {
		return netip.AddrPort{}
	}
	a, ok := call.Conn.RemoteAddr().(interface{ AddrPort() netip.AddrPort })
	if !ok {
		return netip.AddrPort{}
	}
	p := a.AddrPort()
	return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
}
