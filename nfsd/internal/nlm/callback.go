package nlm

import (
	"context"
	"crypto/rand"
	"net/netip"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/nfsd/internal/portmap"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

const (
	callbackTimeout = 3 * time.Second // for connecting, and again for the answer
	maxIdleConns    = 128
	maxSending      = 256 // results of asynchronous calls in flight, half of them to one host
)

// A Conn is a connection to a client's lock manager.
type Conn interface {
	Call(ctx context.Context, proc uint32, args []byte) (*xdr.Decoder, error)
	Send(ctx context.Context, proc uint32, args []byte) error
	Close() error
}

// A Route is the reverse of the path that a request took. Linux accepts a grant only
// from the address that it called.
type Route struct {
	Network     string // "tcp" or "udp"
	Local, Host netip.Addr
}

func (c *claim) route() Route {
	if c.datagram {
		return Route{"udp", c.server, c.Addr}
	}
	return Route{"tcp", c.server, c.Addr}
}

// A Dialer connects to a client's lock manager.
type Dialer func(context.Context, Route) (Conn, error)

// Dial is the Dialer that asks the client's portmapper.
func Dial(ctx context.Context, r Route) (Conn, error) {
	conn, err := portmap.Dial(ctx, r.Network, r.Local, r.Host, program, version)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// callbacks calls clients' lock managers. It reuses connections, because a contended
// lock would otherwise exhaust the reserved ports.
type callbacks struct {
	dial    Dialer
	sending *ioqueue.Slots[netip.Addr]

	mu      sync.Mutex
	idle    map[Route]Conn // nil after close
	pending map[grantID]chan status
}

// A grantID matches a GRANTED_RES to its GRANTED_MSG.
type grantID struct {
	host   netip.Addr
	cookie string
}

func newCallbacks(dial Dialer) *callbacks {
	return &callbacks{dial: dial, sending: ioqueue.NewSlots[netip.Addr](maxSending), idle: map[Route]Conn{}, pending: map[grantID]chan status{}}
}

// with calls fn with a connection to a client that has just responded.
func (c *callbacks) with(ctx context.Context, r Route, fn func(Conn) error) error {
	conn, err := c.connect(ctx, r)
	if err != nil {
		return err
	}
	if err = fn(conn); err != nil || !c.keep(r, conn) {
		_ = conn.Close()
	}
	return err
}

func (c *callbacks) connect(ctx context.Context, r Route) (Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, callbackTimeout)
	defer cancel()
	c.mu.Lock()
	conn := c.idle[r]
	delete(c.idle, r)
	c.mu.Unlock()
	if conn != nil && ping(ctx, conn) == nil {
		return conn, nil
	}
	conn, err := c.dial(ctx, r)
	if err != nil {
		return nil, err
	}
	return conn, ping(ctx, conn)
}

// ping closes conn if the client does not respond.
func ping(ctx context.Context, conn Conn) error {
	_, err := conn.Call(ctx, procNull, nil)
	if err != nil {
		_ = conn.Close()
	}
	return err
}

func (c *callbacks) keep(r Route, conn Conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	ok := c.idle != nil && c.idle[r] == nil && len(c.idle) < maxIdleConns
	if ok {
		c.idle[r] = conn
	}
	return ok
}

func (c *callbacks) closeIdle() { c.replaceIdle(map[Route]Conn{}) }

func (c *callbacks) close() { c.replaceIdle(nil) }

func (c *callbacks) replaceIdle(next map[Route]Conn) {
	c.mu.Lock()
	old := c.idle
	c.idle = next
	c.mu.Unlock()
	for _, conn := range old {
		_ = conn.Close()
	}
}

// send makes a one-way call.
func (c *callbacks) send(ctx context.Context, r Route, proc uint32, args []byte) error {
	if !c.sending.Take(r.Host) {
		return cluster.EAGAIN
	}
	defer c.sending.Release(r.Host)
	ctx, cancel := context.WithTimeout(ctx, callbackTimeout)
	defer cancel()
	return c.with(ctx, r, func(conn Conn) error { return conn.Send(ctx, proc, args) })
}

// granted offers a lock and returns the client's answer. After an error the client may
// or may not have accepted. The offer is sent only once, since a client that accepted it
// would refuse a retransmission; over UDP that requires the one-way form.
func (c *callbacks) granted(ctx context.Context, conn Conn, lock *claim) (status, error) {
	ctx, cancel := context.WithTimeout(ctx, callbackTimeout)
	defer cancel()
	id := grantID{lock.Addr, rand.Text()[:8]} // old clients take no longer cookie
	var e xdr.Encoder
	e.String(id.cookie)
	e.Bool(lock.exclusive)
	lock.encodeLock(&e)
	if lock.async || lock.datagram {
		return c.grantedMsg(ctx, conn, id, e.Bytes())
	}
	d, err := conn.Call(ctx, procGranted, e.Bytes())
	if err != nil {
		return failed, err
	}
	d.Opaque(maxNetobj)
	return status(d.Uint32()), d.Err()
}

func (c *callbacks) grantedMsg(ctx context.Context, conn Conn, id grantID, args []byte) (status, error) {
	answer := make(chan status, 1)
	c.mu.Lock()
	c.pending[id] = answer
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.pending, id)
	}()
	if err := conn.Send(ctx, procGrantedMsg, args); err != nil {
		return failed, err
	}
	select {
	case st := <-answer:
		return st, nil
	case <-ctx.Done():
		return failed, ctx.Err()
	}
}

// answered handles GRANTED_RES.
func (c *callbacks) answered(host netip.Addr, cookie string, st status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case c.pending[grantID{host, cookie}] <- st:
	default: // unknown, late or duplicate
	}
}
