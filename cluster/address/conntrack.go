package address

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The flags of one direction of a tracked connection, from linux/netfilter/nf_conntrack_tcp.h.
const (
	trackLiberal   = 0x08 // IP_CT_TCP_FLAG_BE_LIBERAL: segments outside the window are valid
	trackMaxAckSet = 0x20 // IP_CT_TCP_FLAG_MAXACK_SET: a reset below the highest acknowledgement is invalid
)

// relaxTracking makes netfilter's record of one TCP connection accept any sequence numbers, if there is such a record.
func (k *linux) relaxTracking(local, remote netip.AddrPort) error {
	if k.conntrack == nil {
		return errors.New("address: the kernel has no netlink interface to connection tracking")
	}
	family, source, destination := unix.AF_INET, nl.CTA_IP_V4_SRC, nl.CTA_IP_V4_DST
	if local.Addr().Is6() {
		family, source, destination = unix.AF_INET6, nl.CTA_IP_V6_SRC, nl.CTA_IP_V6_DST
	}
	tuple := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_ORIG, nil)
	hosts := tuple.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_IP, nil)
	hosts.AddRtAttr(source, remote.Addr().AsSlice())
	hosts.AddRtAttr(destination, local.Addr().AsSlice())
	ports := tuple.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_PROTO, nil)
	ports.AddRtAttr(nl.CTA_PROTO_NUM, []byte{unix.IPPROTO_TCP})
	ports.AddRtAttr(nl.CTA_PROTO_SRC_PORT, binary.BigEndian.AppendUint16(nil, remote.Port()))
	ports.AddRtAttr(nl.CTA_PROTO_DST_PORT, binary.BigEndian.AppendUint16(nil, local.Port()))

	flags := []byte{trackLiberal, trackLiberal | trackMaxAckSet} // struct nf_ct_tcp_flags: the values, and their mask
	change := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_PROTOINFO, nil)
	tcp := change.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_PROTOINFO_TCP, nil)
	tcp.AddRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, flags)
	tcp.AddRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_REPLY, flags)

	// Without NLM_F_CREATE, this request only changes a record. A new record could admit a client that the firewall refuses.
	request := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_NEW, unix.NLM_F_ACK)
	request.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_NETFILTER: k.conntrack}
	request.AddData(&nl.Nfgenmsg{NfgenFamily: uint8(family), Version: nl.NFNETLINK_V0})
	request.AddData(tuple)
	request.AddData(change)
	_, err := request.Execute(unix.NETLINK_NETFILTER, 0)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("address: changing the firewall's record of a connection from %s: %w", remote, err)
	}
	return nil
}
