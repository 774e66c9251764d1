package tlsfiles

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
)

// WarnBefore is how long before its expiry a certificate becomes a problem.
const WarnBefore = 30 * 24 * time.Hour

// A Bundle holds the certificates of one setting.
type Bundle struct {
	// Name says where they are, such as "nfs.tls_cert (/etc/hawser/nfs.pem)".
	Name string
	// Vital means that clients cannot work if the bundle is unusable.
	Vital bool

	certs []*x509.Certificate
	chain bool // a handshake needs all of them; otherwise they are CAs, of which it needs one
}

// Inspect reads the files as OpenSection does, and returns the same error. It also returns the bundles that it could read.
func Inspect(section string, p Paths) ([]Bundle, error) {
	if p.Cert == "" {
		return nil, nil
	}
	pair, cas, err := load(section, p, slog.New(slog.DiscardHandler))
	bundles := []Bundle{
		{Name: fmt.Sprintf("%s.tls_cert (%s)", section, p.Cert), certs: pair.value.chain, chain: true},
		{Name: fmt.Sprintf("%s.tls_client_ca (%s)", section, p.ClientCA), certs: cas.value.list},
	}
	return slices.DeleteFunc(bundles, func(b Bundle) bool { return len(b.certs) == 0 }), err
}

// Authorities returns the bundle of the CAs in PEM text.
func Authorities(name string, text []byte) (Bundle, error) {
	certs, err := parseCerts(text)
	return Bundle{Name: name, certs: certs}, err
}

// Problem describes the certificate that most needs attention at a time, if any does. The problem is
// critical if the bundle is vital and no handshake can succeed.
func (b Bundle) Problem(subject string, now time.Time) (_ problem.Problem, ok bool) {
	invalid := func(c *x509.Certificate) bool { return !validAt(c, now) }
	certs := slices.DeleteFunc(slices.Clone(b.certs), func(c *x509.Certificate) bool { return b.isRenewed(c, now) })
	if len(certs) == 0 {
		return problem.Problem{}, false
	}
	slices.SortStableFunc(certs, func(x, y *x509.Certificate) int { return x.NotAfter.Compare(y.NotAfter) })
	unusable := slices.ContainsFunc(certs, invalid)
	if !b.chain {
		unusable = !slices.ContainsFunc(b.certs, func(c *x509.Certificate) bool { return validAt(c, now) })
	}
	c := certs[0]
	if unusable {
		c = certs[slices.IndexFunc(certs, invalid)]
	}
	name := fmt.Sprintf("the certificate %.100q in %s", c.Subject.String(), b.Name)
	var p problem.Problem
	switch {
	case now.After(c.NotAfter):
		p = problem.CertificateInvalid.New(subject, "%s expired at %s", name, c.NotAfter.UTC().Format(time.RFC3339))
	case unusable:
		p = problem.CertificateInvalid.New(subject, "%s is not valid before %s", name, c.NotBefore.UTC().Format(time.RFC3339))
	case now.Add(WarnBefore).After(c.NotAfter):
		p = problem.CertificateExpiring.New(subject, "%s expires at %s", name, c.NotAfter.UTC().Format(time.RFC3339))
	default:
		return p, false
	}
	if !unusable || !b.Vital {
		p = p.AsWarning()
	}
	return p, true
}

func validAt(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// isRenewed reports whether the bundle has a valid certificate that takes the place of a CA's: one
// with the same name and key that lasts longer. Nothing takes the place of a server's own certificate.
func (b Bundle) isRenewed(old *x509.Certificate, now time.Time) bool {
	if b.chain && old == b.certs[0] {
		return false
	}
	return slices.ContainsFunc(b.certs, func(c *x509.Certificate) bool {
		same := bytes.Equal(c.RawSubject, old.RawSubject) && bytes.Equal(c.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo)
		return same && validAt(c, now) && c.NotAfter.After(old.NotAfter)
	})
}
