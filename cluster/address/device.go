package address

import (
	"net"
	"net/netip"
	"time"
)

// A Device is an Ethernet interface that a Holder uses instead of the kernel's, such as
// a simulated one. It must be safe for concurrent use.
type Device interface {
	// Addresses returns the interface's addresses with their remaining lifetimes.
	// A static address has the largest Duration.
	Addresses() map[netip.Prefix]time.Duration
	// AddAddress adds an address or renews its lifetime.
	AddAddress(p netip.Prefix, lifetime time.Duration)
	// RemoveAddress removes an address if the interface has it.
	RemoveAddress(p netip.Prefix)
	// Send sends an ARP or IP packet.
	Send(etherType uint16, packet []byte)
}

const etherIPv4 = 0x0800

// deviceKernel is a kernel whose only interface is a Device.
type deviceKernel struct{ Device }

func (d deviceKernel) links() ([]link, error) {
	l := link{index: 1, name: "eth0", ethernet: true, up: true}
	for p, valid := range d.Addresses() {
		l.addrs = append(l.addrs, linkAddr{prefix: p, valid: valid})
	}
	return []link{l}, nil
}

func (d deviceKernel) put(_ link, p netip.Prefix, lifetime time.Duration) error {
	d.AddAddress(p, lifetime)
	return nil
}

func (d deviceKernel) remove(_ link, p netip.Prefix) error {
	d.RemoveAddress(p)
	return nil
}

func (deviceKernel) promoteSecondaries(link) error { return nil }

func (d deviceKernel) send(_ link, etherType uint16, _ [6]byte, packet []byte) error {
	d.Send(etherType, packet)
	return nil
}

func (d deviceKernel) sendIP(to netip.Addr, packet []byte) error {
	if to.Is4() {
		d.Send(etherIPv4, packet)
	} else {
		d.Send(etherIPv6, packet)
	}
	return nil
}

// A Device has no sockets and no table of neighbours.

func (deviceKernel) tracksConnections() bool { return false }

func (deviceKernel) relaxTracking(_, _ netip.AddrPort) error { return nil }

func (deviceKernel) established(netip.AddrPort) (map[netip.AddrPort]bool, error) { return nil, nil }

func (deviceKernel) disconnect([]netip.Addr) error { return nil }

func (deviceKernel) solicit(link, netip.Addr) error { return nil }

func (deviceKernel) neighbour(link, netip.Addr) (net.HardwareAddr, error) { return nil, nil }

func (deviceKernel) close() error { return nil }
