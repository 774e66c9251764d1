package peer

import (
	"context"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
)

// FullSize is the size of a message that fills the largest packet of an Ethernet, which is a
// jumbo frame of up to 9,216 bytes.
const FullSize = 10 << 10

// padding is the body of a full-size message.
var padding = make([]byte, FullSize)

// wantFullSize, as the head of a call to ServiceFullSize, asks for a full-size reply.
const wantFullSize = 1

// A Probe is a temporary connection that tests the path to a node. A lost packet stalls everything
// behind it on its connection, so other calls do not share this one. It opens even if the path
// drops large packets.
type Probe struct{ conn *clientConn }

// DialProbe opens a probe. The caller must close it.
func (e *Endpoint) DialProbe(ctx context.Context, addr string) (*Probe, error) {
	conn, a, err := e.dial(ctx, addr, useCalls, 0, smallHandshake)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrUnreachable, addr, err)
	}
	c, ok := newClientConn(e, new(connSlot), addr, conn, &a)
	if !ok {
		return nil, ErrClosed
	}
	return &Probe{c}, nil
}

// Close closes the probe's connection.
func (p *Probe) Close() { p.conn.fail(ErrClosed) }

// SendFullSize sends a full-size message, and waits for a small reply.
func (p *Probe) SendFullSize(ctx context.Context) error { return p.Send(ctx, padding) }

// Send sends up to MaxBody bytes, which the other node discards, and waits for a small reply.
func (p *Probe) Send(ctx context.Context, data []byte) error {
	return p.exchange(ctx, nil, [][]byte{data})
}

// ReceiveFullSize asks for a full-size message, and waits for it.
func (p *Probe) ReceiveFullSize(ctx context.Context) error {
	return p.exchange(ctx, []byte{wantFullSize}, nil)
}

func (p *Probe) exchange(ctx context.Context, head []byte, body [][]byte) error {
	response, err := p.call(ctx, ServiceFullSize, cluster.ClusterGroup, head, body)
	if err == nil {
		response.Release()
	}
	return err
}

func (p *Probe) call(ctx context.Context, s Service, g cluster.GroupID, head []byte, body [][]byte) (*Response, error) {
	h, size, err := requestHeader(ctx, s, g, head, body)
	if err != nil {
		return nil, err
	}
	return p.conn.call(ctx, nil, &h, nil, head, body, size)
}

// serveFullSize handles ServiceFullSize on every endpoint.
func serveFullSize(_ context.Context, req *Request) (Reply, error) {
	if len(req.Head) == 1 && req.Head[0] == wantFullSize {
		return Reply{Body: [][]byte{padding}}, nil
	}
	return Reply{}, nil
}
