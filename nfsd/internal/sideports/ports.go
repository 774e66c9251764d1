// Package sideports runs the sockets that NFSv3 needs besides the TCP listeners: UDP on
// the NFS port, and the portmapper. A failure here is a notice, and does not stop NFS.
package sideports

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// Config describes the server that Ports accompanies.
type Config struct {
	RPC      *oncrpc.Server
	Programs []oncrpc.Program // the programs that RPC serves
	Addrs    []netip.AddrPort // of its TCP listeners; floating addresses use the first one's port

	MapperPort uint16 // 0: no portmapper and no registration
	RPCBind    string // the socket of the system's rpcbind, used if MapperPort cannot be bound
	Logger     *slog.Logger
}

// Ports holds the UDP sockets and the portmapper of a server. It is safe for concurrent use.
type Ports struct {
	cfg     Config
	mapper  *oncrpc.Server // nil unless this process is the portmapper
	growth  *rate.Limiter
	notices problem.Faults
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu       sync.Mutex
	own      []socket
	floating map[netip.Addr][]socket
	bindErr  error // the error from binding MapperPort
}

// Listen binds the sockets for cfg.Addrs. They are served after Start.
func Listen(cfg Config) *Ports {
	p := &Ports{cfg: cfg, growth: rate.NewLimiter(growthRate, growthRate), floating: map[netip.Addr][]socket{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	var err error
	if p.own, err = p.bindPrograms(cfg.Addrs); err != nil {
		p.notify("the side protocols of NFSv3 are served only over TCP", err)
		p.cfg.Programs = slices.Clone(cfg.Programs)
		for i := range p.cfg.Programs {
			p.cfg.Programs[i].UDP = false
		}
	}
	if cfg.MapperPort != 0 {
		p.bindErr = p.listenMapper()
	}
	return p
}

// bindPrograms binds the UDP ports of all addrs, or of none.
func (p *Ports) bindPrograms(addrs []netip.AddrPort) (sockets []socket, _ error) {
	if !slices.ContainsFunc(p.cfg.Programs, func(x oncrpc.Program) bool { return x.UDP }) {
		return nil, nil
	}
	for _, addr := range addrs {
		s, err := p.bindUDP(p.cfg.RPC, addr)
		if err != nil {
			closeAll(sockets)
			return nil, err
		}
		sockets = append(sockets, s)
	}
	return sockets, nil
}

// Start starts serving, and registers with rpcbind if necessary.
func (p *Ports) Start() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return
	}
	for _, s := range p.own {
		p.wg.Go(s.serve)
	}
	if p.bindErr != nil {
		p.wg.Go(p.stayRegistered)
	}
}

// Add serves a floating address that Config.Addrs does not cover.
func (p *Ports) Add(addr netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil || p.floating[addr] != nil {
		return
	}
	sockets, err := p.bindPrograms([]netip.AddrPort{netip.AddrPortFrom(addr, p.cfg.Addrs[0].Port())})
	if err == nil && p.mapper != nil && !p.mapperHosts()[0].IsUnspecified() {
		var more []socket
		more, err = p.bindMapper(p.mapper, addr)
		sockets = append(sockets, more...)
	}
	p.notify(floatingNotice(addr), err)
	p.floating[addr] = sockets
	for _, s := range sockets {
		p.wg.Go(s.serve)
	}
}

// Remove undoes Add.
func (p *Ports) Remove(addr netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	closeAll(p.floating[addr])
	delete(p.floating, addr)
	p.notify(floatingNotice(addr), nil)
}

func floatingNotice(addr netip.Addr) string {
	return "NFSv3 clients may fail to mount " + addr.String()
}

// Close closes the sockets, unregisters, and waits for the calls. Close Config.RPC first.
func (p *Ports) Close() {
	p.mu.Lock()
	p.cancel()
	closeAll(p.own)
	for _, sockets := range p.floating {
		closeAll(sockets)
	}
	p.mu.Unlock()
	if p.mapper != nil {
		p.mapper.Close()
	}
	p.wg.Wait()
}

// Notices describes what is currently unavailable, and why.
func (p *Ports) Notices() []string { return p.notices.List() }

// notify records and logs a notice, or clears it if cause is nil.
func (p *Ports) notify(effect string, cause error) {
	if cause == nil {
		p.notices.Set(effect, "")
	} else if p.notices.Set(effect, cause.Error()) {
		p.cfg.Logger.Warn(effect, "err", cause)
	}
}
