package sideports

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/portmap"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// listenMapper makes this process the portmapper. It fails if an rpcbind has the port. The
// port is a better test than rpcbind's socket, which may belong to another network namespace.
func (p *Ports) listenMapper() error {
	mapper := oncrpc.NewServer(oncrpc.Config{
		Programs:  []oncrpc.Program{portmap.Table(p.mappingsAt).Program()},
		MaxRecord: maxDatagram, MaxInFlight: 4, MaxConns: 4096, RequestMemory: 16 << 20, ReplyMemory: 16 << 20,
		IdleTimeout: 30 * time.Second, Logger: p.cfg.Logger,
	})
	var all []socket
	for _, host := range p.mapperHosts() {
		sockets, err := p.bindMapper(mapper, host)
		if err != nil {
			closeAll(all)
			mapper.Close()
			return err
		}
		all = append(all, sockets...)
	}
	p.mapper, p.own = mapper, append(p.own, all...)
	p.cfg.Logger.Info("serving the portmapper", "port", p.cfg.MapperPort)
	return nil
}

// AddPanics returns stats with the panics of the portmapper, which has an RPC server of its own.
func (p *Ports) AddPanics(stats oncrpc.Stats) oncrpc.Stats {
	if p.mapper == nil {
		return stats
	}
	own := p.mapper.Stats()
	stats.Panics += own.Panics
	if own.LastPanic.After(stats.LastPanic) {
		stats.LastPanic = own.LastPanic
	}
	return stats
}

// mapperHosts returns the listeners' distinct addresses, or only the wildcard if there is one.
func (p *Ports) mapperHosts() (hosts []netip.Addr) {
	for _, a := range p.cfg.Addrs {
		if a.Addr().IsUnspecified() {
			return []netip.Addr{a.Addr()}
		}
		if !slices.Contains(hosts, a.Addr()) {
			hosts = append(hosts, a.Addr())
		}
	}
	return hosts
}

func (p *Ports) bindMapper(mapper *oncrpc.Server, host netip.Addr) ([]socket, error) {
	addr := netip.AddrPortFrom(host, p.cfg.MapperPort)
	tcp, err := p.bindTCP(mapper, addr)
	if err != nil {
		return nil, err
	}
	udp, err := p.bindUDP(mapper, addr)
	if err != nil {
		_ = tcp.Close()
		return nil, err
	}
	return []socket{tcp, udp}, nil
}

// mappingsAt implements portmap.Table.
func (p *Ports) mappingsAt(local netip.Addr) []portmap.Mapping {
	i := slices.IndexFunc(p.cfg.Addrs, func(a netip.AddrPort) bool { return a.Addr() == local || a.Addr().IsUnspecified() })
	return portmap.Mappings(p.cfg.Programs, netip.AddrPortFrom(local, p.cfg.Addrs[max(i, 0)].Port()))
}

// registration has the first listener of each address family. rpcbind gives clients its
// port, with an address of its own choice.
func (p *Ports) registration() portmap.Registration {
	r := portmap.Registration{Socket: p.cfg.RPCBind}
	addrs := slices.Clone(p.cfg.Addrs)
	for _, a := range p.cfg.Addrs {
		if a.Addr() == netip.IPv6Unspecified() { // also accepts IPv4
			addrs = append(addrs, netip.AddrPortFrom(netip.IPv4Unspecified(), a.Port()))
		}
	}
	for _, ipv6 := range []bool{false, true} {
		if i := slices.IndexFunc(addrs, func(a netip.AddrPort) bool { return a.Addr().Is6() == ipv6 }); i >= 0 {
			r.Mappings = append(r.Mappings, portmap.Mappings(p.cfg.Programs, addrs[i])...)
		}
	}
	return r
}

const (
	registerEvery  = 5 * time.Second
	rpcbindTimeout = 5 * time.Second
)

// stayRegistered registers periodically until Close, because rpcbind can restart, and the
// kernel's lockd replaces the entries of others.
func (p *Ports) stayRegistered() {
	r := p.registration()
	run := func(request func(context.Context) error) error {
		// Close does not interrupt a request: rpcbind might execute it after Unregister.
		ctx, cancel := context.WithTimeout(context.Background(), rpcbindTimeout)
		defer cancel()
		return request(ctx)
	}
	reached := false
	for again := true; again; again = wait.Sleep(p.ctx, registerEvery) {
		err := run(r.Register)
		var conflict *portmap.ConflictError
		if err == nil || errors.As(err, &conflict) {
			if !reached {
				p.cfg.Logger.Info("using the system's rpcbind", "socket", r.Socket)
			}
			reached = true
		} else {
			err = fmt.Errorf("no portmapper (%w; %w): start rpcbind, or mount with port=%[3]d,mountport=%[3]d,nolock",
				p.bindErr, err, p.cfg.Addrs[0].Port())
		}
		p.notify("NFSv3 clients cannot find all services of this node", err)
	}
	if err := run(r.Unregister); err != nil && reached {
		p.cfg.Logger.Warn("failed to unregister from rpcbind", "err", err)
	}
}
