package address

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// A Config configures a Holder. Zero fields select the defaults.
type Config struct {
	Interface string // "": the one whose subnet contains the address

	// Lifetime is how long the kernel keeps an address that is not renewed, in whole seconds
	// (default 3 s). Renew is the interval between renewals (default 1 s).
	Lifetime, Renew time.Duration

	// Valid reports whether this node still owns the address. While it returns false, the
	// address is neither renewed nor announced. If it is nil, every address is valid.
	Valid func(netip.Addr) bool
	// Lapsed, if not nil, is called when an address has expired and is no longer held.
	Lapsed func(netip.Prefix)

	Logger *slog.Logger

	// Device, if not nil, holds the addresses instead of the machine's interfaces.
	Device Device

	kernel kernel // for tests; nil: the real one
}

// A kernel is the part of the operating system that a Holder uses.
type kernel interface {
	links() ([]link, error)
	put(l link, p netip.Prefix, lifetime time.Duration) error // also renews
	remove(l link, p netip.Prefix) error
	promoteSecondaries(l link) error
	send(l link, etherType uint16, to [6]byte, packet []byte) error // to neighbours
	sendIP(to netip.Addr, packet []byte) error
	tracksConnections() bool
	relaxTracking(local, remote netip.AddrPort) error
	established(local netip.AddrPort) (map[netip.AddrPort]bool, error)
	disconnect(addrs []netip.Addr) error
	solicit(l link, addr netip.Addr) error
	neighbour(l link, addr netip.Addr) (net.HardwareAddr, error)
	close() error
}

// A Holder keeps floating addresses on this machine's interfaces.
type Holder struct {
	cfg    Config
	kernel kernel
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu     sync.Mutex
	closed bool
	held   map[netip.Addr]*holding
}

// A holding is the state of one held address.
type holding struct {
	prefix  netip.Prefix // as requested
	link    link
	as      netip.Prefix // as configured on the link
	renewed time.Time
}

// The schedules of announcements and tickles, relative to the first. The later ones override the
// old holder's kernel, which keeps responding until the address expires there. Linux responds to
// out-of-window segments only twice a second (tcp_invalid_ratelimit), so tickles must not be
// more frequent.
var (
	announceAt = []time.Duration{0, 300 * time.Millisecond, time.Second, 2 * time.Second, 4 * time.Second}
	tickleAt   = []time.Duration{0, 600 * time.Millisecond, 1200 * time.Millisecond, 2500 * time.Millisecond}
)

var errClosed = errors.New("address: the holder is closed")

// maxTickled bounds the connections that one call of Tickle notifies.
const maxTickled = 65536

