package peer

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
)

// enrollProtocol is the ALPN name for connections from nodes that are not members yet.
const enrollProtocol = "hawser-join/1"

// An Enrollment runs one side of the exchange that admits a node to a secure cluster.
// The connection reaches no service or stream, and is closed when the function returns.
type Enrollment func(context.Context, *tls.Conn) error

// HandleEnrollment makes serve answer joining nodes. Their certificates are not verified,
// and the connection has a deadline of Config.DialTimeout that serve may extend.
func (e *Endpoint) HandleEnrollment(serve Enrollment) { e.enrollment.Store(&serve) }

// serveEnrollment serves conn and returns true if conn is from a joining node.
func (e *Endpoint) serveEnrollment(conn net.Conn) bool {
	c, ok := conn.(*tlsConn)
	if !ok || c.ConnectionState().NegotiatedProtocol != enrollProtocol {
		return false
	}
	if serve := e.enrollment.Load(); serve != nil {
		if err := (*serve)(e.ctx, c.Conn); err != nil {
			e.cfg.Logger.Warn("refused a joining node", "addr", c.RemoteAddr().String(), "reason", err)
		}
	}
	return true
}

// Enroll connects to the enrollment handler at addr and calls run. conf must verify the server.
func (e *Endpoint) Enroll(ctx context.Context, addr string, conf *tls.Config, run Enrollment) error {
	raw, err := e.cfg.Network.Dial(ctx, addr)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	defer func() { _ = raw.Close() }()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	conf = conf.Clone()
	conf.NextProtos = []string{enrollProtocol}
	c, err := handshake(ctx, raw, nil, tls.Client, conf)
	if err != nil {
		return fmt.Errorf("%w; the address must be the listen.peer of a member of the token's secure cluster", err)
	}
	return run(ctx, c.Conn)
}
