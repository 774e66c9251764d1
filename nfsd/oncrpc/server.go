package oncrpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/runqueue"
	"github.com/hawserfs/hawser/internal/tcpopt"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/places"
)

// A Config holds a Server's programs and resource limits. Zero fields select the defaults.
type Config struct {
	Programs []Program

	MaxRecord     int           // bytes in a message (default 1 MiB + 64 KiB); a larger one closes the connection
	MaxInFlight   int           // calls being served on one connection (default 128); reading pauses at the limit
	RequestMemory int           // bytes of all requests being served (default 256 MiB), a quarter for each client address; reading pauses at the limit
	ReplyMemory   int           // bytes of all replies that are reserved or not yet written (default 1 GiB)
	MaxConns      int           // connections (default 16384); more are closed at once
	RDMAMemory    int           // bytes registered with each RDMA device for chunks (default DefaultRDMAMemory)
	WriteTimeout  time.Duration // for writing one batch of replies (default 30 s)
	ReadTimeout   time.Duration // for the rest of a record that has begun to arrive (default 30 s)
	IdleTimeout   time.Duration // without a call (default 15 min; negative: none)

	// Security authenticates calls with RPCSEC_GSS credentials. If it is nil, they are refused
	// at once, so that clients fall back.
	Security Security

	// TLS lets clients upgrade their connections (RFC 9289); nil: AUTH_TLS is refused.
	// The server sets the protocol version and ALPN. Cleartext calls are still served:
	// handlers decide by Call.Transport.
	TLS *tls.Config

	// Observe, if not nil, gets the trace of each call that its handler has described, once
	// the reply is written or dropped. It must not block or retain the trace.
	Observe func(*optrace.Trace)

	// Name, if not nil, returns the name with which the server answers Hawser's probe of a local address,
	// even beyond MaxConns. If the name is empty, the server closes the connection.
	Name func(local net.Addr) string

	// Accepted, if not nil, is called for each connection that Serve accepts. The function that
	// it returns, if not nil, is called after the connection closes.
	Accepted func(net.Conn) (closed func())
	Logger   *slog.Logger
}

// DefaultRDMAMemory is the default of Config.RDMAMemory.
const DefaultRDMAMemory = 256 << 20

// maxBatch bounds the bytes in one write. A connection with more unwritten bytes than this
// starts no new call.
const maxBatch = 4 << 20

// tickLen is the resolution of timeouts.
const tickLen = 250 * time.Millisecond

func (c *Config) defaults() {
	def := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	dur := func(p *time.Duration, v time.Duration) {
		if *p == 0 {
			*p = v
		}
	}
	def(&c.MaxRecord, 1<<20+64<<10)
	def(&c.MaxInFlight, 128)
	def(&c.RequestMemory, 256<<20)
	def(&c.ReplyMemory, 1<<30)
	def(&c.MaxConns, 16384)
	def(&c.RDMAMemory, DefaultRDMAMemory)
	dur(&c.WriteTimeout, 30*time.Second)
	dur(&c.ReadTimeout, 30*time.Second)
	dur(&c.IdleTimeout, 15*time.Minute)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
}

// A Server serves programs on connections. A client also uses one, to make calls and serve
// callbacks on the connections that it has dialed.
type Server struct {
	cfg      Config
	programs map[uint32]*Program
	ctx      context.Context
	cancel   context.CancelFunc

	requests budget
	replies  *ioqueue.Pool
	starts   runqueue.Gate // each connection passes it before it starts a call
	unsent   atomic.Int64  // bytes of replies not yet written
	tick     atomic.Int64  // coarse time, in units of tickLen
	nextID   atomic.Uint64
	stats    counters
	workers  workers
	rdma     rdmaState

	mu        sync.Mutex
	listeners map[io.Closer]struct{}
	conns     map[*Conn]struct{}
	shares    map[netip.Addr]*share // of the clients that have connections
	surplus   []net.Conn            // see refuse; the oldest first
	closed    bool
	wg        sync.WaitGroup // connections, Serve loops, the clock
	start     sync.Once

	pastReplies ioqueue.Stats // of the connections that have ended; guarded by mu
}

// NewServer returns a Server.
func NewServer(cfg Config) *Server {
	cfg.defaults()
	cfg.TLS = restrictTLS(cfg.TLS)
	s := &Server{
		cfg:       cfg,
		programs:  make(map[uint32]*Program, len(cfg.Programs)),
		listeners: make(map[io.Closer]struct{}),
		conns:     make(map[*Conn]struct{}),
		shares:    make(map[netip.Addr]*share),
	}
	for i := range cfg.Programs {
		s.programs[cfg.Programs[i].Number] = &cfg.Programs[i]
	}
	s.requests.max = int64(cfg.RequestMemory)
	s.requests.places = places.OfMemory(s.requests.max)
	s.replies = ioqueue.NewPool(func() int64 { return int64(s.cfg.ReplyMemory) })
	s.tick.Store(1)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Serve accepts connections from ln until the server is shut down, and then
// returns nil. It closes ln.
func (s *Server) Serve(ln net.Listener) error {
	defer func() { _ = ln.Close() }()
	if !s.track(ln) {
		return ErrClosed
	}
	defer s.untrack(ln)
	backoff := wait.Backoff{First: 5 * time.Millisecond, Max: time.Second}
	for {
		nc, err := ln.Accept()
		if err != nil {
			if s.isClosed() {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				return err
			}
			// The error is transient: there are no free file descriptors, or the peer left
			// before it was accepted.
			delay := backoff.Next()
			s.cfg.Logger.Warn("failed to accept connection; will retry", "addr", ln.Addr(), "err", err, "delay", delay)
			wait.Sleep(s.ctx, delay)
			continue
		}
		backoff.Reset()
		if !descriptors.Admit(nc) {
			s.refuse(nc, nil)
			continue
		}
		closed := func() {}
		if s.cfg.Accepted != nil {
			if fn := s.cfg.Accepted(nc); fn != nil {
				closed = fn
			}
		}
		c, err := s.Attach(nc)
		if err != nil {
			s.refuse(nc, err)
			closed()
			continue
		}
		c.OnClose(closed)
	}
}

// track makes the server close ln when it stops, and wait for untrack. It returns false if the
// server has stopped.
func (s *Server) track(ln io.Closer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.listeners[ln] = struct{}{}
		s.wg.Add(1)
	}
	return !s.closed
}

