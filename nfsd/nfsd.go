package nfsd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/verbs"
	"github.com/hawserfs/hawser/nfsd/ids"
	"github.com/hawserfs/hawser/nfsd/internal/portmap"
	"github.com/hawserfs/hawser/nfsd/internal/sideports"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// recordOverhead is the allowance in a message, beyond the data of a READ or WRITE, for the RPC
// header, the credential and the other operations of the COMPOUND.
const recordOverhead = 64 << 10

// A Config says where a front-end listens and what it serves. Zero fields select the defaults of
// oncrpc.Config.
type Config struct {
	// Listen holds at least one host:port. If no wildcard address covers a floating address, the
	// server opens a separate listener for it, on the port of the first entry, while it serves
	// that address.
	Listen []string
	// Listener, if not nil, opens the listeners instead of the machine's TCP stack.
	// Nothing is then served over UDP.
	Listener func(addr string) (net.Listener, error)
	// RDMA holds the host:port addresses for RPC-over-RDMA, to which the rules of Listen apply.
	// They are served on the port of Listen too. A failure is not fatal: see Server.RDMAError.
	RDMA []string
	// Verbs, if not nil, opens those listeners instead of the machine's RDMA devices.
	Verbs verbs.Provider
	// Programs are the RPC programs served on all addresses except the floating ones.
	Programs []oncrpc.Program
	Groups   *ids.Groups     // looks up users' groups; nil trusts the client's list
	Security oncrpc.Security // serves RPCSEC_GSS; nil: it is refused
	TLS      *tls.Config     // offers RPC-with-TLS; nil: it is refused
	// Hold, if not nil, is called for each connection to a floating address. The function that
	// it returns, if not nil, is called after the connection closes.
	Hold func(net.Conn) (release func())
	// Portmapper advertises Programs: on port 111 if that can be bound, and otherwise
	// through the system's rpcbind.
	Portmapper bool
	// Name, if set, is the answer to Hawser's probe of an address that the server serves.
	Name string
	// Observe is oncrpc.Config.Observe.
	Observe func(*optrace.Trace)

	MaxIO         int // bytes of data in a READ or WRITE (default 1 MiB)
	MaxConns      int // open connections
	MaxInFlight   int // calls being served on one connection
	RequestMemory int // bytes of requests being served
	ReplyMemory   int // bytes of replies not yet written
	RDMAMemory    int // bytes registered with each RDMA device

	Logger *slog.Logger
}

// A Server accepts client connections and routes their calls to RPC programs.
type Server struct {
	rpc    *oncrpc.Server
	listen func(addr string) (net.Listener, error) // Config.Listener
	lns    []net.Listener
	logger *slog.Logger
	groups *ids.Groups
	routes routes
	side   *sideports.Ports
	rdma   rdmaListeners

	wg sync.WaitGroup // listeners of floating addresses
}

// keepAlive detects a vanished client within two minutes.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: 20 * time.Second, Count: 3}

// Listen binds all addresses of cfg. Nothing is served until Serve is called;
// clients that connect meanwhile wait.
func Listen(cfg Config) (*Server, error) {
	if len(cfg.Listen) == 0 {
		return nil, errors.New("nfsd: no address to listen on: specify at least one host:port")
	}
	if len(cfg.Programs) == 0 {
		return nil, errors.New("nfsd: no program to serve")
	}
	cfg.MaxIO = cmp.Or(cfg.MaxIO, 1<<20)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	s := &Server{listen: cfg.Listener, logger: cfg.Logger, groups: cfg.Groups}
	if err := s.rdma.init(&cfg); err != nil {
		return nil, err
	}
	s.routes.init(s.handlers(cfg.Programs))
	s.routes.hold = cfg.Hold
	programs := append([]oncrpc.Program(nil), cfg.Programs...)
	for i := range programs {
		programs[i].Handler = &router{&s.routes, i}
	}
	lc := net.ListenConfig{KeepAliveConfig: keepAlive}
	for _, addr := range cfg.Listen {
		ln, err := s.listenTCP(lc, addr)
		if err != nil {
			s.closeListeners()
			return nil, fmt.Errorf("nfsd: listening for NFS clients on %s: %w", addr, err)
		}
		s.lns = append(s.lns, ln)
	}
	var name func(net.Addr) string
	if cfg.Name != "" {
		name = func(local net.Addr) string { return s.routes.nameAt(local, cfg.Name) }
	}
	s.rpc = oncrpc.NewServer(oncrpc.Config{
		Name:          name,
		Programs:      programs,
		MaxRecord:     cfg.MaxIO + recordOverhead,
		MaxInFlight:   cfg.MaxInFlight,
		RequestMemory: cfg.RequestMemory,
		ReplyMemory:   cfg.ReplyMemory,
		RDMAMemory:    cfg.RDMAMemory,
		MaxConns:      cfg.MaxConns,
		Security:      cfg.Security,
		TLS:           cfg.TLS,
		Observe:       cfg.Observe,
		Accepted:      s.routes.accepted,
		Logger:        cfg.Logger,
	})
	side := sideports.Config{RPC: s.rpc, Programs: programs, Logger: cfg.Logger}
	for _, ln := range s.lns {
		side.Addrs = append(side.Addrs, addrPort(ln.Addr()))
	}
	if cfg.Listener != nil {
		side.Programs = nil
	} else if cfg.Portmapper {
		side.MapperPort, side.RPCBind = portmap.Port, portmap.Socket
	}
	s.side = sideports.Listen(side)
	s.rdma.addTCPPort(s.Port())
	return s, nil
}

