package pki

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Credentials authenticate a member and its peers under one version of the trust record.
// They implement peer.Security and are safe for concurrent use.
type Credentials struct {
	self  cluster.NodeID
	key   *Key
	ca    authority
	trust cluster.Trust
	cert  atomic.Pointer[tls.Certificate]
}

// Open returns the credentials of a node that t lists, with a new certificate.
func Open(self cluster.NodeID, key *Key, t cluster.Trust) (*Credentials, error) {
	own, _ := t.Node(self)
	ca, err := unwrapAuthority(key, t.CA, own.WrappedCA)
	if err != nil {
		return nil, err
	}
	c := &Credentials{self: self, key: key, ca: ca, trust: t}
	return c, c.Renew()
}

// With returns the same key and certificate under a later version of the trust record,
// which must have the same CA.
func (c *Credentials) With(t cluster.Trust) *Credentials {
	next := &Credentials{self: c.self, key: c.key, ca: c.ca, trust: t}
	next.cert.Store(c.cert.Load())
	return next
}

// Trust returns the trust record, which the caller must not modify.
func (c *Credentials) Trust() cluster.Trust { return c.trust }

// TrustVersion returns the version of the trust record.
func (c *Credentials) TrustVersion() uint64 { return c.trust.Version }

// Mode returns the cluster's TLS mode.
func (c *Credentials) Mode() cluster.TLSMode { return c.trust.Mode }

// WrapCA encrypts the CA's key for the node with the given public key.
func (c *Credentials) WrapCA(public []byte) ([]byte, error) { return c.ca.wrap(public) }

// Renew replaces the node's certificate.
func (c *Credentials) Renew() error {
	cert, err := c.ca.issue(c.self, c.key)
	if err == nil {
		c.cert.Store(cert)
	}
	return err
}

// Certificate returns the node's certificate. It first renews one that is due, or that
// was issued before the clock was set back.
func (c *Credentials) Certificate() (*tls.Certificate, error) {
	leaf, now := c.cert.Load().Leaf, time.Now()
	if now.After(leaf.NotAfter.Add(-renewBefore)) || now.Before(leaf.NotBefore.Add(clockSkew)) {
		if err := c.Renew(); err != nil {
			return nil, err
		}
	}
	return c.cert.Load(), nil
}

// Verify checks that the cluster's CA issued cert and that cert is valid now.
// During a rotation it accepts either CA.
func (c *Credentials) Verify(cert *x509.Certificate) error {
	if other, err := x509.ParseCertificate(c.trust.OtherCA); err == nil && verify(cert, other) == nil {
		return nil
	}
	return verify(cert, c.ca.cert)
}

// Authorize checks that cert has the key of the member that it names.
func (c *Credentials) Authorize(cert *x509.Certificate) error {
	if n, _ := c.trust.Node(cluster.NodeID(cert.Subject.CommonName)); !Certifies(cert, n.Key) && !Certifies(cert, n.OtherKey) {
		return fmt.Errorf("the key of node %q does not belong to a current member", cert.Subject.CommonName)
	}
	return nil
}

// Superseded reports whether cert has a key that a rotation has replaced, but not yet retired.
func (c *Credentials) Superseded(cert *x509.Certificate) bool {
	if c.trust.Rotation != cluster.RotationSwitched {
		return false
	}
	n, _ := c.trust.Node(cluster.NodeID(cert.Subject.CommonName))
	return Certifies(cert, n.OtherKey)
}
