package oncrpc

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hawserfs/hawser/nfsd/xdr"
)

// Constants of RPC-with-TLS (RFC 9289 §4.1, §7.2).
const (
	startTLSToken = "STARTTLS"
	alpnProtocol  = "sunrpc"
	probeSize     = 10 * 4 // a NULL call with an empty credential and verifier
)

// alertLinger is how long a connection stays open after a failed handshake.
const alertLinger = 2 * time.Second

var errAfterProbe = errors.New("oncrpc: cleartext data follows the AUTH_TLS probe")

// restrictTLS returns a copy of cfg that meets RFC 9289 §5.
func restrictTLS(cfg *tls.Config) *tls.Config {
	if cfg == nil {
		return nil
	}
	cfg = cfg.Clone()
	cfg.MinVersion, cfg.NextProtos = tls.VersionTLS13, []string{alpnProtocol}
	cfg.ClientAuth = max(cfg.ClientAuth, tls.RequestClientCert)
	cfg.SessionTicketsDisabled = true // every connection is verified against the current CAs
	cfg.DynamicRecordSizingDisabled = true
	if get := cfg.GetConfigForClient; get != nil {
		cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			current, err := get(hello)
			return restrictTLS(current), err
		}
	}
	return cfg
}

// isProbe reports whether record is a well-formed AUTH_TLS probe.
func isProbe(record []byte) bool {
	word := func(i int) uint32 { return binary.BigEndian.Uint32(record[4*i:]) }
	return len(record) == probeSize && word(1) == msgCall && word(2) == rpcVersion && word(5) == 0 &&
		Flavor(word(6)) == AuthTLS && word(7) == 0 && Flavor(word(8)) == AuthNone && word(9) == 0
}

// acceptTLS answers the probe x and switches the connection to TLS. It runs in the
// read loop, so no other call is read meanwhile. ReadTimeout bounds it.
func (c *Conn) acceptTLS(x *exchange) error {
	xid := x.args.Uint32()
	x.drop()
	c.readSince.Store(c.s.tick.Load())
	defer c.readSince.Store(0)

	// Cleartext calls finish first, so that none is mistaken for a protected one.
	// Taking the writer's role then queues callbacks until the handshake is over.
	c.mu.Lock()
	for !c.isClosed && (c.inflight > 0 || c.writing) {
		c.changed.Wait()
	}
	if c.isClosed {
		c.mu.Unlock()
		return ErrClosed
	}
	c.writing = true
	c.mu.Unlock()

	err := c.handshake(xid)
	if err != nil {
		c.s.stats.rejected.Add(1)
		c.s.cfg.Logger.Warn("TLS handshake failed", "peer", c.RemoteAddr(), "err", err)
		c.close(err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.flush()
	c.writing = false
	c.changed.Broadcast()
	return err
}

// handshake needs exclusive use of the source and the sink. It leaves c.nc as it is,
// so that closing the connection never waits for the peer.
func (c *Conn) handshake(xid uint32) error {
	if c.src.buffered() > 0 {
		return errAfterProbe
	}
	c.src.release()
	e := xdr.NewEncoder(make([]byte, markSize, 64))
	e.Uint32(xid)
	e.Uint32(msgReply)
	e.Uint32(msgAccepted)
	e.Uint32(uint32(AuthNone))
	e.String(startTLSToken)
	e.Uint32(uint32(Success))
	if err := writeRecord(c.nc, e); err != nil {
		return err
	}
	c.s.stats.replies.Add(1)
	tc := tls.Server(c.nc, c.s.cfg.TLS)
	if err := tc.Handshake(); err != nil {
		// A TLS 1.3 client considers the handshake complete before its certificate is verified.
		// An immediate reset can discard the alert and leave a Linux mount hanging.
		_ = c.nc.SetReadDeadline(time.Now().Add(alertLinger))
		_, _ = io.Copy(io.Discard, c.nc)
		return err
	}
	c.src, c.out = source{}, sink{}
	c.src.init(tc)
	c.out.init(tc)
	c.transport = TransportTLS
	log := c.s.cfg.Logger
	if chains := tc.ConnectionState().VerifiedChains; len(chains) > 0 {
		c.transport = TransportMTLS
		cert := chains[0][0]
		log = log.With("subject", cert.Subject.String(), "issuer", cert.Issuer.String(), "serial", cert.SerialNumber.Text(16))
	}
	log.Info("TLS session established", "peer", c.RemoteAddr(), "xprtsec", c.transport.String())
	return nil
}

// writeRecord writes e, whose prefix is reserved for the record mark.
func writeRecord(nc net.Conn, e *xdr.Encoder) error {
	putMark(e)
	segs := net.Buffers(e.AppendSegments(nil))
	_, err := segs.WriteTo(nc)
	return err
}

// tlsWriters hold the plaintext of one full TLS record each.
var tlsWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 16<<10) }}

// writeTLS coalesces segs, each of which would otherwise cost a TLS record and a system call.
func writeTLS(tc *tls.Conn, segs net.Buffers) error {
	w := tlsWriters.Get().(*bufio.Writer)
	w.Reset(tc)
	for _, seg := range segs {
		_, _ = w.Write(seg) // Flush returns the error
	}
	err := w.Flush()
	w.Reset(nil)
	tlsWriters.Put(w)
	return err
}