func (s *Server) untrack(ln io.Closer) {
	s.mu.Lock()
	delete(s.listeners, ln)
	s.mu.Unlock()
	s.wg.Done()
}

func (s *Server) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// Attach serves calls on an existing connection, and returns a Conn for calls in the other
// direction. After an error, the caller still owns nc.
func (s *Server) Attach(nc net.Conn) (*Conn, error) {
	if tc, ok := nc.(*net.TCPConn); ok {
		tcpopt.LowLatency(tc)
	}
	c := newConn(s, nc)
	if err := s.add(c); err != nil {
		return nil, err
	}
	go c.readLoop(c.readRecord)
	return c, nil
}

// add counts a new connection. Unless it fails, the caller must see to it that endReading is called.
func (s *Server) add(c *Conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	if len(s.conns) >= s.cfg.MaxConns {
		return errTooMany
	}
	s.start.Do(func() {
		s.wg.Add(1)
		go s.clock()
	})
	s.conns[c] = struct{}{}
	c.share = s.joinShare(c.client)
	s.wg.Add(1)
	return nil
}

// forget drops a connection that has ended.
func (s *Server) forget(c *Conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.pastReplies = ioqueue.Sum(s.pastReplies, c.replies.Stats())
	if c.share != nil {
		s.leaveShare(c)
	}
	s.mu.Unlock()
	s.wg.Done()
}

// snapshot returns the connections.
func (s *Server) snapshot() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.conns))
}

// stop closes the listeners and refuses new connections.
func (s *Server) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for ln := range s.listeners {
		_ = ln.Close()
	}
	for _, nc := range s.surplus {
		_ = nc.Close()
	}
}

// Shutdown stops accepting connections and reading calls, waits until the calls in flight are
// answered, and closes the server. If ctx ends first, it closes the server at once and returns
// ctx's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	for _, c := range s.snapshot() {
		c.drain()
	}
	done := make(chan struct{})
	go func() {
		for _, c := range s.snapshot() {
			<-c.done
		}
		close(done)
	}()
	var err error
	select {
	case <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	s.Close()
	<-done
	return err
}

// Abort closes all listeners and connections at once, and cancels the context of all calls. No
// reply is sent after it returns.
func (s *Server) Abort() {
	s.stop()
	defer s.cancel() // last, so that a canceled call cannot send its error as a reply
	for _, c := range s.snapshot() {
		c.close(ErrClosed)
	}
}

// Close is like Abort, but also waits for the calls in flight.
func (s *Server) Close() {
	s.Abort()
	s.wg.Wait()
	s.workers.close()
	s.rdma.devices.close()
}

// clock advances the coarse time and applies the timeouts.
func (s *Server) clock() {
	defer s.wg.Done()
	t := time.NewTicker(tickLen)
	defer t.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-t.C:
		}
		now := s.tick.Add(1)
		s.expire(now)
		if now%trimEvery == 0 {
			s.workers.trim()
			s.reportStuck(now)
		}
	}
}

// ticks converts d to ticks, rounding up.
func ticks(d time.Duration) int64 { return int64((d + tickLen - 1) / tickLen) }

// expire closes the connections that have timed out. If unwritten replies exceed
// Config.ReplyMemory, it also closes the stalled connection that holds the most.
func (s *Server) expire(now int64) {
	write, read, idle := ticks(s.cfg.WriteTimeout), ticks(s.cfg.ReadTimeout), ticks(s.cfg.IdleTimeout)
	over := s.unsent.Load() > int64(s.cfg.ReplyMemory)
	var worst *Conn
	var most int
	var lost []*share // of the clients whose RDMA transfers have timed out
	for _, c := range s.snapshot() {
		stalled := c.writeSince.Load()
		switch since := c.readSince.Load(); {
		case stalled != 0 && now-stalled > write:
			c.close(errSlowWrite)
			if c.rdma != nil {
				lost = append(lost, c.share)
			}
		case since != 0 && now-since > read:
			c.close(errSlowRead)
		case s.cfg.IdleTimeout > 0 && now-c.active.Load() > idle && c.isIdle():
			c.close(errIdle)
		case over && stalled != 0 && now-stalled >= 4:
			if n := c.unsentBytes(); n > most {
				worst, most = c, n
			}
		}
	}
	if worst != nil {
		worst.close(errOverloaded)
	}
	if len(lost) > 0 {
		// Their other connections may only be waiting for the share. Each would get it in turn
		// and hold it for another timeout, ahead of the calls of a machine that has restarted.
		s.closeRDMA(errSlowWrite, func(r *rdmaConn) bool { return slices.Contains(lost, r.conn.share) })
	}
}