// New returns a Holder in the network namespace of the calling thread. It
// fails where the process may not change addresses.
func New(cfg Config) (*Holder, error) {
	cfg.Lifetime = cmp.Or(cfg.Lifetime, defaultLifetime)
	cfg.Renew = cmp.Or(cfg.Renew, time.Second)
	if cfg.Valid == nil {
		cfg.Valid = func(netip.Addr) bool { return true }
	}
	if cfg.Lapsed == nil {
		cfg.Lapsed = func(netip.Prefix) {}
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	k := cfg.kernel
	if cfg.Device != nil {
		k = deviceKernel{cfg.Device}
	}
	if k == nil {
		var err error
		if k, err = openKernel(); err != nil {
			return nil, err
		}
	}
	h := &Holder{cfg: cfg, kernel: k, held: map[netip.Addr]*holding{}}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.wg.Go(h.keep)
	return h, nil
}

// Add adds an address to its interface and keeps renewing it. It does nothing if the address is
// already held. It refuses an address that is statically configured on this machine, because
// nothing would ever remove that.
func (h *Holder) Add(p netip.Prefix) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return errClosed
	}
	if h.held[p.Addr()] != nil {
		return nil
	}
	links, err := h.kernel.links()
	if err != nil {
		return err
	}
	for _, f := range find(links, p.Addr()) {
		if !f.ours(h.cfg.Lifetime) {
			return fmt.Errorf("address: %s is statically configured on %s: remove it from the host's network configuration, because only one node may hold a floating address", p.Addr(), f.link.name)
		}
		if err := h.kernel.remove(f.link, f.addr.prefix); err != nil {
			return err
		}
	}
	l, as, err := place(links, h.cfg.Interface, p, h.cfg.Lifetime)
	if err != nil {
		return err
	}
	// The first IPv4 address of a subnet is its primary one. By default, Linux deletes all the others with it,
	// such as a static address that DHCP has added later.
	if as.Addr().Is4() {
		if err := h.kernel.promoteSecondaries(l); err != nil {
			h.cfg.Logger.Warn("failed to set promote_secondaries; the interface can lose other addresses with a floating one", "interface", l.name, "err", err)
		}
	}
	err = h.kernel.put(l, as, h.cfg.Lifetime)
	if errors.Is(err, syscall.EINVAL) && !as.IsSingleIP() {
		// Linux refuses a secondary address beside a static one whose scope is not global.
		as = hostPrefix(p.Addr())
		err = h.kernel.put(l, as, h.cfg.Lifetime)
	}
	if err != nil {
		return fmt.Errorf("address: failed to add %s to %s: %w", as, l.name, err)
	}
	h.held[p.Addr()] = &holding{prefix: p, link: l, as: as, renewed: time.Now()}
	h.cfg.Logger.Info("acquired floating address", "addr", p, "interface", l.name)
	return nil
}

// Remove removes an address if it is held.
func (h *Holder) Remove(p netip.Prefix) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.removeLocked(p.Addr())
}

func (h *Holder) removeLocked(addr netip.Addr) error {
	x := h.held[addr]
	if x == nil {
		return nil
	}
	delete(h.held, addr)
	links, err := h.kernel.links()
	if err != nil {
		return err
	}
	for _, f := range find(links, addr) {
		if f.link.index != x.link.index || f.addr.prefix.Bits() != x.as.Bits() {
			continue
		}
		if err := h.kernel.remove(f.link, f.addr.prefix); err != nil {
			return fmt.Errorf("address: failed to remove %s from %s: %w", x.as, x.link.name, err)
		}
	}
	h.disconnect(addr)
	h.cfg.Logger.Info("released floating address", "addr", x.prefix, "interface", x.link.name)
	return nil
}

// disconnect aborts the connections of local clients whose source is one of addrs, which this
// machine no longer has. They can neither send nor receive a reset from the next holder.
func (h *Holder) disconnect(addrs ...netip.Addr) {
	if err := h.kernel.disconnect(addrs); err != nil {
		h.cfg.Logger.Warn("failed to reset local connections to a floating address; clients on this machine may wait for a timeout", "addrs", addrs, "err", err)
	}
}

// Clean removes those of addrs that an earlier process of this node left behind, unless they are
// held.
func (h *Holder) Clean(addrs []netip.Prefix) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	links, err := h.kernel.links()
	if err != nil {
		return err
	}
	var faults []error
	var gone []netip.Addr
	for _, p := range addrs {
		if h.held[p.Addr()] != nil {
			continue
		}
		static := false
		for _, f := range find(links, p.Addr()) {
			if f.ours(h.cfg.Lifetime) {
				faults = append(faults, h.kernel.remove(f.link, f.addr.prefix))
			} else {
				static = true
			}
		}
		if !static {
			gone = append(gone, p.Addr())
		}
	}
	h.disconnect(gone...)
	return errors.Join(faults...)
}

// Held returns the held addresses, sorted.
func (h *Holder) Held() (all []netip.Prefix) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.held {
		all = append(all, x.prefix)
	}
	slices.SortFunc(all, netip.Prefix.Compare)
	return all
}

// Announce announces a held address to the neighbours several times within 4 s. It does not
// block.
func (h *Holder) Announce(p netip.Prefix) {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.held[p.Addr()]
	if h.closed || x == nil || !x.link.ethernet {
		return
	}
	h.wg.Go(func() { h.repeat(x, announceAt, func() error { return h.announce(x) }) })
}

