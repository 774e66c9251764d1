package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// Options configure a Client. Zero fields select the defaults.
type Options struct {
	Minor    uint32          // minor version: 1 or 2 (default 2)
	V40      bool            // use NFSv4.0 instead, which has no sessions
	Conns    int             // TCP connections (default 1)
	Slots    int             // requests in flight (default 64)
	MaxIO    int             // bytes of data in a READ or WRITE (default 1 MiB)
	Owner    []byte          // co_ownerid (default: unique to the Client)
	Verifier uint64          // co_verifier: this incarnation of the owner (default random)
	UID, GID uint32          // of the AUTH_SYS credential
	GIDs     []uint32        // its supplementary groups, at most 16
	Callback *oncrpc.Program // serves the back channel; may be nil
	// Callbacks makes the client answer its session's callbacks itself. LockWait and
	// asynchronous copies use them.
	Callbacks bool
	// CallbackAddr is where an NFSv4.0 server can call the client. By default it cannot.
	CallbackAddr CallbackAddr
	// Dial opens a connection. The default uses TCP, from a privileged port if possible. With
	// NFSv4.0, it reconnects from the same port.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// NoRetry returns DELAY and GRACE to the caller instead of retrying.
	NoRetry bool
	// Stays says that the caller follows no volume that moves. Hawser then delays the moves of
	// its pool's volumes, and names the client. Otherwise the handles of a moved volume get MOVED.
	Stays bool
	// Follows says that the caller follows volumes that move. Operations then return DELAY and GRACE,
	// so that it can ask where their volume is.
	Follows bool
	// Linux, if set, is the kernel release that the client claims to be, for tests. Hawser delegates files only to
	// recent ones. With CentOS7, the client also has that kernel's faults.
	Linux string
	// TLS requires RPC-with-TLS (RFC 9289) on every connection. Its ServerName
	// defaults to the host of the server's address.
	TLS *tls.Config
}

// CentOS7 is a value of Options.Linux. A report of revoked state then fails the request, because that kernel would lose
// its locks, and LockWait never pauses after a notice.
const CentOS7 = "3.10.0-1160.el7.x86_64"

func (o *Options) defaults() {
	switch {
	case o.V40:
		o.Minor = 0
	case o.Minor == 0:
		o.Minor = 2
	}
	o.Conns = cmp.Or(o.Conns, 1)
	o.Slots = cmp.Or(o.Slots, 64)
	o.MaxIO = cmp.Or(o.MaxIO, 1<<20)
	if o.Verifier == 0 {
		o.Verifier = random64()
	}
	if len(o.Owner) == 0 {
		o.Owner = fmt.Appendf(nil, "hawser client %d %x", os.Getpid(), random64())
	}
	if o.Dial == nil && !o.V40 {
		o.Dial = dialTCP
	}
}

func random64() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// ioOverhead is the allowance in a message, in bytes, beyond the data of a READ or WRITE.
const ioOverhead = 16 << 10

// A Client is an NFSv4 client. It has one client id and, except in NFSv4.0, one session.
type Client struct {
	opt   Options
	addr  string
	cred  oncrpc.Cred
	rpc   *oncrpc.Server // owns the connections and serves their callbacks
	conns []*link
	names atomic.Uint64 // a counter for owner names
	xid   atomic.Uint32 // the last XID of an NFSv4.0 call
	stats struct{ retries, sessions, reboots atomic.Uint64 }

	state callMutex // serializes the creation of sessions
	mu    sync.Mutex
	sess  *session
	id    clientID
	files map[*File]struct{} // open files, to reclaim after a server restart

	owners map[string]*owner // NFSv4.0 only

	cb      *callbackService
	binding atomic.Bool // a connection is being bound for callbacks
}

// A callMutex is held across network calls. Unlike a sync.Mutex, it lets a test's virtual time pass meanwhile.
type callMutex chan struct{}

