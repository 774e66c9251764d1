package address

import (
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// A link is a network interface, as the kernel describes it.
type link struct {
	index    int
	name     string
	mac      [6]byte
	ethernet bool // its neighbours can receive announcements
	loopback bool
	up       bool
	// noCarrier says that it carries no packets even if it is up.
	noCarrier bool
	addrs     []linkAddr
}

// A linkAddr is an address of a link.
type linkAddr struct {
	prefix netip.Prefix  // not masked
	valid  time.Duration // remaining lifetime, or forever
}

// forever is the lifetime of a static address.
const forever time.Duration = 1<<63 - 1

// place chooses the link and the prefix for an address. The link is the named one, or else the
// one with the narrowest subnet that contains the address.
//
// A floating address should never be the source of this machine's connections, which would hang
// when it moves. An IPv4 address therefore takes the prefix length of the static address beside
// it. That makes it a secondary address, and Linux then uses the static one as the source even
// of connections to the floating address itself. IPv6 has no such rule, so there it is a /128.
// Without a static address in the subnet, its own prefix makes the subnet reachable.
func place(links []link, name string, p netip.Prefix, lifetime time.Duration) (l link, as netip.Prefix, err error) {
	bits := -1
	for _, x := range links {
		if name != "" && x.name != name || name == "" && (x.loopback || !x.up) {
			continue
		}
		if name != "" {
			l, as, bits = x, p, 0
		}
		for _, a := range x.addrs {
			// Ignore host prefixes and short-lived addresses, such as other floating ones.
			if a.valid > lifetime && !a.prefix.IsSingleIP() && a.prefix.Contains(p.Addr()) && a.prefix.Bits() > bits {
				l, as, bits = x, hostPrefix(p.Addr()), a.prefix.Bits()
				if p.Addr().Is4() {
					as = netip.PrefixFrom(p.Addr(), bits)
				}
			}
		}
	}
	switch {
	case bits < 0 && name != "":
		return l, as, fmt.Errorf("address: interface %q not found (%s): set addresses.interface to the client-facing interface", name, names(links))
	case bits < 0:
		return l, as, fmt.Errorf("address: no active interface is in the subnet of %s (%s): give this node a static address in that subnet, or set addresses.interface", p, names(links))
	case !l.up:
		return l, as, fmt.Errorf("address: interface %s is down: clients cannot reach %s", l.name, p.Addr())
	}
	return l, as, nil
}

func hostPrefix(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// names lists links for an error.
func names(links []link) string {
	var all []string
	for _, l := range links {
		all = append(all, l.name)
	}
	return strings.Join(all, ", ")
}

// A found is an address on a link.
type found struct {
	link link
	addr linkAddr
}

// find returns every occurrence of an address on the links, with any prefix length.
func find(links []link, addr netip.Addr) (all []found) {
	for _, l := range links {
		for _, a := range l.addrs {
			if a.prefix.Addr() == addr {
				all = append(all, found{l, a})
			}
		}
	}
	return all
}

// ours reports whether a Hawser process added the address. No other address has so short a
// lifetime.
func (f found) ours(lifetime time.Duration) bool { return f.addr.valid <= lifetime }
