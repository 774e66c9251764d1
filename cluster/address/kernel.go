package address

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// A linux is the real kernel, in one network namespace.
type linux struct {
	netlink *netlink.Handle
	route   *nl.SocketHandle // for the requests that netlink.Handle lacks
	diag    *nl.SocketHandle // nil without socket diagnostics
	packet  int              // AF_PACKET
	raw4    int
	raw6    int // -1 without IPv6
	tracked int // trackedPath; -1 if connection tracking was not loaded at the start

	conntrack *nl.SocketHandle // nil without netfilter
}

// openKernel opens all sockets in advance, so that a missing capability is reported at startup
// and not at the first failover.
func openKernel() (_ *linux, err error) {
	k := &linux{packet: -1, raw4: -1, raw6: -1, tracked: -1}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("address: floating addresses need CAP_NET_ADMIN and CAP_NET_RAW (see conf/hawser.service): %w", err), k.close())
		}
	}()
	if k.netlink, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return nil, err
	}
	route, err := nl.Subscribe(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	k.route = &nl.SocketHandle{Socket: route}
	if s, err := nl.Subscribe(unix.NETLINK_SOCK_DIAG); err == nil { // disconnect reports its absence
		k.diag = &nl.SocketHandle{Socket: s}
	}
	if s, err := nl.Subscribe(unix.NETLINK_NETFILTER); err == nil { // relaxTracking reports its absence
		k.conntrack = &nl.SocketHandle{Socket: s}
	}
	// With protocol 0, the socket receives nothing.
	if k.packet, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0); err != nil {
		return nil, err
	}
	// An IPPROTO_RAW socket sends whole IP packets and receives nothing.
	if k.raw4, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW); err != nil {
		return nil, err
	}
	k.raw6, err = unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if errors.Is(err, unix.EAFNOSUPPORT) {
		k.raw6, err = -1, nil
	}
	if err != nil {
		return nil, err
	}
	k.tracked, _ = openTracked() // tracksConnections tries again
	return k, netAdmin()
}

// netAdmin returns an error unless this process may change addresses.
func netAdmin() error {
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&head, &data[0]); err != nil {
		return err
	}
	if data[0].Effective&(1<<unix.CAP_NET_ADMIN) == 0 {
		return unix.EPERM
	}
	return nil
}

func (k *linux) links() ([]link, error) {
	devices, err := dump(k.netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("address: listing interfaces: %w", err)
	}
	addrs, err := dump(func() ([]netlink.Addr, error) { return k.netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("address: listing addresses: %w", err)
	}
	var all []link
	for _, d := range devices {
		a := d.Attrs()
		l := link{
			index: a.Index, name: a.Name, ethernet: len(a.HardwareAddr) == 6 && a.Flags&net.FlagLoopback == 0,
			loopback: a.Flags&net.FlagLoopback != 0, up: a.Flags&net.FlagUp != 0, noCarrier: a.RawFlags&unix.IFF_RUNNING == 0,
		}
		copy(l.mac[:], a.HardwareAddr)
		for _, x := range addrs {
			ip, ok := netip.AddrFromSlice(x.IP)
			if !ok || x.LinkIndex != a.Index {
				continue
			}
			bits, _ := x.Mask.Size()
			valid := time.Duration(x.ValidLft) * time.Second
			if x.ValidLft >= 1<<32-1 {
				valid = forever
			}
			l.addrs = append(l.addrs, linkAddr{netip.PrefixFrom(ip.Unmap(), bits), valid})
		}
		all = append(all, l)
	}
	return all, nil
}

// netlinkAddr converts an address to the netlink package's type.
func netlinkAddr(l link, p netip.Prefix) *netlink.Addr {
	return &netlink.Addr{
		IPNet:     &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())},
		LinkIndex: l.index,
	}
}

func (k *linux) put(l link, p netip.Prefix, lifetime time.Duration) error {
	a := netlinkAddr(l, p)
	// The preferred lifetime stays 0, so that this machine avoids the address as a source.
	a.ValidLft = int(lifetime / time.Second)
	if p.Addr().Is6() {
		// Skip duplicate address detection, which takes a second. The cluster has already
		// decided which node owns the address.
		a.Flags = unix.IFA_F_NODAD
	}
	return k.netlink.AddrReplace(&netlink.Device{Index: l.index}, a)
}

// devconfPromoteSecondaries is IPV4_DEVCONF_PROMOTE_SECONDARIES of linux/ip.h.
const devconfPromoteSecondaries = 20

// promoteSecondaries uses netlink, because /proc/sys is read-only in a container.
func (k *linux) promoteSecondaries(l link) error {
	device := nl.NewIfInfomsg(unix.AF_UNSPEC)
	device.Index = int32(l.index)
	families := nl.NewRtAttr(unix.IFLA_AF_SPEC, nil)
	settings := families.AddRtAttr(unix.AF_INET, nil).AddRtAttr(unix.IFLA_INET_CONF, nil)
	settings.AddRtAttr(devconfPromoteSecondaries, nl.Uint32Attr(1))

	request := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
	request.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_ROUTE: k.route}
	request.AddData(device)
	request.AddData(families)
	_, err := request.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

func (k *linux) remove(l link, p netip.Prefix) error {
	err := k.netlink.AddrDel(&netlink.Device{Index: l.index}, netlinkAddr(l, p))
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		return nil // it has already expired
	}
	return err
}

func (k *linux) send(l link, etherType uint16, to [6]byte, packet []byte) error {
	var proto [2]byte // in network byte order
	binary.BigEndian.PutUint16(proto[:], etherType)
	sa := &unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16(proto[:]), Ifindex: l.index, Halen: 6}
	copy(sa.Addr[:], to[:])
	return unix.Sendto(k.packet, packet, 0, sa)
}

func (k *linux) sendIP(to netip.Addr, packet []byte) error {
	if to.Is4() {
		return unix.Sendto(k.raw4, packet, 0, &unix.SockaddrInet4{Addr: to.As4()})
	}
	if k.raw6 < 0 {
		return unix.EAFNOSUPPORT
	}
	return unix.Sendto(k.raw6, packet, 0, &unix.SockaddrInet6{Addr: to.As16()})
}

// trackedPath has the number of tracked connections in the network namespace of the thread that opens it.
const trackedPath = "/proc/sys/net/netfilter/nf_conntrack_count"

func openTracked() (int, error) { return unix.Open(trackedPath, unix.O_RDONLY|unix.O_CLOEXEC, 0) }

// tracksConnections reports whether netfilter tracks any connection. Under a stateful firewall, it
// tracks at least those to the other nodes.
func (k *linux) tracksConnections() bool {
	fd := k.tracked
	if fd < 0 {
		var err error
		if fd, err = openTracked(); err != nil {
			return false
		}
		defer unix.Close(fd)
	}
	var count [16]byte
	n, err := unix.Pread(fd, count[:], 0)
	return err == nil && n > 0 && count[0] != '0'
}

func (k *linux) close() error {
	if k.netlink != nil {
		k.netlink.Close()
	}
	for _, s := range []*nl.SocketHandle{k.route, k.diag, k.conntrack} {
		if s != nil {
			s.Socket.Close()
		}
	}
	var faults []error
	for _, fd := range []int{k.packet, k.raw4, k.raw6, k.tracked} {
		if fd >= 0 {
			faults = append(faults, unix.Close(fd))
		}
	}
	return errors.Join(faults...)
}
