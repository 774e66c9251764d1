package failover

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/wait"
)

// floatingIP tracks one floating address and serves it while it is assigned to this node.
type floatingIP struct {
	f      *FrontEnd
	prefix netip.Prefix
	wake   chan struct{}

	stopHook context.CancelFunc // may be nil; only the goroutine of run uses it
	tickled  time.Time          // see tickleStranded; likewise

	mu       sync.Mutex
	latest   registry.Identity  // the latest registry record
	lapsed   bool               // the kernel has dropped the address
	now      *servedIdentity    // nil unless it is served here
	taking   uint32             // the epoch that is being taken over
	abort    context.CancelFunc // cancels that takeover
	received *openState         // from a handoff to this node, or nil
}

// The timing of floating addresses.
const (
	retryFloating    = 100 * time.Millisecond // pause after a failed takeover
	passOnAfter      = 3 * time.Second        // how long takeovers may fail before the address is offered to another node
	reportConnsEvery = 250 * time.Millisecond
	standbyEvery     = 10 * time.Second // replaces reportConnsEvery while another node has the address
	tickleEvery      = 2 * time.Second  // see tickleStranded
)

// identityChanged handles a new registry record. It does not block. After it returns, no
// reply is sent for an earlier epoch.
func (f *FrontEnd) identityChanged(id registry.Identity) {
	f.passOnWaiters(&id)
	if !id.Floating() {
		if own := f.own.Load(); own != nil && id.ID == own.id.ID && id.Epoch > own.id.Epoch {
			own.current.Store(false)
			f.restart("the node's identity was revoked while it was unresponsive")
		}
		return
	}
	f.mu.Lock()
	x := f.floatingIPs[id.ID]
	if x == nil && !f.closing {
		x = &floatingIP{f: f, prefix: id.Addr, wake: make(chan struct{}, 1)}
		f.floatingIPs[id.ID] = x
		f.addressFault(true)
		f.wg.Go(x.run)
	}
	f.mu.Unlock()
	if x != nil {
		x.update(id)
	}
}

func (x *floatingIP) update(id registry.Identity) {
	x.mu.Lock()
	x.latest = id
	x.dropStaleOpens()
	if now := x.now; now != nil && now.id.Epoch != id.Epoch && now.current.CompareAndSwap(true, false) && !now.released.Load() {
		// Forced takeover: the new node has fenced this front-end's writers, or will.
		x.f.restart("address " + x.prefix.Addr().String() + " was taken over by node " + string(id.Node) + " while this node was unresponsive")
	}
	if x.abort != nil && x.taking != id.Epoch {
		x.abort()
	}
	x.mu.Unlock()
	x.notify()
}

func (x *floatingIP) notify() {
	select {
	case x.wake <- struct{}{}:
	default:
	}
}

// part names the address among a node's faults.
func (x *floatingIP) part() string { return "floating address " + x.prefix.Addr().String() }

// run follows the identity until the front-end ends or the address is removed.
func (x *floatingIP) run() {
	f := x.f
	conns, serving := time.NewTicker(standbyEvery), false
	defer conns.Stop()
	defer f.cfg.Faults.Set(x.part(), "")
	defer x.stopServing()
	f.server.RefuseAddress(x.prefix.Addr())
	var retry <-chan time.Time
	var failing time.Time
	for {
		switch served := x.current() != nil; {
		case served && !serving:
			conns.Reset(reportConnsEvery)
			serving = true
		case !served && serving:
			conns.Reset(standbyEvery)
			serving = false
		}
		select {
		case <-f.ctx.Done():
			return
		case <-conns.C:
			x.mu.Lock()
			x.dropStaleOpens()
			x.mu.Unlock()
			x.reportConns(x.current())
			continue
		case <-x.wake:
		case <-retry:
		}
		retry = nil
		x.mu.Lock()
		id, now, lapsed := x.latest, x.now, x.lapsed
		x.lapsed = false
		x.mu.Unlock()
		mine := id.Node == f.cfg.Self
		if now != nil && (!mine || now.id.Epoch != id.Epoch) {
			x.stopServing()
			now = nil
		}
		var err error
		switch {
		case id.Retired && id.Node == "":
			f.forget(id.ID, x)
			return
		case mine && now == nil:
			err = x.takeOver(id)
		case mine && lapsed:
			err = x.restoreAddress(id)
		}
		if err == nil || f.ctx.Err() != nil || errors.Is(err, cluster.EFENCED) {
			failing = time.Time{}
			f.cfg.Faults.Set(x.part(), "")
			continue
		}
		if failing.IsZero() {
			failing = time.Now()
		}
		if f.cfg.Faults.Set(x.part(), err.Error()) {
			f.cfg.Logger.Error("failed to serve floating address; will retry", "addr", x.prefix, "err", err)
		}
		var unable *localError
		if errors.As(err, &unable) && time.Since(failing) > passOnAfter {
			failing = time.Time{}
			x.passOn(id)
		}
		if lapsed {
			x.mu.Lock()
			x.lapsed = true
			x.mu.Unlock()
		}
		retry = time.After(retryFloating)
	}
}