func (s *Server) listenTCP(lc net.ListenConfig, addr string) (net.Listener, error) {
	if s.listen != nil {
		return s.listen(addr)
	}
	return lc.Listen(context.Background(), "tcp", addr)
}

func (s *Server) closeListeners() {
	s.rdma.stop()
	for _, ln := range s.lns {
		_ = ln.Close()
	}
}

// Addrs returns the listeners' addresses, in the order of Config.Listen.
func (s *Server) Addrs() []net.Addr {
	all := make([]net.Addr, len(s.lns))
	for i, ln := range s.lns {
		all[i] = ln.Addr()
	}
	return all
}

// Serve serves clients until Shutdown or Close, and then returns nil. If one of those came first,
// it returns oncrpc.ErrClosed.
func (s *Server) Serve() error {
	s.side.Start()
	errs := make([]error, len(s.lns))
	var wg sync.WaitGroup
	for i, ln := range s.lns {
		s.logger.Info("serving NFS", "addr", ln.Addr())
		wg.Go(func() {
			errs[i] = s.rpc.Serve(ln)
			if errs[i] != nil && !errors.Is(errs[i], oncrpc.ErrClosed) {
				s.logger.Error("NFS listener failed", "addr", ln.Addr(), "err", errs[i])
			}
		})
	}
	var rdma sync.WaitGroup
	for _, addr := range s.rdma.addrs {
		rdma.Go(func() { s.serveRDMA(s.rdma.ctx, addr, 0) })
	}
	wg.Wait()
	s.rdma.stop()
	rdma.Wait()
	return errors.Join(errs...)
}

// Shutdown stops accepting calls, waits until those in flight are answered, and closes the
// server. If ctx ends first, it closes the server at once and returns ctx's error.
func (s *Server) Shutdown(ctx context.Context) error {
	defer s.wg.Wait()
	defer s.side.Close()
	defer s.closeListeners() // in case Serve was never called
	return s.rpc.Shutdown(ctx)
}

// Abort closes all connections at once. No reply is sent after it returns.
func (s *Server) Abort() { s.rpc.Abort() }

// Close closes all listeners and connections at once, and waits for the calls in flight.
func (s *Server) Close() {
	s.rpc.Close()
	s.closeListeners()
	s.side.Close()
	s.wg.Wait()
}

// Notices describes failures of UDP and the portmapper, which do not stop the server.
func (s *Server) Notices() []string { return s.side.Notices() }

// RequestQueue describes the calls that wait for request memory.
func (s *Server) RequestQueue() ioqueue.Stats { return s.rpc.RequestQueue() }

// ReplyQueue describes the READs that wait for reply memory.
func (s *Server) ReplyQueue() ioqueue.Stats { return s.rpc.ReplyQueue() }

// Stats returns the statistics of the RPC layer. Its panics include those of the portmapper.
func (s *Server) Stats() oncrpc.Stats { return s.side.AddPanics(s.rpc.Stats()) }
