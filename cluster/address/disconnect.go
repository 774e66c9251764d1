package address

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The layout of struct inet_diag_msg and its inet_diag_sockid, from linux/inet_diag.h.
// The netlink package can destroy only IPv4 sockets.
const (
	diagState    = 1
	diagIDOffset = 4
	diagIDSize   = 48
	diagDestPort = 2  // offset in the id, after the source port
	diagSource   = 4  // offset in the id
	diagDest     = 20 // offset in the id

	// diagOpen selects the TCP states ESTABLISHED, SYN_SENT, FIN_WAIT1, FIN_WAIT2 and CLOSE_WAIT.
	diagOpen = 1<<1 | 1<<2 | 1<<4 | 1<<5 | 1<<8
)

// addressSizes has the bytes of an address in each family.
var addressSizes = map[uint8]int{unix.AF_INET: 4, unix.AF_INET6: 16}

// A tcpSocket is one of this machine's open TCP sockets.
type tcpSocket struct {
	id            []byte // struct inet_diag_sockid
	local, remote netip.AddrPort
	established   bool
}

// disconnect aborts this machine's TCP connections from one of addrs to the same address.
func (k *linux) disconnect(addrs []netip.Addr) error {
	var faults []error
	for family, size := range addressSizes {
		if !slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.BitLen() == 8*size }) {
			continue
		}
		sockets, err := k.openSockets(family)
		faults = append(faults, err)
		for _, s := range sockets {
			if s.local.Addr() != s.remote.Addr() || !slices.Contains(addrs, s.local.Addr()) {
				continue
			}
			// The id includes the socket's cookie, so a newer socket on the same ports is safe.
			_, err := k.diagnose(nl.SOCK_DESTROY, unix.NLM_F_ACK, family, s.id)
			if errors.Is(err, unix.EOPNOTSUPP) {
				return fmt.Errorf("the kernel lacks CONFIG_INET_DIAG_DESTROY: %w", err)
			}
			if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) {
				faults = append(faults, err)
			}
		}
	}
	return errors.Join(faults...)
}

// established returns the remote ends of this machine's established TCP connections at local.
func (k *linux) established(local netip.AddrPort) (map[netip.AddrPort]bool, error) {
	unmap := func(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
	remotes := map[netip.AddrPort]bool{}
	var faults []error
	for family := range addressSizes { // IPv6 sockets also serve IPv4
		sockets, err := k.openSockets(family)
		faults = append(faults, err)
		for _, s := range sockets {
			if s.established && unmap(s.local) == local {
				remotes[unmap(s.remote)] = true
			}
		}
	}
	return remotes, errors.Join(faults...)
}

// openSockets lists the open TCP sockets of a family. With an error, the list may be incomplete.
func (k *linux) openSockets(family uint8) (sockets []tcpSocket, err error) {
	replies, err := k.diagnose(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, family, make([]byte, diagIDSize))
	size := addressSizes[family]
	for _, r := range replies {
		if len(r) < diagIDOffset+diagIDSize {
			continue
		}
		id := r[diagIDOffset:][:diagIDSize]
		source, _ := netip.AddrFromSlice(id[diagSource:][:size])
		dest, _ := netip.AddrFromSlice(id[diagDest:][:size])
		sockets = append(sockets, tcpSocket{
			id:          id,
			local:       netip.AddrPortFrom(source, binary.BigEndian.Uint16(id)),
			remote:      netip.AddrPortFrom(dest, binary.BigEndian.Uint16(id[diagDestPort:])),
			established: r[diagState] == unix.BPF_TCP_ESTABLISHED,
		})
	}
	return sockets, err
}

// diagnose sends a struct inet_diag_req_v2 for TCP sockets, and returns the replies.
func (k *linux) diagnose(command, flags int, family uint8, id []byte) ([][]byte, error) {
	if k.diag == nil {
		return nil, errors.New("the kernel has no socket diagnostics")
	}
	req := nl.NewNetlinkRequest(command, flags)
	req.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_SOCK_DIAG: k.diag}
	req.AddRawData(append(binary.NativeEndian.AppendUint32([]byte{family, unix.IPPROTO_TCP, 0, 0}, diagOpen), id...))
	return req.Execute(unix.NETLINK_SOCK_DIAG, 0)
}
