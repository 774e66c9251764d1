package oncrpc

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"

	"github.com/hawserfs/hawser/nfsd/xdr"
)

// ErrNoTLS means that the server declined the AUTH_TLS probe or the ALPN protocol.
var ErrNoTLS = errors.New("oncrpc: the server does not offer RPC-with-TLS")

// StartTLS upgrades a new client connection to TLS 1.3 (RFC 9289) and returns the
// connection to pass to Server.Attach. It never falls back to cleartext: on an error it
// closes nc. A server's rejection of the client certificate shows only on the first read.
func StartTLS(ctx context.Context, nc net.Conn, program, version uint32, cfg *tls.Config) (*tls.Conn, error) {
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	tc, err := connectTLS(nc, program, version, cfg)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = nc.Close()
		return nil, err
	}
	return tc, nil
}

func connectTLS(nc net.Conn, program, version uint32, cfg *tls.Config) (*tls.Conn, error) {
	xid := rand.Uint32()
	e := xdr.NewEncoder(make([]byte, markSize, markSize+probeSize))
	encodeCall(e, xid, &Request{Program: program, Version: version, Cred: Cred{Flavor: AuthTLS}})
	if err := writeRecord(nc, e); err != nil {
		return nil, err
	}
	if err := readProbeReply(nc, xid); err != nil {
		return nil, err
	}
	tc := tls.Client(nc, restrictTLS(cfg))
	if err := tc.Handshake(); err != nil {
		return nil, err
	}
	if tc.ConnectionState().NegotiatedProtocol != alpnProtocol {
		return nil, ErrNoTLS
	}
	return tc, nil
}

// readProbeReply reads exactly one record and returns nil if it offers TLS.
func readProbeReply(r io.Reader, xid uint32) error {
	var buf [replyHeader + maxAuthBody + 8]byte
	size := 0
	for last := false; !last; {
		var mark uint32
		if err := binary.Read(r, binary.BigEndian, &mark); err != nil {
			return err
		}
		n := int(mark &^ lastFrag)
		last = mark&lastFrag != 0
		if n > len(buf)-size || n == 0 && !last {
			return errBadRecord
		}
		if _, err := io.ReadFull(r, buf[size:size+n]); err != nil {
			return err
		}
		size += n
	}
	d := xdr.NewDecoder(buf[:size])
	if d.Uint32() != xid || d.Uint32() != msgReply {
		return errBadHeader
	}
	if d.Uint32() != msgAccepted || Flavor(d.Uint32()) != AuthNone || d.String(maxAuthBody) != startTLSToken {
		return ErrNoTLS
	}
	return nil
}
