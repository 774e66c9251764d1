package s3

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"time"
)

const (
	dialTimeout  = 5 * time.Second
	stallTimeout = 20 * time.Second
)

// Dial opens a connection to HOST:PORT.
type Dial func(ctx context.Context, addr string) (net.Conn, error)

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
}

// newTransport returns an HTTP/1.1 transport, so that parallel requests have their own connections.
// A request fails after a silence of stall.
func newTransport(ca string, dial Dial, stall time.Duration) (*http.Transport, error) {
	if dial == nil {
		dial = dialTCP
	}
	config := &tls.Config{}
	if ca != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return nil, errors.New("the CA file has no PEM certificate")
		}
	}
	return &http.Transport{
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			c, err := dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return stallConn{c, stall}, nil
		},
		TLSClientConfig: config, MaxConnsPerHost: 256, MaxIdleConnsPerHost: 256, IdleConnTimeout: stallTimeout * 3 / 4,
		DisableCompression: true, // an object with Content-Encoding must arrive as it is stored
	}, nil
}

// A stallConn fails when no byte has moved in either direction for its timeout.
type stallConn struct {
	net.Conn
	timeout time.Duration
}

func (c stallConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // fails only if Read does too
	return c.Conn.Read(p)
}

func (c stallConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout))
	return c.Conn.Write(p)
}