// current returns the served identity, or nil.
func (x *floatingIP) current() *servedIdentity {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.now
}

// takeOver starts serving the identity and only then adds the address, so that clients
// never reach an address without a server.
func (x *floatingIP) takeOver(id registry.Identity) error {
	f := x.f
	if f.holder == nil {
		return &localError{f.holderErr}
	}
	began := time.Now()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	x.mu.Lock()
	if x.latest.Epoch != id.Epoch {
		x.mu.Unlock()
		return nil // the epoch changed; run has been notified
	}
	x.taking, x.abort = id.Epoch, cancel
	x.mu.Unlock()
	b := x.inherited(id.Epoch)
	s, err := f.open(ctx, id, b)
	x.mu.Lock()
	x.abort = nil
	passed := x.latest.Epoch != id.Epoch
	if err == nil {
		x.now = s
		f.retained.Add(1)
		if passed {
			s.current.Store(false)
		}
	}
	x.mu.Unlock()
	switch {
	case passed:
		x.stopServing()
		return nil // the epoch changed; run has been notified
	case err != nil:
		return err
	}
	if err := f.server.ServeAddress(x.prefix.Addr(), s.rpc.Handlers()...); err != nil {
		x.stopServing()
		return &localError{err}
	}
	if err := x.addAddress(id.ID); err != nil {
		x.stopServing()
		return err
	}
	s.ready.Store(true)
	x.startHook(s)
	f.wg.Go(func() { f.announceSuccession(s) })
	if b != nil {
		from, fromEpoch := b.from, b.fromEpoch
		f.wg.Go(func() { f.confirmHandoff(s, from, fromEpoch) })
		x.mu.Lock()
		x.received = nil
		x.mu.Unlock()
	}
	f.cfg.Logger.Info("serving NFS on a floating address", "addr", x.prefix, "epoch", id.Epoch, "took", time.Since(began))
	return nil
}

// addAddress configures the address, announces it, and makes its clients reconnect.
func (x *floatingIP) addAddress(id cluster.IdentityID) error {
	f := x.f
	if err := f.holder.Add(x.prefix); err != nil {
		return &localError{err}
	}
	f.configureWatchdog()
	f.holder.Announce(x.prefix)
	local, known := netip.AddrPortFrom(x.prefix.Addr(), f.server.Port()), f.cfg.Member.Conns(id)
	f.holder.Tickle(local, known)
	f.wg.Go(func() {
		f.cfg.Member.AskConns(f.ctx, id, known, func(more []netip.AddrPort) { f.holder.Tickle(local, more) })
	})
	return nil
}

// reportConns shares the connections of s, which may be nil. A front-end that is closing keeps
// its last list, because clients do not learn of a close once the address is gone.
func (x *floatingIP) reportConns(s *servedIdentity) {
	if s == nil {
		return
	}
	conns := x.f.server.Clients(x.prefix.Addr())
	x.f.mu.Lock()
	closing := x.f.closing
	x.f.mu.Unlock()
	if !closing {
		x.f.cfg.Member.SetEpochConns(s.id, conns)
	}
}

// clientsOf returns the client ends of the connections to a floating identity.
func (f *FrontEnd) clientsOf(id cluster.IdentityID) []netip.AddrPort {
	f.mu.Lock()
	x := f.floatingIPs[id]
	f.mu.Unlock()
	if x == nil {
		return nil
	}
	return f.server.Clients(x.prefix.Addr())
}

// restoreAddress adds the address again after its lifetime expired, once a quorum confirms
// that it still belongs to this node.
func (x *floatingIP) restoreAddress(id registry.Identity) error {
	f := x.f
	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	defer cancel()
	r, err := f.cfg.Member.RegistryAt(ctx)
	if err != nil {
		x.tickleStranded()
		return fmt.Errorf("the address expired, and this node cannot confirm that it still owns it: %w", err)
	}
	if now, ok := r.Identity(id.ID); !ok || now.Epoch != id.Epoch {
		return nil // identityChanged will be called
	}
	return x.addAddress(id.ID)
}

// tickleStranded makes the clients of an expired address find its next node, if there is one. This
// node is cut off from the others, and may be the only one that knows their connections.
func (x *floatingIP) tickleStranded() {
	if time.Since(x.tickled) < tickleEvery {
		return
	}
	x.tickled = time.Now()
	local := netip.AddrPortFrom(x.prefix.Addr(), x.f.server.Port())
	if err := x.f.holder.TickleExpired(local, x.f.server.Clients(local.Addr())); err != nil {
		x.f.cfg.Logger.Debug("failed to tickle a client of an expired address", "addr", x.prefix, "err", err)
	}
}

