package nlm

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// A Server is the lock manager of one identity.
type Server struct {
	cfg       *shared.Identity
	meter     *Meter
	fenced    fencedFS // for all changes
	key       nlmhost.Key
	queue     *lockwait.Queue
	callbacks *callbacks
	replies   replay.Cache
	owners    ownerMutex
	history   recent[ownerKey, []pastCall] // under the owner's mutex
	trends    recent[netip.AddrPort, *xidTrend]
	boots     recent[nlmhost.Host, struct{}]    // the hosts whose earlier boots hold no locks
	limit     int                               // see maxHoldings
	credits   recent[netip.Addr, *atomic.Int32] // requests until the next count

	warnSecurity rate.Sometimes
	warnLimit    rate.Sometimes
}

// New returns a Server. It grants locks to waiters only while Run runs.
func New(cfg *shared.Identity, dial Dialer, meter *Meter) *Server {
	s := &Server{cfg: cfg, meter: meter, fenced: fencedFS{cfg}, key: cfg.Key, callbacks: newCallbacks(dial), limit: maxHoldings}
	s.warnSecurity.Interval, s.warnLimit.Interval = time.Minute, time.Minute
	s.queue = cfg.Waiters.Queue(s.waitServer(), granter{s})
	return s
}

func (s *Server) waitServer() lockwait.Server {
	return lockwait.Server{Identity: s.cfg.ID, Protocol: lockwait.NLM}
}

// Programs returns the RPC programs NLM and NSM.
func (s *Server) Programs() []oncrpc.Program {
	return []oncrpc.Program{
		{Number: program, MinVersion: version, MaxVersion: version, UDP: true, Handler: oncrpc.HandlerFunc(s.serveNLM)},
		{Number: nsmProgram, MinVersion: nsmVersion, MaxVersion: nsmVersion, UDP: true, Handler: oncrpc.HandlerFunc(s.serveNSM)},
	}
}

const maintainEvery = 20 * time.Second

// Run serves the identity's waiters, inherited ones included, until ctx ends.
func (s *Server) Run(ctx context.Context) {
	defer s.callbacks.close()
	defer s.cfg.FS.Watch(granter{s})()
	var wg sync.WaitGroup
	defer wg.Wait()
	s.queue.WakeAll() // the previous node may have failed in the middle of a grant
	wg.Go(func() { s.queue.Run(ctx) })
	for wait.Sleep(ctx, maintainEvery) {
		s.callbacks.closeIdle()
		if s.cfg.Gate.IsOpen() {
			s.queue.Renew(ctx)
		}
	}
}

func (s *Server) serveNLM(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	if call.Procedure == procNull {
		return oncrpc.Success
	}
	r := &request{Server: s, call: call}
	r.Host, r.server, r.datagram = caller(call), addrPort(call.Conn.LocalAddr()).Addr(), call.Conn.Datagram()
	switch {
	case !r.decode(call.Procedure, call.Args):
		return oncrpc.ProcUnavail
	case call.Args.Err() != nil:
		return oncrpc.GarbageArgs
	case procTestRes <= r.proc && r.proc <= procGrantedRes:
		if r.proc == procGrantedRes {
			s.callbacks.answered(r.Addr, r.cookie, r.result)
		}
		return oneWay(call)
	}
	var result []byte
	stat := s.cfg.Serve(call, func() (oncrpc.AcceptStat, exports.Pause) {
		var err error
		if result, err = r.executeOnce(); err != nil {
			return shared.Drop(call), exports.Pause{}
		}
		return oncrpc.Success, r.limiter.Charge(shared.UID(call), 1, 0)
	})
	if stat != oncrpc.Success {
		return stat
	}
	if !r.async {
		reply.Raw(result)
		return oncrpc.Success
	}
	// Without a genuine handle, a forged source address must not cause a callback.
	if r.file != (vfs.File{}) {
		if err := s.callbacks.send(call.Context(), r.route(), r.proc+toRes, result); err != nil {
			s.cfg.Logger.Debug("failed to send an NLM result; the client will retry", "client", r.Addr, "err", err)
		}
	}
	return oneWay(call)
}

// oneWay ends a call that has no results. Over UDP it is not answered.
func oneWay(call *oncrpc.Call) oncrpc.AcceptStat {
	if call.Conn.Datagram() {
		call.Conn.Close()
	}
	return oncrpc.Success
}

const firstUnprivilegedPort = 1024

// caller returns what the transport says about the sender of a call.
func caller(call *oncrpc.Call) nlmhost.Host {
	peer := addrPort(call.Conn.RemoteAddr())
	return nlmhost.Host{Addr: peer.Addr(), Privileged: peer.Port() < firstUnprivilegedPort}
}

// addrPort drops the zone, because interface names differ between nodes.
func addrPort(a net.Addr) netip.AddrPort {
	p, _ := netip.ParseAddrPort(a.String()) // TCP and UDP addresses always parse
	return netip.AddrPortFrom(p.Addr().Unmap().WithZone(""), p.Port())
}
