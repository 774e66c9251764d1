package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// ErrTLSRejected means that the server ended the connection with a TLS alert, usually
// because it does not accept the client certificate. The request is not retried.
var ErrTLSRejected = errors.New("client: the server rejected the TLS session")

// startTLS upgrades nc if Options.TLS is set. It closes nc on an error.
func (c *Client) startTLS(ctx context.Context, nc net.Conn) (net.Conn, error) {
	cfg := c.opt.TLS
	if cfg == nil {
		return nc, nil
	}
	if cfg.ServerName == "" {
		cfg = cfg.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(c.addr) // the handshake reports a missing name
	}
	tc, err := oncrpc.StartTLS(ctx, nc, proto.Program, proto.Version, cfg)
	switch alert := tlsAlert(err); {
	case alert != nil:
		return nil, alert
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, oncrpc.ErrClosed // possibly a failover, so retry
	case err != nil:
		return nil, err
	}
	return tc, nil
}

// tlsAlert returns ErrTLSRejected if err is an alert from the server, and otherwise nil.
func tlsAlert(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return fmt.Errorf("%w: %w", ErrTLSRejected, op.Err)
	}
	return nil
}
