package conf

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/parse"
)

// ErrSubnet is wrapped by the error of Load if the configuration is valid, but this machine does not have exactly
// one static address in a subnet of listen. That subnet stays in the Config, whose other settings are usable.
var ErrSubnet = errors.New("a subnet must contain exactly one static address of this machine")

// parseSubnet reads SUBNET, SUBNET:PORT or [SUBNET]:PORT, and returns it in the form of net.JoinHostPort.
func parseSubnet(text, defaultPort string) (string, error) {
	subnet, port := text, defaultPort
	if i := strings.LastIndexByte(text, ':'); i > strings.IndexByte(text, '/') {
		subnet, port = text[:i], text[i+1:]
	}
	if strings.HasPrefix(subnet, "[") && strings.HasSuffix(subnet, "]") {
		subnet = subnet[1 : len(subnet)-1]
	}
	p, err := netip.ParsePrefix(subnet)
	if err != nil || p.Addr().Is4In6() {
		return "", fmt.Errorf("must be HOST, HOST:PORT or a subnet such as 10.0.0.0/24:%s, without a scheme or path", defaultPort)
	}
	if p != p.Masked() {
		return "", fmt.Errorf("is an address with a prefix length: write the address %s, or the subnet %s", p.Addr(), p.Masked())
	}
	if p.Addr().IsLinkLocalUnicast() {
		return "", errors.New("is link-local: use a routable subnet")
	}
	if _, err := parse.Address(net.JoinHostPort(p.Addr().String(), port), defaultPort); err != nil {
		return "", errors.New("port must be a number up to 65535")
	}
	return net.JoinHostPort(p.String(), port), nil
}

// splitSubnet splits a result of parseSubnet. For any other address, ok is false.
func splitSubnet(address string) (subnet netip.Prefix, port string, ok bool) {
	host, port, _ := net.SplitHostPort(address) // an empty host is no subnet
	subnet, err := netip.ParsePrefix(host)
	return subnet, port, err == nil
}

// A localAddress is an address of one of this machine's interfaces.
type localAddress struct {
	ip netip.Addr
	// transient means deprecated or temporary. Package address assigns every floating address as deprecated, so
	// this also identifies one that the configuration does not list, or that a crashed server has left behind.
	transient bool
}

// dumpAttempts bounds the listings of addresses. A change of an address interrupts a listing.
const dumpAttempts = 20

func localAddresses() ([]localAddress, error) {
	all, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for n := 1; n < dumpAttempts && errors.Is(err, netlink.ErrDumpInterrupted); n++ {
		all, err = netlink.AddrList(nil, netlink.FAMILY_ALL)
	}
	var list []localAddress
	for _, a := range all {
		ip, _ := netip.AddrFromSlice(a.IP) // no subnet contains an invalid address
		ip = ip.Unmap()
		temporary := ip.Is6() && a.Flags&unix.IFA_F_TEMPORARY != 0 // for IPv4, the bit means secondary
		list = append(list, localAddress{ip: ip, transient: temporary || a.Flags&unix.IFA_F_DEPRECATED != 0})
	}
	return list, err
}

// resolveSubnets replaces each subnet in Listen with this machine's address in it.
func (c *Config) resolveSubnets(local func() ([]localAddress, error), where func(path string) string) (faults []error) {
	resolve := func(path string, address *string) {
		subnet, port, ok := splitSubnet(*address)
		if !ok {
			return
		}
		ip, err := c.addressIn(subnet, local)
		if err != nil {
			faults = append(faults, fmt.Errorf("%s%s: %w, but %w", where(path), path, ErrSubnet, err))
			return
		}
		*address = net.JoinHostPort(ip.String(), port)
	}
	l := &c.Listen
	advertisesPeer := l.Advertise == l.Peer
	resolve("listen.peer", &l.Peer)
	if advertisesPeer {
		l.Advertise = l.Peer
	} else {
		resolve("listen.advertise", &l.Advertise)
	}
	if slices.Contains(c.Node.Roles, "nfs") { // other nodes need not be on the clients' network
		for i := range l.NFS {
			resolve("listen.nfs", &l.NFS[i])
		}
		for i := range l.RDMA {
			resolve("listen.rdma", &l.RDMA[i])
		}
	}
	resolve("listen.metrics", &l.Metrics)
	resolve("listen.web", &l.Web)
	resolve("listen.api", &l.API)
	return faults
}

// addressIn returns the only static address that this machine has in a subnet.
func (c *Config) addressIn(subnet netip.Prefix, local func() ([]localAddress, error)) (netip.Addr, error) {
	all, err := local()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("its addresses cannot be listed: %w", err)
	}
	var candidates, others []netip.Addr
	for _, a := range all {
		unreachable := a.ip.IsLinkLocalUnicast() || a.ip.IsLoopback() && !subnet.Addr().IsLoopback()
		switch {
		case unreachable, a.transient, c.listsFloating(a.ip):
		case subnet.Contains(a.ip):
			candidates = append(candidates, a.ip)
		default:
			others = append(others, a.ip)
		}
	}
	slices.SortFunc(candidates, netip.Addr.Compare)
	candidates = slices.Compact(candidates) // two interfaces can have the same address
	switch len(candidates) {
	case 0:
		return netip.Addr{}, fmt.Errorf("%s contains none of %v: correct the subnet, or configure the interface", subnet, others)
	case 1:
		return candidates[0], nil
	}
	return netip.Addr{}, fmt.Errorf("%s contains %v: narrow the subnet, or write the address", subnet, candidates)
}

// listsFloating reports whether ip is in addresses.floating.
func (c *Config) listsFloating(ip netip.Addr) bool {
	return slices.ContainsFunc(c.Addresses.Floating, func(text string) bool {
		a, _ := ParseFloating(text) // check has validated it
		return a.Prefix.Addr() == ip
	})
}
