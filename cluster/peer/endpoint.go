package peer

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/tcpopt"
	"github.com/hawserfs/hawser/internal/wait"
)

// An Endpoint is this node's end of all connections to and from its peers. Its
// methods may be called at any time from any goroutine.
type Endpoint struct {
	cfg     Config
	ln      net.Listener
	cluster atomic.Pointer[string]
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	handlers  atomic.Pointer[handlerTable]
	recovered atomic.Pointer[func(Recovered)]
	required  atomic.Uint32 // the cluster.Level that peers must support
	joined    atomic.Bool

	security   atomic.Pointer[Security]
	enrollment atomic.Pointer[Enrollment]

	peers       sync.Map     // addr string -> *remote
	peerCount   atomic.Int32 // entries of peers
	unusedLimit atomic.Int64 // a time.Duration: see CloseUnused

	surveying sync.Mutex // held by Traffic and Segments

	mu       sync.Mutex
	closed   bool
	accepted int                   // accepted connections that are open
	conns    map[liveConn]struct{} // all open connections
	streams  map[cluster.GroupID]*streamListener
	failed   map[string]bool // see Failed
}

// A liveConn is an open connection. The endpoint calls tick every PingInterval, and fail when it
// closes.
type liveConn interface {
	fail(err error)
	tick()
	transport() net.Conn
	traffic() *flow
	awaitsReply() bool
}

type handlerKey struct {
	service Service
	group   cluster.GroupID
}

// A handlerTable is immutable; changes make a new one.
type handlerTable struct {
	services map[Service]Handler
	groups   map[handlerKey]Handler
}

// Listen opens the endpoint's listener.
func Listen(cfg Config) (*Endpoint, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	ln, err := cfg.Network.Listen(cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("peer: cannot listen on %s: %w", cfg.Listen, err)
	}
	e := &Endpoint{
		cfg: cfg, ln: ln,
		conns:   make(map[liveConn]struct{}),
		streams: make(map[cluster.GroupID]*streamListener),
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.cluster.Store(&cfg.ClusterID)
	e.security.Store(&cfg.Security)
	e.joined.Store(!cfg.Unjoined)
	e.handlers.Store(&handlerTable{services: map[Service]Handler{ServiceFullSize: serveFullSize}})
	e.wg.Add(2)
	go e.acceptLoop()
	go e.keeper()
	return e, nil
}

// Addr returns the listener's address.
func (e *Endpoint) Addr() net.Addr { return e.ln.Addr() }

// SetClusterID sets the cluster's identity for connections made from now on.
// It must be at most 64 bytes long.
func (e *Endpoint) SetClusterID(id string) {
	if len(id) > maxClusterID {
		panic("peer: cluster id too long")
	}
	e.cluster.Store(&id)
}

func (e *Endpoint) clusterID() string { return *e.cluster.Load() }

// SetJoined ends Config.Unjoined. The cluster's Security must be in force by then.
func (e *Endpoint) SetJoined() { e.joined.Store(true) }

func (e *Endpoint) refuseUnjoined(context.Context, *Request) (Reply, error) {
	return Reply{}, cluster.EAGAIN.Errorf("node %s is not a member of a cluster: use a node that is, or run `hawser status` there", e.cfg.Self)
}

// Handle makes h serve s; nil stops serving it. A service without a handler
// answers EAGAIN.
func (e *Endpoint) Handle(s Service, h Handler) {
	e.changeHandlers(func(t *handlerTable) {
		if h == nil {
			delete(t.services, s)
		} else {
			t.services[s] = h
		}
	})
}

// HandleGroup makes h serve s for one group, in place of the handler of Handle;
// nil stops that.
func (e *Endpoint) HandleGroup(s Service, g cluster.GroupID, h Handler) {
	e.changeHandlers(func(t *handlerTable) {
		if h == nil {
			delete(t.groups, handlerKey{s, g})
		} else {
			t.groups[handlerKey{s, g}] = h
		}
	})
}

func (e *Endpoint) changeHandlers(change func(*handlerTable)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.handlers.Load()
	t := &handlerTable{services: make(map[Service]Handler), groups: make(map[handlerKey]Handler)}
	maps.Copy(t.services, old.services)
	maps.Copy(t.groups, old.groups)
	change(t)
	e.handlers.Store(t)
}

// handler returns the handler for a request, or nil.
func (e *Endpoint) handler(s Service, g cluster.GroupID) Handler {
	if !e.joined.Load() {
		return e.refuseUnjoined
	}
	t := e.handlers.Load()
	if h := t.groups[handlerKey{s, g}]; h != nil {
		return h
	}
	return t.services[s]
}

// register adds an open connection. It reports false once the endpoint is
// closed.
func (e *Endpoint) register(c liveConn) bool {
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		return false
	}
	e.conns[c] = struct{}{}
	e.mu.Unlock()
	e.enforce(c)
	return true
}

func (e *Endpoint) liveConns() []liveConn {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Collect(maps.Keys(e.conns))
}

func (e *Endpoint) unregister(c liveConn) {
	e.mu.Lock()
	delete(e.conns, c)
	e.mu.Unlock()
}

