package group

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
)

// transportTimeout bounds one Raft call. A snapshot transfer may stall for this long
// (snapshotwatch.go).
const transportTimeout = 10 * time.Second

// A streamLayer carries Raft's connections over the node's peer endpoint. Raft uses a node's
// name as its address.
type streamLayer struct {
	net.Listener
	group   cluster.GroupID
	self    cluster.NodeID
	peer    *peer.Endpoint
	resolve func(cluster.NodeID) (string, bool)

	ended chan struct{}                             // closed by Close
	gone  atomic.Pointer[func(from cluster.NodeID)] // called when an incoming connection has closed

	serveAppends func(conn io.ReadWriteCloser, leader cluster.NodeID) error // set before the first Accept

	mute mute

	mu     sync.Mutex
	conns  map[*trackedConn]struct{}
	closed bool
}

func newStreamLayer(cfg *Config) *streamLayer {
	return &streamLayer{
		Listener: cfg.Peer.Streams(cfg.Channel), group: cfg.Channel, self: cfg.Self, peer: cfg.Peer,
		resolve: cfg.Resolve, ended: make(chan struct{}), conns: make(map[*trackedConn]struct{}),
	}
}

// A trackedConn is closed together with its layer, because Raft leaves idle connections open.
type trackedConn struct {
	net.Conn
	layer *streamLayer
	from  cluster.NodeID // the node that dialed; "" for an outgoing connection
}

// Close closes the connection.
func (c *trackedConn) Close() error {
	c.layer.mu.Lock()
	_, open := c.layer.conns[c]
	delete(c.layer.conns, c)
	open = open && !c.layer.closed
	c.layer.mu.Unlock()
	err := c.Conn.Close()
	if gone := c.layer.gone.Load(); gone != nil && open && c.from != "" {
		(*gone)(c.from)
	}
	return err
}

func (l *streamLayer) track(conn net.Conn, from cluster.NodeID) (*trackedConn, error) {
	c := &trackedConn{Conn: conn, layer: l, from: from}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	l.conns[c] = struct{}{}
	return c, nil
}

// Accept waits for a connection from another member.
func (l *streamLayer) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	tracked, err := l.track(conn, peer.StreamNode(conn))
	if err != nil {
		return nil, err
	}
	return &acceptedConn{trackedConn: tracked}, nil
}

// Dial connects to another member, and keeps trying until the timeout. After a failed call Raft
// backs off for up to ten seconds, which would leave a restarted member without a leader for
// that long.
func (l *streamLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for {
		conn, err := l.dialTracked(ctx, cluster.NodeID(to))
		if err == nil {
			return conn, nil
		}
		select {
		case <-time.After(redialEvery):
		case <-ctx.Done():
			return nil, err
		case <-l.ended:
			return nil, net.ErrClosed
		}
	}
}

// redialEvery is the pause between attempts to reach a member.
const redialEvery = 100 * time.Millisecond

func (l *streamLayer) dialTracked(ctx context.Context, to cluster.NodeID) (*trackedConn, error) {
	conn, err := l.dial(ctx, to)
	if err != nil {
		return nil, err
	}
	return l.track(conn, "")
}

func (l *streamLayer) dial(ctx context.Context, to cluster.NodeID) (net.Conn, error) {
	addr, ok := l.resolve(to)
	if !ok {
		return nil, fmt.Errorf("no known address for node %s", to)
	}
	conn, err := l.peer.DialStream(ctx, addr, l.group)
	if err != nil {
		return nil, err
	}
	// A node that took over another's address lacks the other's log, so it must not vote or
	// acknowledge in its name.
	if node := peer.StreamNode(conn); node != to {
		_ = conn.Close()
		return nil, fmt.Errorf("expected node %s at %s, but found node %s", to, addr, node)
	}
	return conn, nil
}

// closeFrom closes the connections that a member has dialed.
func (l *streamLayer) closeFrom(id cluster.NodeID) {
	l.mu.Lock()
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, c := range conns {
		if c.from == id {
			_ = c.Close()
		}
	}
}

// Close stops accepting and closes every connection.
func (l *streamLayer) Close() error {
	err := l.Listener.Close()
	l.mu.Lock()
	if !l.closed {
		close(l.ended)
	}
	l.closed = true
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, c := range conns {
		err = errors.Join(err, c.Close())
	}
	return err
}

// Addr returns the node's name.
func (l *streamLayer) Addr() net.Addr { return nodeAddr(l.self) }

// A nodeAddr is a node's name as an address.
type nodeAddr cluster.NodeID

// Network returns "hawser".
func (nodeAddr) Network() string { return "hawser" }

// String returns the node's name.
func (a nodeAddr) String() string { return string(a) }
