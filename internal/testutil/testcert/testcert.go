// Package testcert issues X.509 certificates for tests.
package testcert

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"
	"time"
)

// A Cert is a certificate with its private key.
type Cert struct {
	tls.Certificate
	CertPEM, KeyPEM []byte
}

// NewCA returns a self-signed certificate authority.
func NewCA(t testing.TB) *Cert {
	t.Helper()
	c := template("test CA")
	c.IsCA, c.KeyUsage = true, x509.KeyUsageCertSign
	return sign(t, c, nil)
}

// Issue returns a client and server certificate for a host name or IP address.
// The edits modify it before ca signs it.
func (ca *Cert) Issue(t testing.TB, host string, edits ...func(*x509.Certificate)) *Cert {
	t.Helper()
	c := template(host)
	if ip := net.ParseIP(host); ip != nil {
		c.IPAddresses = []net.IP{ip}
	} else {
		c.DNSNames = []string{host}
	}
	for _, edit := range edits {
		edit(c)
	}
	return sign(t, c, ca)
}

// Config returns a configuration for a client or server that trusts ca and presents own,
// which may be nil. A server verifies client certificates but does not require them.
func (ca *Cert) Config(own *Cert) *tls.Config {
	pool := x509.NewCertPool()
	pool.AddCert(ca.Leaf)
	cfg := &tls.Config{RootCAs: pool, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven}
	if own != nil {
		cfg.Certificates = []tls.Certificate{own.Certificate}
	}
	return cfg
}

func template(name string) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
		NotBefore: time.Now().AddDate(0, 0, -1), NotAfter: time.Now().AddDate(1, 0, 0),
	}
}

func sign(t testing.TB, c *x509.Certificate, ca *Cert) *Cert {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(err)
	issuer := tls.Certificate{Leaf: c, PrivateKey: key}
	if ca != nil {
		issuer = ca.Certificate
	}
	der, err := x509.CreateCertificate(rand.Reader, c, issuer.Leaf, key.Public(), issuer.PrivateKey)
	must(err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	must(err)
	out := &Cert{
		CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		KeyPEM:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}
	out.Certificate, err = tls.X509KeyPair(out.CertPEM, out.KeyPEM)
	must(err)
	return out
}