// announce sends one announcement.
func (h *Holder) announce(x *holding) error {
	if !x.link.ethernet {
		return nil
	}
	addr, mac := x.prefix.Addr(), x.link.mac
	if addr.Is6() {
		return h.kernel.send(x.link, etherIPv6, allNodesMAC, unsolicitedNA(addr, mac))
	}
	return errors.Join(
		h.kernel.send(x.link, etherARP, broadcast, gratuitousARP(arpRequest, addr, mac)),
		h.kernel.send(x.link, etherARP, broadcast, gratuitousARP(arpReply, addr, mac)))
}

// Tickle makes the clients that were connected to a held address at another node notice at once
// that their connections are gone. It does not block. Each round announces the address first,
// because a client with a stale neighbour entry would respond to the old node, and would not
// respond again for some time.
func (h *Holder) Tickle(local netip.AddrPort, remotes []netip.AddrPort) {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.held[local.Addr()]
	if h.closed || x == nil {
		return
	}
	remotes = append([]netip.AddrPort(nil), remotes[:min(len(remotes), maxTickled)]...)
	h.wg.Go(func() {
		h.relaxTracking(local, remotes)
		h.repeat(x, tickleAt, func() error {
			return errors.Join(h.announce(x), h.tickleOnce(local, remotes))
		})
	})
}

// relaxTracking makes this machine's firewall pass the clients' responses to a tickle, and the resets.
//
// A strict firewall drops the segments of a connection whose SYN it has not seen, and so needs a
// record of each connection that another node has accepted.
//
// A node that gives up an address never sees its connections end, so Linux keeps their records for
// five days. A client can connect to the next node from the same port, as NFSv3 and 4.0 do. If the
// address then returns, the client's segments are outside the old record's window. The firewall
// would drop them as invalid, so that no reset would be sent, and the client would hang.
//
// A connection may be alive: this node may have restored its own address, or the client may have
// reconnected already. Its record is left alone, and it gets none if an administrator has deleted it.
// No record may be deleted here, because a strict firewall would drop the rest of a live connection.
func (h *Holder) relaxTracking(local netip.AddrPort, remotes []netip.AddrPort) {
	if !h.kernel.tracksConnections() {
		return
	}
	alive, err := h.kernel.established(local)
	if err != nil {
		h.cfg.Logger.Debug("failed to list the connections of a floating address", "addr", local.Addr(), "err", err)
	}
	var last error
	for _, r := range remotes {
		if r.Addr().Is4() != local.Addr().Is4() || alive[r] {
			continue
		}
		// Go on after a failure: a full table refuses new records, but existing records can still be changed.
		if err := h.kernel.relaxTracking(local, r); err != nil {
			last = err
		}
	}
	if last != nil {
		h.cfg.Logger.Warn("the firewall may keep clients from reconnecting", "addr", local.Addr(), "err", last)
	}
}

// TickleExpired tickles the clients of an address that has expired here, once and without an
// announcement. Their responses go to its next holder, which may not know of them, and which resets
// their connections. If there is no such holder yet, nothing happens.
func (h *Holder) TickleExpired(local netip.AddrPort, remotes []netip.AddrPort) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed || h.held[local.Addr()] != nil {
		return nil
	}
	return h.tickleOnce(local, remotes[:min(len(remotes), maxTickled)])
}