// stopServing removes the address, closes its connections and drops its state. This order
// keeps the resulting TCP segments from clients that another node now serves. RDMA clients are
// disconnected first, because nothing else would wake them.
func (x *floatingIP) stopServing() {
	x.mu.Lock()
	s := x.now
	x.now = nil
	x.mu.Unlock()
	if s == nil {
		return
	}
	s.current.Store(false)
	if x.stopHook != nil {
		x.stopHook()
	}
	x.f.server.RefuseRDMA(x.prefix.Addr())
	if err := x.f.holder.Remove(x.prefix); err != nil {
		x.f.cfg.Logger.Error("failed to remove floating address; it will expire", "addr", x.prefix, "err", err)
	}
	x.reportConns(s) // the next node may ask for them
	x.f.server.RefuseAddress(x.prefix.Addr())
	s.abandon()
	x.f.configureWatchdog()
	switch {
	case s.released.Load():
		x.f.wg.Go(func() { x.f.retainOpens(s) })
	case !s.ready.Load(): // the previous node still keeps the files open
		s.program.LetGo()
		x.f.retained.Add(-1)
	}
	x.f.cfg.Logger.Info("stopped serving floating address", "addr", x.prefix, "epoch", s.id.Epoch)
}

// localError is a failure specific to this machine: another node may succeed.
type localError struct{ error }

// passOn hands off an address that this node cannot serve, if it is still assigned to it.
func (x *floatingIP) passOn(id registry.Identity) {
	ctx, cancel := context.WithTimeout(x.f.ctx, 5*time.Second)
	defer cancel()
	r, err := x.f.cfg.Member.RegistryAt(ctx)
	if err != nil {
		return
	}
	if now, ok := r.Identity(id.ID); !ok || now.Epoch != id.Epoch {
		return
	}
	if err := x.f.cfg.Member.Handover(ctx, id.ID, ""); err != nil {
		x.f.cfg.Logger.Warn("failed to hand off a floating address that this node cannot serve", "addr", x.prefix, "err", err)
	}
}

// forget drops the state of an address that was removed from the cluster.
func (f *FrontEnd) forget(id cluster.IdentityID, x *floatingIP) {
	f.server.ForgetAddress(x.prefix.Addr())
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.floatingIPs[id] == x {
		delete(f.floatingIPs, id)
	}
}

// serving returns an identity if this front-end serves it, or else nil.
func (f *FrontEnd) serving(id cluster.IdentityID) *servedIdentity {
	if own := f.own.Load(); own != nil && own.id.ID == id {
		return own
	}
	f.mu.Lock()
	x := f.floatingIPs[id]
	f.mu.Unlock()
	if x == nil {
		return nil
	}
	return x.current()
}

// mayHold reports whether this node may keep a floating address on its
// interface.
func (f *FrontEnd) mayHold(addr netip.Addr) bool {
	if !f.cfg.Member.Valid() {
		return false
	}
	x := f.floatingIPOf(addr)
	if x == nil {
		return false
	}
	now := x.current()
	return now != nil && now.current.Load()
}

// hasLapsed is called when the kernel has dropped an address.
func (f *FrontEnd) hasLapsed(p netip.Prefix) {
	if x := f.floatingIPOf(p.Addr()); x != nil {
		x.mu.Lock()
		x.lapsed = true
		x.mu.Unlock()
		x.notify()
	}
}

func (f *FrontEnd) floatingIPOf(addr netip.Addr) *floatingIP {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, x := range f.floatingIPs {
		if x.prefix.Addr() == addr {
			return x
		}
	}
	return nil
}

// floating returns the floating addresses that are served here.
func (f *FrontEnd) floating() (all []*floatingIP) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, x := range f.floatingIPs {
		if x.current() != nil {
			all = append(all, x)
		}
	}
	slices.SortFunc(all, func(a, b *floatingIP) int { return a.prefix.Addr().Compare(b.prefix.Addr()) })
	return all
}

// HandOff moves all floating addresses to other nodes and waits until they are removed
// here and those nodes have confirmed their open files, or ctx ends. It moves one at a time, so that
// each goes to the node that then has the fewest.
func (f *FrontEnd) HandOff(ctx context.Context) error {
	var faults []error
	for _, x := range f.floating() {
		now := x.current()
		if now == nil {
			continue
		}
		if err := f.cfg.Member.Handover(ctx, now.id.ID, ""); err != nil {
			faults = append(faults, err)
		}
	}
	// Each failed handoff leaves one identity here.
	for int(f.retained.Load()) > len(faults) && wait.Sleep(ctx, 5*time.Millisecond) {
	}
	return errors.Join(faults...)
}
