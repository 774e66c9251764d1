package tlsfiles

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
)

// TestExpiry checks which certificate of a chain or of a list of CAs is reported, and that only a
// vital bundle with which no handshake can succeed is critical.
func TestExpiry(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	cert := func(name string, fromDay, untilDay int) *x509.Certificate {
		return &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, RawSubject: []byte(name),
			NotBefore: now.AddDate(0, 0, fromDay), NotAfter: now.AddDate(0, 0, untilDay),
		}
	}
	good, soon, expired, future := cert("good", -9, 31), cert("soon", -9, 29), cert("old", -9, -1), cert("future", 1, 99)
	renewed, otherKey := cert("old", -1, 99), cert("old", -1, 99)
	otherKey.RawSubjectPublicKeyInfo = []byte("another key")
	chain := func(certs ...*x509.Certificate) Bundle { return Bundle{Vital: true, chain: true, certs: certs} }
	cas := func(certs ...*x509.Certificate) Bundle { return Bundle{Vital: true, certs: certs} }
	for name, c := range map[string]struct {
		bundle   Bundle
		severity problem.Severity // empty for no problem
		text     string
	}{
		"31 days left":          {chain(good), "", ""},
		"29 days left":          {chain(soon, good), problem.Warning, `"CN=soon" in x expires at 2030-01-30`},
		"expired":               {chain(expired, good), problem.Critical, `"CN=old" in x expired at 2029-12-31`},
		"expired issuer":        {chain(soon, expired), problem.Critical, "CN=old"},
		"not valid yet":         {chain(future, soon), problem.Critical, "not valid before 2030-01-02"},
		"renewal is not first":  {chain(expired, renewed), problem.Critical, "CN=old"},
		"not vital":             {Bundle{chain: true, certs: []*x509.Certificate{expired}}, problem.Warning, "expired"},
		"the only CA expired":   {cas(expired), problem.Critical, "expired"},
		"one of two CAs":        {cas(good, expired), problem.Warning, "CN=old"},
		"a CA for later":        {cas(good, future), "", ""},
		"a renewed CA":          {cas(expired, renewed), "", ""},
		"a CA with another key": {cas(expired, otherKey), problem.Warning, "expired"},
		"empty":                 {cas(), "", ""},
	} {
		c.bundle.Name = "x"
		p, ok := c.bundle.Problem("n1", now)
		if ok != (c.severity != "") || p.Severity != c.severity || !strings.Contains(p.Text, c.text) {
			t.Errorf("%s: got %+v, want %q with %q", name, p, c.severity, c.text)
		}
	}
}
