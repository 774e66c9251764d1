package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hawserfs/hawser/cluster"
)

// Security authenticates an endpoint and its peers with mutual TLS 1.3. A certificate's
// common name is the node's name. The methods must be safe for concurrent use.
type Security interface {
	Mode() cluster.TLSMode
	// Certificate returns the endpoint's own certificate.
	Certificate() (*tls.Certificate, error)
	// Verify checks the issuer and validity period of a peer's certificate, once per connection.
	Verify(*x509.Certificate) error
	// Authorize checks that a verified certificate belongs to a current member. It is
	// called repeatedly for open connections and must be fast.
	Authorize(*x509.Certificate) error
}

// A rotatingSecurity can replace the keys of the nodes.
type rotatingSecurity interface {
	// Superseded reports whether a certificate is still accepted, but will soon be refused.
	Superseded(*x509.Certificate) bool
}

// A versionedSecurity authorizes the keys that a numbered record lists.
type versionedSecurity interface {
	TrustVersion() uint64
}

var (
	errPlaintext  = errors.New("the cluster requires TLS")
	errSuperseded = errors.New("the connection was replaced with one that uses the new keys")
)

const (
	tlsHandshakeRecord = 22 // the first byte from a TLS client; a hello starts with 'H'
	// drainTicks of PingInterval bound the calls in flight on a replaced connection.
	drainTicks = 15
)

// SetSecurity replaces Config.Security and closes the connections that s refuses.
func (e *Endpoint) SetSecurity(s Security) {
	e.security.Store(&s)
	for _, c := range e.liveConns() {
		e.enforce(c)
	}
}

// Plaintext returns the number of open connections that Security does not protect.
func (e *Endpoint) Plaintext() (n int) {
	for _, c := range e.liveConns() {
		if peerCertificate(c.transport()) == nil {
			n++
		}
	}
	return n
}

// Superseded returns the number of open connections that use a key which a rotation has replaced.
func (e *Endpoint) Superseded() (n int) {
	for _, c := range e.liveConns() {
		if e.superseded(c.transport()) {
			n++
		}
	}
	return n
}

func (e *Endpoint) superseded(conn net.Conn) bool {
	c, secure := conn.(*tlsConn)
	s, rotates := e.currentSecurity().(rotatingSecurity)
	return secure && rotates && (s.Superseded(c.peer) || c.own != nil && s.Superseded(c.own))
}

func (e *Endpoint) currentSecurity() Security { return *e.security.Load() }

func (e *Endpoint) tlsMode() cluster.TLSMode {
	if s := e.currentSecurity(); s != nil {
		return s.Mode()
	}
	return cluster.TLSOff
}

// peerCertificate returns nil for a plaintext connection.
func peerCertificate(conn net.Conn) *x509.Certificate {
	if c, ok := conn.(*tlsConn); ok {
		return c.peer
	}
	return nil
}

// authorize checks that a connection may stay open.
func (e *Endpoint) authorize(conn net.Conn) error {
	if cert := peerCertificate(conn); cert != nil {
		return e.currentSecurity().Authorize(cert)
	}
	if e.tlsMode() == cluster.TLSRequired {
		return errPlaintext
	}
	return nil
}

// enforce closes a connection that is no longer authorized. It also runs after a
// connection is registered, since SetSecurity misses those in their handshake.
func (e *Endpoint) enforce(c liveConn) {
	if err := e.authorize(c.transport()); err != nil {
		c.fail(err)
	}
}

// authenticate checks a new connection whose hello names node.
func (e *Endpoint) authenticate(conn net.Conn, node cluster.NodeID) error {
	if cert := peerCertificate(conn); cert != nil {
		if err := e.currentSecurity().Verify(cert); err != nil {
			return err
		}
		if cert.Subject.CommonName != string(node) {
			return fmt.Errorf("node %q presented the certificate of %q", node, cert.Subject.CommonName)
		}
	}
	return e.authorize(conn)
}

// trustVersion returns the version of the record of trusted keys, or 0 if there is none.
func (e *Endpoint) trustVersion() uint64 {
	if s, ok := e.currentSecurity().(versionedSecurity); ok {
		return s.TrustVersion()
	}
	return 0
}

// explainUnlisted tells a refused dialer if its certificate is valid, but the record of trusted
// keys lacks its key. If that record is newer than its own, it was removed. Otherwise this node has
// not heard of its join yet.
func (e *Endpoint) explainUnlisted(conn net.Conn, answer *hello) {
	cert, s := peerCertificate(conn), e.currentSecurity()
	if answer.status != helloUntrusted || cert == nil || e.trustVersion() == 0 {
		return
	}
	if s.Verify(cert) == nil && s.Authorize(cert) != nil {
		answer.status, answer.bytes = helloUnlisted, e.trustVersion()
	}
}

// outdated returns why a dialed connection is to be replaced, or nil.
func (e *Endpoint) outdated(conn net.Conn) error {
	switch {
	case e.tlsMode() >= cluster.TLSPreferred && peerCertificate(conn) == nil:
		return errPlaintext
	case e.superseded(conn):
		return errSuperseded
	}
	return nil
}

// drain runs at each tick. It sends new calls to another connection, and closes this one
// when it is idle. It waits one tick for callers that have already chosen it.
func (c *clientConn) drain(reason error) {
	c.slot.cur.CompareAndSwap(c, nil)
	if c.draining++; c.draining > drainTicks || c.draining > 1 && len(c.free) == cap(c.free) {
		c.fail(reason)
	}
}

// tlsConfig proves only that the peer owns the key of its certificate. The endpoint calls
// authenticate on the peer's hello, so that a refusal can give its reason.
func (e *Endpoint) tlsConfig() *tls.Config {
	s := e.currentSecurity()
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Certificate() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return s.Certificate() },
		ClientAuth:           tls.RequireAnyClientCert,
		InsecureSkipVerify:   true,

		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	}
}

// smallHandshake is a key exchange whose messages fit a packet of 1,500 bytes. The default one
// also resists quantum computers, and its messages do not. A Probe carries nothing secret.
var smallHandshake = []tls.CurveID{tls.CurveP256}

// dialTLS runs the dialer's side of the TLS handshake. Nil curves select the default key exchange.
func (e *Endpoint) dialTLS(ctx context.Context, conn net.Conn, curves []tls.CurveID) (*tlsConn, error) {
	conf := e.tlsConfig()
	conf.CurvePreferences = curves
	own, err := conf.GetClientCertificate(nil)
	if err != nil {
		return nil, err
	}
	c, err := handshake(ctx, conn, nil, tls.Client, conf)
	if err == nil {
		c.own = own.Leaf
	}
	return c, err
}

// acceptTLS completes the TLS handshake if the dialer starts one. It returns the
// connection to use and the reader for the hello. A plaintext connection is not wrapped,
// which would disable writev and sendfile.
func (e *Endpoint) acceptTLS(ctx context.Context, conn net.Conn) (net.Conn, io.Reader, error) {
	if e.tlsMode() == cluster.TLSOff {
		return conn, conn, nil
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return conn, nil, err
	}
	if first[0] != tlsHandshakeRecord {
		return conn, io.MultiReader(bytes.NewReader(first), conn), nil
	}
	conf := e.tlsConfig()
	conf.NextProtos = []string{enrollProtocol}
	secure, err := handshake(ctx, conn, first, tls.Server, conf)
	if err != nil {
		return conn, nil, err
	}
	return secure, secure, nil
}