func (m callMutex) Lock()   { m <- struct{}{} }
func (m callMutex) Unlock() { <-m }

// A clientID is the result of EXCHANGE_ID.
type clientID struct {
	id       uint64
	sequence uint32 // of the next CREATE_SESSION
}

// A link is a connection that is redialed when it is lost.
type link struct {
	c  *Client
	mu callMutex
	cn *oncrpc.Conn

	local net.Addr // the local address of the latest connection
	same  bool     // that connection reused its predecessor's address
}

// Dial connects to a server and creates a session. ctx applies only to this call.
func Dial(ctx context.Context, addr string, opt Options) (*Client, error) {
	c := DialRaw(addr, opt)
	establish := c.establish40
	if !opt.V40 {
		establish = func(ctx context.Context) error { return c.establish(ctx, nil) }
	}
	if err := establish(ctx); err != nil {
		_ = c.Abort()
		return nil, err
	}
	return c, nil
}

// DialRaw returns a Client without a session, for use with Raw. It connects on first use.
func DialRaw(addr string, opt Options) *Client {
	opt.defaults()
	cfg := oncrpc.Config{MaxRecord: opt.MaxIO + 1<<20, IdleTimeout: -1}
	if opt.Callback != nil {
		cfg.Programs = []oncrpc.Program{*opt.Callback}
	}
	cb := newCallbackService()
	if opt.Callbacks {
		cfg.Programs = append(cfg.Programs, cb.program())
	}
	host, _ := os.Hostname()
	c := &Client{
		cb:   cb,
		opt:  opt,
		addr: addr,
		cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{
			Machine: []byte(host[:min(len(host), 255)]), UID: opt.UID, GID: opt.GID, GIDs: opt.GIDs,
		}},
		rpc:   oncrpc.NewServer(cfg),
		files: make(map[*File]struct{}), state: make(callMutex, 1),
	}
	c.xid.Store(uint32(random64()))
	for range opt.Conns {
		c.conns = append(c.conns, &link{c: c, mu: make(callMutex, 1)})
	}
	return c
}

// ID returns the client id.
func (c *Client) ID() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.id.id
}

// Slots returns how many requests the session may have in flight, or 0 without a session.
func (c *Client) Slots() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sess == nil {
		return 0
	}
	return c.sess.n
}

// LocalAddr returns the local address of the latest connection i, or nil if none has been made.
func (c *Client) LocalAddr(i int) net.Addr {
	l := c.conns[i]
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.local
}

// Stats returns the numbers of retried requests, created sessions and detected server restarts.
func (c *Client) Stats() (retries, sessions, reboots uint64) {
	return c.stats.retries.Load(), c.stats.sessions.Load(), c.stats.reboots.Load()
}

// Abort closes the connections and leaves all state on the server, like a client that crashes.
func (c *Client) Abort() error {
	c.rpc.Close()
	return nil
}

// Close closes the open files, destroys the session and the client id, and closes the
// connections.
func (c *Client) Close(ctx context.Context) error {
	defer c.rpc.Close()
	c.mu.Lock()
	open := slices.Collect(maps.Keys(c.files))
	c.mu.Unlock()
	for _, f := range open {
		if err := f.Close(ctx); err != nil && !outdated(err) {
			return err
		}
	}
	c.mu.Lock()
	s, id := c.sess, c.id
	c.sess = nil
	c.mu.Unlock()
	if s == nil {
		return nil
	}
	destroy := NewCompound()
	destroy.Op(proto.OpDestroySession).FixedOpaque(s.id[:])
	if err := c.rawOK(ctx, destroy, proto.OpDestroySession); err != nil {
		return err
	}
	forget := NewCompound()
	forget.Op(proto.OpDestroyClientid).Uint64(id.id)
	return c.rawOK(ctx, forget, proto.OpDestroyClientid)
}