// tickleOnce returns the last failure.
//
// A stateful firewall on the client drops a bare ACK that is outside the window. Linux's connection
// tracking lets a SYN|ACK from the server pass whatever its numbers, because it may be a late
// retransmission (tcp_conntracks in nf_conntrack_proto_tcp.c). The bare ACK is for the firewalls
// that do the opposite.
//
// If this machine tracks connections and has no record of this one, a bare ACK makes it record one that
// the server has opened. The client's next SYN from the same port, which NFSv3 and 4.0 reuse, is then
// invalid for 10 s, or for five minutes if the client has not answered. A SYN|ACK leaves no record. Such
// a machine therefore sends the bare ACK only if its own firewall has refused the SYN|ACK.
func (h *Holder) tickleOnce(local netip.AddrPort, remotes []netip.AddrPort) (last error) {
	tracking := h.kernel.tracksConnections()
	for _, r := range remotes {
		if r.Addr().Is4() != local.Addr().Is4() {
			continue
		}
		// A sequence number within the window gets no response, so use a new one each time.
		err := h.kernel.sendIP(r.Addr(), tickle(local, r, flagSYN|flagACK, rand.Uint32()))
		if !tracking || errors.Is(err, syscall.EPERM) {
			err = h.kernel.sendIP(r.Addr(), tickle(local, r, flagACK, rand.Uint32()))
		}
		if err != nil {
			last = fmt.Errorf("%s: %w", r, err)
		}
	}
	return last
}

// validPoll is how often a postponed announcement asks Config.Valid again.
const validPoll = 100 * time.Millisecond

// repeat calls do at each of the times, while x is held. The schedule pauses while the address
// is not valid: another node may have it by now, and would lose its clients to this one.
func (h *Holder) repeat(x *holding, at []time.Duration, do func() error) {
	began := time.Now()
	for len(at) > 0 && wait.Sleep(h.ctx, time.Until(began.Add(at[0]))) {
		h.mu.Lock()
		gone := h.held[x.prefix.Addr()] != x
		h.mu.Unlock()
		if gone {
			return
		}
		if !h.cfg.Valid(x.prefix.Addr()) {
			began = time.Now().Add(validPoll - at[0])
			continue
		}
		if err := do(); err != nil {
			h.cfg.Logger.Warn("failed to announce floating address", "addr", x.prefix, "err", err)
		}
		at = at[1:]
	}
}

// Close removes all held addresses and stops the Holder.
func (h *Holder) Close() error {
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		return nil
	}
	h.closed = true
	var faults []error
	for addr := range h.held {
		faults = append(faults, h.removeLocked(addr))
	}
	h.mu.Unlock()
	h.cancel()
	h.wg.Wait()
	return errors.Join(append(faults, h.kernel.close())...)
}

// keep renews the addresses until the Holder is closed.
func (h *Holder) keep() {
	t := time.NewTicker(h.cfg.Renew)
	defer t.Stop()
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-t.C:
		}
		for _, p := range h.renew(time.Now()) {
			h.cfg.Logger.Warn("floating address expired in the kernel: it was not renewed in time", "addr", p)
			h.cfg.Lapsed(p)
		}
	}
}

// renew extends the lifetime of the valid addresses. It returns those that have expired, which
// are no longer held.
func (h *Holder) renew(now time.Time) (lapsed []netip.Prefix) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.held) == 0 {
		return nil
	}
	links, err := h.kernel.links()
	if err != nil {
		h.cfg.Logger.Error("failed to list interface addresses", "err", err)
		return nil
	}
	for addr, x := range h.held {
		there := false
		for _, f := range find(links, addr) {
			there = there || f.link.index == x.link.index
		}
		if !there || now.Sub(x.renewed) >= h.cfg.Lifetime {
			delete(h.held, addr)
			for _, f := range find(links, addr) {
				// Remove it without waiting for the kernel, because it is no longer held.
				if f.ours(h.cfg.Lifetime) {
					_ = h.kernel.remove(f.link, f.addr.prefix)
				}
			}
			h.disconnect(addr)
			lapsed = append(lapsed, x.prefix)
			continue
		}
		if !h.cfg.Valid(addr) {
			continue
		}
		if err := h.kernel.put(x.link, x.as, h.cfg.Lifetime); err != nil {
			h.cfg.Logger.Error("failed to renew floating address", "addr", x.prefix, "err", err)
			continue
		}
		x.renewed = now
	}
	return lapsed
}
