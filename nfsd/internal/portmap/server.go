package portmap

import (
	"net/netip"
	"time"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A Table returns what is served at a local address.
type Table func(local netip.Addr) []Mapping

// Program returns a portmapper for t. It accepts no registrations and forwards no calls.
func (t Table) Program() oncrpc.Program {
	return oncrpc.Program{Number: program, MinVersion: 2, MaxVersion: 4, Handler: t, UDP: true}
}

// ServeRPC implements oncrpc.Handler.
func (t Table) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	local, err := netip.ParseAddrPort(call.Conn.LocalAddr().String())
	if err != nil {
		return oncrpc.SystemErr
	}
	all := append(Mappings([]oncrpc.Program{t.Program()}, local), t(local.Addr())...)
	switch d, proc, version := call.Args, call.Procedure, call.Version; {
	case proc == procNull:
	case proc == procSet, proc == procUnset:
		reply.Bool(false)
	case proc == procGetAddr && version == 2:
		want, protocol := Mapping{Program: d.Uint32(), Version: d.Uint32()}, d.Uint32()
		d.Uint32() // the port
		reply.Uint32(uint32(find(all, want, protocol, false).Port()))
	case proc == procGetAddr, proc == procGetVersAddr && version == 4:
		// The call's transport counts, not the argument's (RFC 1833 §2.2.1).
		protocol := protocols[call.Conn.LocalAddr().Network()]
		reply.String(FormatAddr(find(all, decodeMapping(d), protocol, proc == procGetVersAddr)))
	case proc == procDump:
		encodeDump(reply, all, version)
	case proc == procGetTime && version >= 3:
		reply.Uint32(uint32(time.Now().Unix()))
	case proc == procGetAddrList && version == 4:
		encodeAddrList(reply, all, decodeMapping(d))
	case proc == procCallIt && call.Conn.Datagram():
		call.Conn.Close() // CALLIT fails silently
	default:
		return oncrpc.ProcUnavail
	}
	if call.Args.Err() != nil {
		return oncrpc.GarbageArgs
	}
	return oncrpc.Success
}

// find returns the address of a program. Unless exact is set, any version matches: clients
// learn the supported ones from PROG_MISMATCH.
func find(all []Mapping, want Mapping, protocol uint32, exact bool) netip.AddrPort {
	for _, m := range all {
		if m.Program == want.Program && protocols[m.network()] == protocol && (!exact || m.Version == want.Version) {
			return m.Addr
		}
	}
	return netip.AddrPort{}
}

func encodeDump(e *xdr.Encoder, all []Mapping, version uint32) {
	for _, m := range all {
		e.Bool(true)
		if version == 2 {
			m.encodeV2(e)
		} else {
			m.encode(e)
		}
	}
	e.Bool(false)
}

// semantics has NC_TPI_CLTS and NC_TPI_COTS_ORD.
var semantics = map[string]uint32{"udp": 1, "tcp": 3}

func encodeAddrList(e *xdr.Encoder, all []Mapping, want Mapping) {
	for _, m := range all {
		if m.Program == want.Program && m.Version == want.Version {
			e.Bool(true)
			e.String(FormatAddr(m.Addr))
			e.String(m.NetID)
			e.Uint32(semantics[m.network()])
			e.String(netID("inet", m.Addr.Addr()))
			e.String(m.network())
		}
	}
	e.Bool(false)
}