// get returns the connection, redialing it if it was lost.
func (l *link) get(ctx context.Context) (*oncrpc.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cn != nil && l.cn.Err() == nil {
		return l.cn, nil
	}
	if l.cn != nil {
		if err := tlsAlert(l.cn.Err()); err != nil {
			l.cn = nil
			return nil, err
		}
	}
	var nc net.Conn
	var err error
	if l.c.opt.Dial != nil {
		nc, err = l.c.opt.Dial(ctx, l.c.addr)
	} else {
		nc, err = samePort(ctx, l.c.addr, l.local)
	}
	if err != nil {
		return nil, err
	}
	if tc, ok := nc.(*net.TCPConn); ok && l.c.opt.V40 {
		_ = tc.SetLinger(0) // so that the port can be used again at once
	}
	if nc, err = l.c.startTLS(ctx, nc); err != nil {
		return nil, err
	}
	cn, err := l.c.rpc.Attach(nc)
	if err != nil {
		_ = nc.Close()
		return nil, err
	}
	l.same = l.local != nil && l.local.String() == nc.LocalAddr().String()
	l.cn, l.local = cn, nc.LocalAddr()
	return cn, nil
}

// Drop closes connection i, as a network failure would. It is redialed when needed.
func (c *Client) Drop(i int) {
	l := c.conns[i]
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cn != nil {
		l.cn.Close()
	}
}

// RPC calls any procedure of any program over connection i.
func (c *Client) RPC(ctx context.Context, i int, r *oncrpc.Request) (*oncrpc.Reply, error) {
	cn, err := c.conns[i].get(ctx)
	if err != nil {
		return nil, err
	}
	return cn.Call(ctx, r)
}

// Null calls the null procedure.
func (c *Client) Null(ctx context.Context) error {
	r, err := c.RPC(ctx, 0, &oncrpc.Request{Program: proto.Program, Version: proto.Version})
	if err == nil {
		r.Release()
	}
	return err
}

// Raw sends a compound once over connection i, unchanged and without SEQUENCE.
func (c *Client) Raw(ctx context.Context, i int, minor uint32, ops *Compound) (*Results, error) {
	return c.send(ctx, i, 0, minor, ops, nil)
}

// rawOK sends a compound of one operation with rawRetry, and checks that it succeeded.
func (c *Client) rawOK(ctx context.Context, ops *Compound, op proto.Op) error {
	r, err := c.rawRetry(ctx, ops)
	if err != nil {
		return err
	}
	defer r.Release()
	_, err = r.OK(op)
	return err
}

// rawRetry is Raw on the first connection. It retries after a lost connection or DELAY.
func (c *Client) rawRetry(ctx context.Context, ops *Compound) (*Results, error) {
	for backoff := retryBackoff; ; {
		r, err := c.Raw(ctx, 0, c.opt.Minor, ops)
		switch {
		case err == nil && (r.Status != proto.ErrDelay || c.opt.NoRetry):
			return r, nil
		case err == nil:
			r.Release()
		case !lost(err):
			return nil, err
		}
		c.stats.retries.Add(1)
		if !backoff.Sleep(ctx) {
			return nil, cmp.Or(err, ctx.Err())
		}
	}
}

// send sends a compound. An xid of 0 selects a new one. If sequence is not nil, it encodes a first operation.
func (c *Client) send(ctx context.Context, i int, xid, minor uint32, ops *Compound, sequence func(*xdr.Encoder)) (*Results, error) {
	reply, err := c.RPC(ctx, i, &oncrpc.Request{
		Program: proto.Program, Version: proto.Version, Procedure: proto.ProcCompound,
		Cred: c.cred, XID: xid,
		Encode: func(e *xdr.Encoder) { ops.appendTo(e, minor, sequence) },
	})
	if err != nil {
		return nil, err
	}
	return parse(reply)
}

// retryBackoff spaces the attempts at a request. Each request uses a copy.
var retryBackoff = wait.Backoff{First: 5 * time.Millisecond, Max: time.Second}