// spawn runs f in a goroutine that Close waits for. It reports false once the
// endpoint is closed.
func (e *Endpoint) spawn(f func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	e.wg.Go(func() {
		f()
	})
	return true
}

// keeper calls tick on every connection, which detects unresponsive peers.
func (e *Endpoint) keeper() {
	defer e.wg.Done()
	t := time.NewTicker(e.cfg.PingInterval)
	defer t.Stop()
	var conns []liveConn
	for {
		select {
		case <-t.C:
		case <-e.ctx.Done():
			return
		}
		e.mu.Lock()
		for c := range e.conns {
			conns = append(conns, c)
		}
		e.mu.Unlock()
		for _, c := range conns {
			c.tick()
		}
		clear(conns)
		conns = conns[:0]
	}
}

// acceptLoop accepts connections.
func (e *Endpoint) acceptLoop() {
	defer e.wg.Done()
	for {
		conn, err := e.ln.Accept()
		if err != nil {
			if e.ctx.Err() != nil {
				return
			}
			// The process has probably run out of file descriptors, which is temporary.
			e.cfg.Logger.Warn("failed to accept a peer connection", "err", err)
			if !wait.Sleep(e.ctx, 50*time.Millisecond) {
				return
			}
			continue
		}
		tune(conn)
		e.mu.Lock()
		e.accepted++
		accept := e.accepted <= e.cfg.MaxConnections
		refuse := e.accepted > e.cfg.MaxConnections+64
		e.mu.Unlock()
		if refuse || !e.spawn(func() { e.accept(conn, accept) }) {
			e.released()
			_ = conn.Close()
		}
	}
}

// released counts an accepted connection as closed.
func (e *Endpoint) released() {
	e.mu.Lock()
	e.accepted--
	e.mu.Unlock()
}

// accept exchanges hellos with a dialer and serves its connection.
func (e *Endpoint) accept(raw net.Conn, ok bool) {
	// Close must also interrupt a connection that has not sent its hello.
	stop := context.AfterFunc(e.ctx, func() { _ = raw.Close() })
	_ = raw.SetDeadline(time.Now().Add(e.cfg.DialTimeout))
	conn, r, err := e.acceptTLS(e.ctx, raw)
	if err == nil && e.serveEnrollment(conn) {
		err = net.ErrClosed // no hello follows
	}
	var h, a hello
	var denied error
	if err == nil {
		h, err = readHello(r)
	}
	if err == nil {
		a = e.answer(&h, ok)
		if denied = e.authenticate(conn, h.node); denied != nil {
			a.deny(denied)
			e.explainUnlisted(conn, &a)
		} else {
			e.noteRecovery(&h, raw.RemoteAddr().String())
		}
		_, err = conn.Write(a.append(nil))
	}
	_ = conn.SetDeadline(time.Time{})
	stop()
	if err != nil || a.status != helloOK {
		if err == nil {
			level := slog.LevelWarn
			if a.status == helloNoGroup { // it is starting, or about to be added
				level = slog.LevelDebug
			}
			reason := a.status.String()
			if old := e.checkLevel(&h); old != nil && a.status == helloVersionUnknown {
				reason = old.Error()
			}
			if denied != nil {
				reason = denied.Error()
			}
			e.cfg.Logger.Log(e.ctx, level, "refused a peer", "peer", h.node, "addr", raw.RemoteAddr().String(), "reason", reason)
		}
		_ = conn.Close()
		e.released()
		return
	}
	if h.use == useStream {
		e.deliver(newStreamConn(e, conn, h.node, true), h.group)
		return
	}
	e.serve(conn, h.node)
	e.released()
}

// Close closes the listener and every connection, and waits for the handlers.
func (e *Endpoint) Close() error {
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		e.wg.Wait()
		return nil
	}
	e.closed = true
	conns := slices.Collect(maps.Keys(e.conns))
	streams := slices.Collect(maps.Values(e.streams))
	e.mu.Unlock()
	e.cancel()
	err := e.ln.Close()
	for _, s := range streams {
		_ = s.Close()
	}
	for _, c := range conns {
		c.fail(ErrClosed)
	}
	e.wg.Wait()
	return err
}

// tune sets a TCP connection's options.
func tune(conn net.Conn) {
	if c, ok := conn.(*net.TCPConn); ok {
		tcpopt.LowLatency(c)
		tcpopt.AvoidBBR(c)
		_ = c.SetKeepAliveConfig(net.KeepAliveConfig{
			Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3,
		})
	}
}

// dial connects to addr and exchanges hellos. It passes curves to dialTLS.
func (e *Endpoint) dial(ctx context.Context, addr string, use connUse, g cluster.GroupID, curves []tls.CurveID) (net.Conn, hello, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.DialTimeout)
	defer cancel()
	defer context.AfterFunc(e.ctx, cancel)()
	raw, err := e.cfg.Network.Dial(ctx, addr)
	if err != nil {
		return nil, hello{}, err
	}
	tune(raw)
	conn := raw
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })()
	if e.tlsMode() >= cluster.TLSPreferred {
		if conn, err = e.dialTLS(ctx, raw, curves); err != nil {
			_ = raw.Close()
			return nil, hello{}, err
		}
	}
	a, err := e.greet(conn, use, g)
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, a, err
	}
	return conn, a, nil
}
