package nfsd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/verbs"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// floatingPatience is how long RDMA may fail unreported on a floating address. Unlike a socket,
// a listener cannot be bound until the address has reached the adapter.
const floatingPatience = 5 * time.Second

// rejectFor is time enough for the next node to announce a floating address after a handoff.
const rejectFor = 500 * time.Millisecond

// rdmaListeners keeps the RDMA listeners open. A failure never stops the server: it is reported,
// and the listener is retried, because devices and their addresses can appear at any time.
type rdmaListeners struct {
	provider verbs.Provider
	memory   int // the least that must be lockable
	addrs    []netip.AddrPort
	ports    []uint16 // of floating addresses
	ctx      context.Context
	stop     context.CancelFunc

	mu       sync.Mutex
	failures map[netip.AddrPort]error
}

func (l *rdmaListeners) init(cfg *Config) error {
	for _, text := range cfg.RDMA {
		resolved, err := net.ResolveTCPAddr("tcp", text)
		if err != nil {
			return fmt.Errorf("nfsd: RDMA address %s: %w", text, err)
		}
		addr := addrPort(resolved)
		l.addrs = append(l.addrs, netip.AddrPortFrom(cmp.Or(addr.Addr(), netip.IPv6Unspecified()), addr.Port()))
	}
	l.provider = cmp.Or(cfg.Verbs, verbs.System)
	l.memory = cmp.Or(cfg.RDMAMemory, oncrpc.DefaultRDMAMemory) + oncrpc.RDMAConnMemory
	l.failures = map[netip.AddrPort]error{}
	l.ctx, l.stop = context.WithCancel(context.Background())
	return nil
}

// addTCPPort serves RDMA on the number of the TCP port too, as docs/nfs.md promises.
func (l *rdmaListeners) addTCPPort(port uint16) {
	if len(l.addrs) == 0 {
		return
	}
	first := l.addrs[0].Port()
	l.ports = slices.Compact([]uint16{first, port})
	if slices.ContainsFunc(l.addrs, func(a netip.AddrPort) bool { return a.Port() == port }) {
		return
	}
	for _, a := range slices.Clone(l.addrs) {
		if a.Port() == first {
			l.addrs = append(l.addrs, netip.AddrPortFrom(a.Addr(), port))
		}
	}
}

// floating returns where a floating address needs listeners of its own.
func (l *rdmaListeners) floating(addr netip.Addr) (needed []netip.AddrPort) {
	for _, port := range l.ports {
		covers := func(a netip.AddrPort) bool {
			return a.Addr().IsUnspecified() && (a.Addr().Is6() || addr.Is4()) && a.Port() == port
		}
		if !slices.ContainsFunc(l.addrs, covers) {
			needed = append(needed, netip.AddrPortFrom(addr, port))
		}
	}
	return needed
}

// setFailure records the state of a listener, and reports whether it has begun to fail.
func (l *rdmaListeners) setFailure(addr netip.AddrPort, err error) (began bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		delete(l.failures, addr)
		return false
	}
	began = l.failures[addr] == nil
	l.failures[addr] = err
	return began
}

// serveRDMA serves RDMA clients on addr until ctx ends or the server is closed. It reports
// failures only after patience has passed.
func (s *Server) serveRDMA(ctx context.Context, addr netip.AddrPort, patience time.Duration) {
	defer s.rdma.setFailure(addr, nil)
	began := time.Now()
	for backoff := (wait.Backoff{First: 5 * time.Millisecond, Max: 2 * time.Second}); ; {
		err := s.listenRDMA(ctx, addr)
		if err == nil || ctx.Err() != nil || errors.Is(err, oncrpc.ErrClosed) {
			return
		}
		if time.Since(began) >= patience && s.rdma.setFailure(addr, err) {
			s.logger.Warn("cannot serve NFS over RDMA; will retry", "addr", addr, "err", err)
		}
		if !backoff.Sleep(ctx) {
			return
		}
	}
}

func (s *Server) listenRDMA(ctx context.Context, addr netip.AddrPort) error {
	if err := s.rdma.provider.Check(s.rdma.memory); err != nil {
		return err
	}
	ln, err := s.rdma.provider.Listen(addr)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	s.rdma.setFailure(addr, nil)
	s.logger.Info("serving NFS over RDMA", "addr", addr)
	return s.rpc.ServeRDMA(ln, s.routes.admitsRDMA)
}

// RDMAError returns why clients cannot use an address of Config.RDMA or a floating address over
// RDMA, or nil. It leaves out the addresses of RDMAAddressFaults. TCP is served regardless.
func (s *Server) RDMAError() error {
	l := &s.rdma
	if len(l.addrs) == 0 {
		return nil
	}
	if err := l.provider.Check(l.memory); err != nil {
		return err
	}
	explained := s.RDMAAddressFaults()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, addr := range slices.SortedFunc(maps.Keys(l.failures), netip.AddrPort.Compare) {
		if explained[addr.Addr()] == nil {
			return fmt.Errorf("cannot listen on %s, which must be free and on the interface of an RDMA device: %w", addr, l.failures[addr])
		}
	}
	return s.rpc.RDMAError()
}

// ServesRDMA reports whether the machine's devices and the listeners of Config.RDMA work. Unlike
// RDMAError, it ignores the failures that a floating address or its clients could take along to
// another node.
func (s *Server) ServesRDMA() bool {
	l := &s.rdma
	if len(l.addrs) == 0 || l.provider.Check(l.memory) != nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return !slices.ContainsFunc(l.addrs, func(a netip.AddrPort) bool { return l.failures[a] != nil })
}

// RefuseRDMA disconnects the RDMA clients of a floating address, and rejects new ones until the
// next ServeAddress. Call it before the address is removed from its interface: the disconnect
// request cannot be sent afterwards, and RDMA has nothing like the tickle ACK with which the next
// node wakes a TCP client.
//
// If there were clients, it returns only after rejectFor. Linux reconnects at once, and repeats an
// unanswered request to the same adapter for about a minute, even if the address has been announced
// elsewhere since. After a rejection it looks the address up again.
func (s *Server) RefuseRDMA(addr netip.Addr) {
	s.routes.mu.Lock()
	if x := s.routes.floating[addr]; x != nil {
		x.leaving = true
	}
	s.routes.mu.Unlock()
	if s.rpc.DisconnectRDMA(addr) > 0 {
		wait.Sleep(s.rdma.ctx, rejectFor)
	}
}

// admitsRDMA reports whether new RDMA connections to a local address are accepted.
func (r *routes) admitsRDMA(local netip.Addr) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	x, floating := r.floating[local]
	return !floating || x != nil && !x.leaving
}
