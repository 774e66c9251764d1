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
	trackCloseInit = 0x04 // IP_CT_TCP_FLAG_CLOSE_INIT: a SYN deletes the closed record, and counts as a new connection
	trackLiberal   = 0x08 // IP_CT_TCP_FLAG_BE_LIBERAL: segments outside the window are valid
	trackMaxAckSet = 0x20 // IP_CT_TCP_FLAG_MAXACK_SET: a reset below the highest acknowledgement is invalid
)

// closedRecordSeconds is how long a record that relaxTracking has added waits for its client.
const closedRecordSeconds = 120

// relaxTracking gives netfilter a record of one TCP connection that accepts any sequence numbers.
//
// If there is no record yet, it adds that of a closed connection. Such a record passes the remaining
// segments and a reset. It admits no new connection, because the firewall's rules judge each SYN.
// An existing record keeps its state, and likewise admits no SYN once it is closed.
func (k *linux) relaxTracking(local, remote netip.AddrPort) error {
	if k.conntrack == nil {
		return errors.New("address: the kernel has no netlink interface to connection tracking")
	}
	const relaxed = trackLiberal | trackCloseInit
	state := trackFlags(relaxed, relaxed)
	state.AddRtAttr(nl.CTA_PROTOINFO_TCP_STATE, []byte{nl.TCP_CONNTRACK_CLOSE})
	timeout := nl.NewRtAttr(nl.CTA_TIMEOUT, binary.BigEndian.AppendUint32(nil, closedRecordSeconds))
	err := k.putRecord(local, remote, unix.NLM_F_CREATE|unix.NLM_F_EXCL, state, timeout)
	if errors.Is(err, unix.EEXIST) {
		err = k.putRecord(local, remote, 0, trackFlags(relaxed, relaxed|trackMaxAckSet))
	}
	if err != nil && !errors.Is(err, unix.ENOENT) { // the record may have just expired
		return fmt.Errorf("address: changing the firewall's record of a connection from %s: %w", remote, err)
	}
	return nil
}

// putRecord changes the record of a connection from remote, or adds it if the netlink flags say so.
func (k *linux) putRecord(local, remote netip.AddrPort, flags int, tcp *nl.RtAttr, others ...*nl.RtAttr) error {
	family := unix.AF_INET
	if local.Addr().Is6() {
		family = unix.AF_INET6
	}
	protocol := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_PROTOINFO, nil)
	protocol.AddChild(tcp)

	request := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_NEW, unix.NLM_F_ACK|flags)
	request.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_NETFILTER: k.conntrack}
	request.AddData(&nl.Nfgenmsg{NfgenFamily: uint8(family), Version: nl.NFNETLINK_V0})
	request.AddData(tcpTuple(nl.CTA_TUPLE_ORIG, remote, local))
	request.AddData(tcpTuple(nl.CTA_TUPLE_REPLY, local, remote))
	request.AddData(protocol)
	for _, a := range others {
		request.AddData(a)
	}
	_, err := request.Execute(unix.NETLINK_NETFILTER, 0)
	return err
}

// tcpTuple returns the attribute that identifies one direction of a connection.
func tcpTuple(direction int, from, to netip.AddrPort) *nl.RtAttr {
	source, destination := nl.CTA_IP_V4_SRC, nl.CTA_IP_V4_DST
	if from.Addr().Is6() {
		source, destination = nl.CTA_IP_V6_SRC, nl.CTA_IP_V6_DST
	}
	tuple := nl.NewRtAttr(unix.NLA_F_NESTED|direction, nil)
	hosts := tuple.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_IP, nil)
	hosts.AddRtAttr(source, from.Addr().AsSlice())
	hosts.AddRtAttr(destination, to.Addr().AsSlice())
	ports := tuple.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_PROTO, nil)
	ports.AddRtAttr(nl.CTA_PROTO_NUM, []byte{unix.IPPROTO_TCP})
	ports.AddRtAttr(nl.CTA_PROTO_SRC_PORT, binary.BigEndian.AppendUint16(nil, from.Port()))
	ports.AddRtAttr(nl.CTA_PROTO_DST_PORT, binary.BigEndian.AppendUint16(nil, to.Port()))
	return tuple
}

// trackFlags returns the attribute that gives the flags in mask their values, in both directions.
func trackFlags(values, mask byte) *nl.RtAttr {
	tcp := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_PROTOINFO_TCP, nil)
	tcp.AddRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, []byte{values, mask})
	tcp.AddRtAttr(nl.CTA_PROTOINFO_TCP_FLAGS_REPLY, []byte{values, mask})
	return tcp
}
