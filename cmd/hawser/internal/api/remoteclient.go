package api

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/textfile"
)

// serverDialTimeout bounds the connection and the handshake with one server.
const serverDialTimeout = 5 * time.Second

// ServerConfig locates the remote admin API of a cluster. The files are read for each request,
// so that they can be replaced while a client runs.
type ServerConfig struct {
	URLs      string // one or more of https://HOST[:PORT], separated by commas
	TokenFile string
	CAFile    string // empty: the system's certificate authorities
}

// DialServer returns a client of the remote admin API. It sends each request once, to the first
// server that completes a handshake. After a server has failed, it starts with the next one.
func DialServer(c ServerConfig) (*Client, error) {
	s := &serverList{caFile: c.CAFile}
	for url := range strings.SplitSeq(c.URLs, ",") {
		host := strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(url), "https://"), "/")
		addr, err := parse.Address(host, parse.APIPort)
		if err != nil || strings.ContainsAny(host, "/@") {
			return nil, fmt.Errorf("invalid server %q: use https://HOST or https://HOST:PORT", url)
		}
		s.addrs = append(s.addrs, addr)
	}
	authorize := func(h http.Header) error {
		secret, err := readSecret(c.TokenFile)
		h.Set("Authorization", "Bearer "+secret)
		return err
	}
	return newClient(c.URLs, headerTransport{s, authorize}), nil
}

// An unsentError explains why a request reached no server.
type unsentError struct{ text string }

func (e *unsentError) Error() string { return e.text }

func unsent(format string, args ...any) error { return &unsentError{fmt.Sprintf(format, args...)} }

func readSecret(file string) (string, error) {
	text, err := os.ReadFile(file)
	secret := strings.TrimSpace(textfile.Decode(text))
	switch {
	case strings.HasPrefix(file, APITokenPrefix) && err != nil:
		return "", unsent("a token was given in place of the name of its file")
	case err != nil:
		return "", unsent("failed to read the API token: %v", err)
	case !strings.HasPrefix(secret, APITokenPrefix) || strings.ContainsFunc(secret, unicode.IsControl):
		return "", unsent("%s does not hold an API token: create one with `hawser token create`", file)
	}
	return secret, nil
}

// A serverList is a transport that fails over between servers.
type serverList struct {
	addrs  []string
	caFile string
	first  atomic.Int32 // the index of the server to try first
}

func (s *serverList) RoundTrip(r *http.Request) (*http.Response, error) {
	conn, i, err := s.dial(r.Context())
	if err != nil {
		return nil, err
	}
	// Without connection reuse, the transport never repeats a request.
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	response, err := transport.RoundTrip(r)
	if err != nil {
		_ = conn.Close() // the transport may not have taken it
	}
	if err != nil || response.StatusCode == (failure{Errno: cluster.EAGAIN}).status() {
		i = (i + 1) % len(s.addrs)
	}
	s.first.Store(int32(i))
	return response, err
}

// dial returns a connection, and the index of its server.
func (s *serverList) dial(ctx context.Context) (net.Conn, int, error) {
	d := tls.Dialer{NetDialer: &net.Dialer{Timeout: serverDialTimeout}, Config: &tls.Config{}}
	if s.caFile != "" {
		pem, err := os.ReadFile(s.caFile)
		if err != nil {
			return nil, 0, unsent("failed to read the servers' CA: %v", err)
		}
		if d.Config.RootCAs = x509.NewCertPool(); !d.Config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, 0, unsent("%s holds no certificate in PEM format", s.caFile)
		}
	}
	var reasons []string
	remedy := "check that listen.api is set there"
	first := int(s.first.Load())
	for n := range s.addrs {
		i := (first + n) % len(s.addrs)
		conn, err := d.DialContext(ctx, "tcp", s.addrs[i])
		if err == nil {
			return conn, i, nil
		}
		if errors.As(err, new(*tls.CertificateVerificationError)) {
			remedy = "pass the CA of api.tls_cert with --server-ca, and use a name that the certificate has"
		}
		reasons = append(reasons, fmt.Sprintf("%s (%v)", s.addrs[i], err))
	}
	return nil, 0, unsent("cannot connect to %s: %s", strings.Join(reasons, " or "), remedy)
}

// A headerTransport sets headers in each request.
type headerTransport struct {
	next http.RoundTripper
	set  func(http.Header) error
}

func (t headerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if err := t.set(r.Header); err != nil {
		return nil, err
	}
	return t.next.RoundTrip(r)
}
