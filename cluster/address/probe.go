package address

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/wait"
)

// A probe asks several times, in case a packet is lost.
const (
	probeCount = 3
	probeWait  = 150 * time.Millisecond
)

// Probe looks for a host that uses an address, with ARP or neighbour discovery, for about half a
// second. It returns a description of that host, or "" if none answers or the address is outside
// the subnets of this machine. A node that holds it as a floating address answers too.
func (h *Holder) Probe(ctx context.Context, p netip.Prefix) (user string, err error) {
	var links []link
	if err := h.whileOpen(func() (err error) { links, err = h.kernel.links(); return err }); err != nil {
		return "", err
	}
	if own := find(links, p.Addr()); len(own) > 0 {
		return "interface " + own[0].link.name + " of this node", nil
	}
	l, _, err := place(links, h.cfg.Interface, p, h.cfg.Lifetime)
	if err != nil || !l.ethernet || !slices.ContainsFunc(l.addrs, func(a linkAddr) bool { return a.prefix.Contains(p.Addr()) }) {
		return "", nil
	}
	for range probeCount {
		if err := h.whileOpen(func() error { return h.kernel.solicit(l, p.Addr()) }); err != nil {
			return "", fmt.Errorf("address: probing for %s on %s: %w", p.Addr(), l.name, err)
		}
		if !wait.Sleep(ctx, probeWait) {
			return "", ctx.Err()
		}
		var mac net.HardwareAddr
		if err := h.whileOpen(func() (err error) { mac, err = h.kernel.neighbour(l, p.Addr()); return err }); err != nil {
			return "", fmt.Errorf("address: probing for %s on %s: %w", p.Addr(), l.name, err)
		}
		if mac != nil {
			return fmt.Sprintf("the host %s on %s", mac, l.name), nil
		}
	}
	return "", nil
}

// whileOpen calls do unless the kernel's sockets are closed.
func (h *Holder) whileOpen(do func() error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return errClosed
	}
	return do()
}

// solicit makes the kernel forget what it has learned of a neighbour, and ask for it again.
func (k *linux) solicit(l link, addr netip.Addr) error {
	old, err := k.neighbourEntry(l, addr)
	if err != nil || old.State&unix.NUD_PERMANENT != 0 {
		return err // an administrator's entry stays, and counts as an answer
	}
	entry := &netlink.Neigh{LinkIndex: l.index, IP: addr.AsSlice()}
	if err := k.netlink.NeighDel(entry); err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	entry.Flags = unix.NTF_USE
	return k.netlink.NeighSet(entry)
}

// neighbour returns the Ethernet address that has answered for addr, or nil.
func (k *linux) neighbour(l link, addr netip.Addr) (net.HardwareAddr, error) {
	entry, err := k.neighbourEntry(l, addr)
	if entry.State&(unix.NUD_REACHABLE|unix.NUD_STALE|unix.NUD_DELAY|unix.NUD_PROBE|unix.NUD_PERMANENT) == 0 {
		return nil, err
	}
	return entry.HardwareAddr, nil
}

// neighbourEntry returns the zero value if the kernel has no entry for addr.
func (k *linux) neighbourEntry(l link, addr netip.Addr) (netlink.Neigh, error) {
	entries, err := dump(func() ([]netlink.Neigh, error) { return k.netlink.NeighList(l.index, netlink.FAMILY_ALL) })
	if i := slices.IndexFunc(entries, func(n netlink.Neigh) bool { return n.IP.Equal(addr.AsSlice()) }); i >= 0 {
		return entries[i], nil
	}
	return netlink.Neigh{}, err
}
