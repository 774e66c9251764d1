package oncrpc

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hawserfs/hawser/nfsd/xdr"
)

// maxGrowth is how many bytes longer than its call a UDP reply may be, because the source
// address can be forged. It is enough for a file handle or an IPv6 address, not for a list.
const maxGrowth = 64

// ServeDatagram executes a call that arrived over UDP and returns the reply, or nil if none
// must be sent. A reply that would exceed the call by more than 64 bytes becomes SYSTEM_ERR,
// which makes clients use TCP. RPCSEC_GSS is refused. The caller limits concurrency.
func (s *Server) ServeDatagram(request []byte, local, remote netip.AddrPort) []byte {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.wg.Add(1) // until the Conn ends
	s.mu.Unlock()
	c := newConn(s, datagramConn{local, remote})
	defer c.endReading(ErrClosed)

	call := &Call{Args: xdr.NewDecoder(request), Conn: c, ctx: s.ctx}
	v, auth := decodeCall(call, new(AuthSys))
	if v == malformed || v == wrongObject {
		return nil
	}
	s.stats.calls.Add(1)
	if v != dispatch {
		s.stats.rejected.Add(1)
		denial := xdr.NewEncoder(make([]byte, markSize, replyHeader))
		encodeDenied(denial, call.XID, v, auth)
		return denial.Bytes()
	}
	results, stat := xdr.NewEncoder(nil), ProgUnavail
	defer results.Release()
	if slices.ContainsFunc(s.cfg.Programs, func(p Program) bool { return p.UDP && p.Number == call.Program }) {
		stat = s.dispatch(call, results)
	} else {
		s.stats.rejected.Add(1)
	}
	if c.Err() != nil || s.ctx.Err() != nil {
		return nil
	}
	if replyHeader-markSize+results.Len() > len(request)+maxGrowth {
		results.Truncate(0)
		stat = SystemErr
	}
	reply := results.AppendTo(make([]byte, replyHeader, replyHeader+results.Len()))
	putReplyHeader(reply, 0, call.XID, stat)
	return reply[markSize:]
}

// Datagram reports whether c stands for one UDP call. Its addresses are then *net.UDPAddr,
// Close drops the reply, and calls to the peer fail.
func (c *Conn) Datagram() bool {
	_, ok := c.nc.(datagramConn)
	return ok
}

// A datagramConn carries the addresses of a UDP call and no data.
type datagramConn struct{ local, remote netip.AddrPort }

func (d datagramConn) LocalAddr() net.Addr            { return net.UDPAddrFromAddrPort(d.local) }
func (d datagramConn) RemoteAddr() net.Addr           { return net.UDPAddrFromAddrPort(d.remote) }
func (datagramConn) Read([]byte) (int, error)         { return 0, errors.ErrUnsupported }
func (datagramConn) Write([]byte) (int, error)        { return 0, errors.ErrUnsupported }
func (datagramConn) Close() error                     { return nil }
func (datagramConn) SetDeadline(time.Time) error      { return nil }
func (datagramConn) SetReadDeadline(time.Time) error  { return nil }
func (datagramConn) SetWriteDeadline(time.Time) error { return nil }

// Marshal returns the call as a datagram: without a record mark, and with r.XID as it is.
func (r *Request) Marshal() []byte {
	e := xdr.NewEncoder(nil)
	defer e.Release()
	encodeCall(e, r.XID, r)
	if r.Encode != nil {
		r.Encode(e)
	}
	return e.AppendTo(nil)
}

// ParseReply decodes a reply without a record mark. One other than SUCCESS is a *CallError.
func ParseReply(message []byte) (xid uint32, results *xdr.Decoder, err error) {
	d := xdr.NewDecoder(message)
	if xid = d.Uint32(); d.Uint32() != msgReply {
		return xid, nil, errBadHeader
	}
	return xid, d, decodeReply(d)
}
