package address

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func be32(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

func attr(kind int, value []byte) []byte { return nl.NewRtAttr(kind, value).Serialize() }

func nested(kind int, attrs ...[]byte) []byte {
	return attr(kind|unix.NLA_F_NESTED, slices.Concat(attrs...))
}

// nftMessage returns a netlink message for nf_tables.
func nftMessage(kind, flags int, family byte, attrs ...[]byte) []byte {
	r := nl.NewNetlinkRequest(kind, flags)
	r.AddRawData(append([]byte{family, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}, slices.Concat(attrs...)...))
	return r.Serialize()
}

// The values of `ct state` in a rule.
const stateInvalid, stateNew = 1, 8

// dropInvalid gives a namespace the rule `ct state invalid drop` at a hook. firewalld and ufw have that rule for input.
func (l *lab) dropInvalid(t *testing.T, name string, hook uint32) {
	t.Helper()
	l.dropState(t, name, hook, stateInvalid)
}

// trackOnlyFromSYN makes a namespace treat a segment as invalid if it has not seen the connection begin.
func (l *lab) trackOnlyFromSYN(t *testing.T, name string) {
	t.Helper()
	l.do(t, name, func() error {
		return os.WriteFile("/proc/sys/net/netfilter/nf_conntrack_tcp_loose", []byte("0"), 0)
	})
}

// dropState makes a namespace drop the packets that have a state at a hook, for IPv4 and IPv6.
// It uses netlink, so that the test needs no firewall program.
func (l *lab) dropState(t *testing.T, name string, hook, state uint32) {
	t.Helper()
	const verdictDrop = 0
	label, register := nl.ZeroTerminated("firewall"), be32(unix.NFT_REG_1)
	create := func(kind, flags int, attrs ...[]byte) []byte {
		return nftMessage(unix.NFNL_SUBSYS_NFTABLES<<8|kind, unix.NLM_F_CREATE|flags, unix.NFPROTO_INET, attrs...)
	}
	expression := func(name string, attrs ...[]byte) []byte {
		return nested(unix.NFTA_LIST_ELEM, attr(unix.NFTA_EXPR_NAME, nl.ZeroTerminated(name)), nested(unix.NFTA_EXPR_DATA, attrs...))
	}
	rule := nested(unix.NFTA_RULE_EXPRESSIONS,
		expression("ct", attr(unix.NFTA_CT_KEY, be32(unix.NFT_CT_STATE)), attr(unix.NFTA_CT_DREG, register)),
		expression("cmp", attr(unix.NFTA_CMP_SREG, register), attr(unix.NFTA_CMP_OP, be32(unix.NFT_CMP_EQ)),
			nested(unix.NFTA_CMP_DATA, attr(unix.NFTA_DATA_VALUE, nl.Uint32Attr(state)))),
		expression("immediate", attr(unix.NFTA_IMMEDIATE_DREG, be32(unix.NFT_REG_VERDICT)),
			nested(unix.NFTA_IMMEDIATE_DATA, nested(unix.NFTA_DATA_VERDICT, attr(unix.NFTA_VERDICT_CODE, be32(verdictDrop))))))
	batch := slices.Concat(
		nftMessage(unix.NFNL_MSG_BATCH_BEGIN, 0, unix.AF_UNSPEC),
		create(unix.NFT_MSG_NEWTABLE, 0, attr(unix.NFTA_TABLE_NAME, label)),
		create(unix.NFT_MSG_NEWCHAIN, 0, attr(unix.NFTA_CHAIN_TABLE, label), attr(unix.NFTA_CHAIN_NAME, label),
			nested(unix.NFTA_CHAIN_HOOK, attr(unix.NFTA_HOOK_HOOKNUM, be32(hook)), attr(unix.NFTA_HOOK_PRIORITY, be32(0)))),
		create(unix.NFT_MSG_NEWRULE, unix.NLM_F_ACK, attr(unix.NFTA_RULE_TABLE, label), attr(unix.NFTA_RULE_CHAIN, label), rule),
		nftMessage(unix.NFNL_MSG_BATCH_END, 0, unix.AF_UNSPEC))

	var refusal error
	l.do(t, name, func() error {
		refusal = sendBatch(batch)
		return nil
	})
	if slices.Contains([]error{unix.EPROTONOSUPPORT, unix.EOPNOTSUPP, unix.ENOENT}, refusal) {
		testtier.Missing(t, "a kernel with nf_tables and connection tracking")
	}
	if refusal != nil {
		t.Fatalf("adding the firewall of %s: %v", name, refusal)
	}
}

// connectNodes connects one node to another at addr. A real node always has such connections, and so
// its firewall always has records.
func (l *lab) connectNodes(t *testing.T, from, to, addr string) {
	t.Helper()
	peer := netip.MustParseAddrPort(addr)
	l.greet(t, to, peer)
	l.dialFrom(t, from, peer)
}

// sendBatch sends messages to netfilter, and returns the error in the first reply.
func sendBatch(batch []byte) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := unix.Sendto(fd, batch, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	reply := make([]byte, 4096)
	if _, _, err := unix.Recvfrom(fd, reply, unix.MSG_DONTWAIT); err != nil { // the kernel replies within Sendto
		return err
	}
	if code := int32(binary.NativeEndian.Uint32(reply[unix.NLMSG_HDRLEN:])); code != 0 {
		return unix.Errno(-code)
	}
	return nil
}

// awaitReset calls tickle until a connection is reset, and then closes it.
func awaitReset(t *testing.T, c net.Conn, tickle func()) {
	t.Helper()
	testtier.Eventually(t, "the old connection is reset", func() bool {
		tickle()
		if err := c.SetReadDeadline(time.Now().Add(tickleAt[1])); err != nil {
			t.Fatal(err)
		}
		_, err := c.Read(make([]byte, 1))
		return errors.Is(err, unix.ECONNRESET)
	})
	_ = c.Close()
}

// TestTickleThroughFirewalls moves an address while stateful firewalls drop invalid packets. The client's
// connections must be reset, and the client must reach the new node from the same ports, as NFSv3 does.
// It has many connections, because recent kernels let a bare ACK pass on about half of them.
func TestTickleThroughFirewalls(t *testing.T) {
	needLab(t)
	const in, out = unix.NF_INET_LOCAL_IN, unix.NF_INET_LOCAL_OUT
	for name, firewalls := range map[string]struct {
		hooks  map[string]uint32
		strict bool // the new node tracks a connection only from its SYN
	}{
		"client":               {hooks: map[string]uint32{"cl": in}},
		"client and node":      {hooks: map[string]uint32{"cl": in, "n2": in}},
		"node's output":        {hooks: map[string]uint32{"n2": out}},
		"strict node":          {hooks: map[string]uint32{"cl": in, "n2": in}, strict: true},
		"strict node's output": {hooks: map[string]uint32{"n2": out}, strict: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			for host, hook := range firewalls.hooks {
				l.dropInvalid(t, host, hook)
			}
			if firewalls.strict {
				l.trackOnlyFromSYN(t, "n2")
			}
			l.connectNodes(t, "n2", "n1", "10.78.0.11:7420")
			l.eachTakeover(t, func(t *testing.T, p netip.Prefix, at netip.AddrPort, old, young *Holder) {
				l.awaitLocal(t, "n1", p.Addr().String())
				var conns []net.Conn
				var remotes []netip.AddrPort
				for range 16 {
					c, _ := l.dial(t, at)
					if err := c.(*net.TCPConn).SetKeepAlive(false); err != nil { // a probe would find the new node too
						t.Fatal(err)
					}
					conns, remotes = append(conns, c), append(remotes, netip.MustParseAddrPort(c.LocalAddr().String()))
				}
				l.in(t, "n1", "route add blackhole "+remotes[0].Addr().String()) // the old node must not reset them itself
				if err := errors.Join(old.Remove(p), young.Add(p)); err != nil {
					t.Fatal(err)
				}
				l.awaitLocal(t, "n2", p.Addr().String())
				young.relaxTracking(at, remotes)
				round := func() {
					if err := errors.Join(young.announce(young.held[p.Addr()]), young.tickleOnce(at, remotes)); err != nil {
						t.Fatal(err)
					}
				}
				for _, c := range conns {
					awaitReset(t, c, round)
				}
				round() // the later rounds go out although the client has answered
				for _, from := range remotes {
					l.do(t, "cl", func() error {
						d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(from), Timeout: testtier.Guard}
						c, err := d.DialContext(t.Context(), "tcp", at.String())
						if err != nil {
							return err
						}
						return c.Close()
					})
				}
			})
		})
	}
}

// TestTickleAdmitsNoRefusedClient moves an address to a node whose firewall refuses new connections. The
// client's connection must be reset, and the record that allows this must not admit its next one.
func TestTickleAdmitsNoRefusedClient(t *testing.T) {
	l := newLab(t)
	l.dropState(t, "n2", unix.NF_INET_LOCAL_IN, stateNew)
	l.connectNodes(t, "n2", "n1", "10.78.0.11:7420")
	l.eachTakeover(t, func(t *testing.T, p netip.Prefix, greeter netip.AddrPort, old, young *Holder) {
		at := netip.AddrPortFrom(greeter.Addr(), greeter.Port()+1)
		l.awaitLocal(t, "n1", p.Addr().String())
		clientEnd, serverEnd := l.connect(t, "n1", netip.AddrPort{}, at)
		defer serverEnd.Close()
		client := netip.MustParseAddrPort(clientEnd.LocalAddr().String())
		l.in(t, "n1", "route add blackhole "+client.Addr().String()) // the old node must not reset the client itself
		l.greet(t, "n2", at)
		if err := errors.Join(old.Remove(p), young.Add(p)); err != nil {
			t.Fatal(err)
		}
		l.awaitLocal(t, "n2", p.Addr().String())
		awaitReset(t, clientEnd, func() { young.Tickle(at, []netip.AddrPort{client}) })
		l.wantRefusal(t, client, at)
	})
}

// TestOldRecordAdmitsNoRefusedClient tickles a connection that its client has reset, and whose record
// the node still has. The firewall refuses new connections by now, and must refuse the client's next one.
func TestOldRecordAdmitsNoRefusedClient(t *testing.T) {
	l := newLab(t)
	l.dropInvalid(t, "n1", unix.NF_INET_LOCAL_IN)
	p, at := netip.MustParsePrefix("10.78.0.50/24"), netip.MustParseAddrPort("10.78.0.50:2049")
	holder := l.holder(t, "n1", Config{})
	if err := holder.Add(p); err != nil {
		t.Fatal(err)
	}
	clientEnd, serverEnd := l.connect(t, "n1", netip.AddrPort{}, at)
	client := netip.MustParseAddrPort(clientEnd.LocalAddr().String())
	if err := errors.Join(clientEnd.SetLinger(0), clientEnd.Close()); err != nil {
		t.Fatal(err)
	}
	awaitReset(t, serverEnd, func() {})
	l.dropState(t, "n1", unix.NF_INET_LOCAL_IN, stateNew)
	l.greet(t, "n1", at)

	// The client must not respond to the tickle, because its second reset would let the firewall judge the next SYN.
	l.in(t, "cl", "route add blackhole "+p.Addr().String())
	remotes := []netip.AddrPort{client}
	holder.relaxTracking(at, remotes)
	if err := holder.tickleOnce(at, remotes); err != nil {
		t.Fatal(err)
	}
	l.in(t, "cl", "route del blackhole "+p.Addr().String())
	l.wantRefusal(t, client, at)
}

// wantRefusal checks that the client gets no response when it connects from a given port.
func (l *lab) wantRefusal(t *testing.T, client, at netip.AddrPort) {
	t.Helper()
	l.do(t, "cl", func() error {
		d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(client), Timeout: 300 * time.Millisecond}
		c, err := d.DialContext(t.Context(), "tcp", at.String())
		if err == nil {
			return errors.Join(errors.New("the firewall has admitted a new connection"), c.Close())
		}
		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			return nil
		}
		return err
	})
}

// TestAddressReturnsThroughFirewall moves an address away from a node with a stateful firewall, and back.
// In between, the client reconnects from the same port, as NFSv3 does. The firewall still has a record of
// the first connection, and the node must reset the second one nevertheless.
func TestAddressReturnsThroughFirewall(t *testing.T) {
	needLab(t)
	t.Run("input", func(t *testing.T) { returnThroughFirewall(t, unix.NF_INET_LOCAL_IN, 0) })
	// The lab's nodes share a kernel, whose initial sequence numbers grow by 16 million a second. The first
	// connection gets ahead of them, so that the node's reset is below the record's highest acknowledgement.
	t.Run("output", func(t *testing.T) { returnThroughFirewall(t, unix.NF_INET_LOCAL_OUT, 64<<20) })
}

// returnThroughFirewall has the firewall at a hook of n1, and n1 sends size bytes on the first connection.
func returnThroughFirewall(t *testing.T, hook uint32, size int64) {
	l := newLab(t)
	l.dropInvalid(t, "n1", hook)
	l.eachTakeover(t, func(t *testing.T, p netip.Prefix, greeter netip.AddrPort, first, second *Holder) {
		at := netip.AddrPortFrom(greeter.Addr(), greeter.Port()+1)
		var client netip.AddrPort // the first connection chooses it
		// reconnect connects to the node that has the address, moves the address, and waits for the reset.
		reconnect := func(node, next string, from, to *Holder) {
			l.awaitLocal(t, node, p.Addr().String())
			clientEnd, serverEnd := l.connect(t, node, client, at)
			client = netip.MustParseAddrPort(clientEnd.LocalAddr().String())
			if node == "n1" {
				transfer(t, serverEnd, clientEnd, size)
			}
			blackhole := "blackhole " + client.Addr().String() // the old node must not reset the client itself
			l.in(t, node, "route add "+blackhole)
			if err := errors.Join(from.Remove(p), serverEnd.SetLinger(0), serverEnd.Close(), to.Add(p)); err != nil {
				t.Fatal(err)
			}
			l.in(t, node, "route del "+blackhole)
			l.awaitLocal(t, next, p.Addr().String())
			awaitReset(t, clientEnd, func() { to.Tickle(at, []netip.AddrPort{client}) })
		}
		reconnect("n1", "n2", first, second)
		reconnect("n2", "n1", second, first)
	})
}

// TestTickleKeepsLiveConnection tickles a connection that the node still serves, as happens when an expired
// address is restored. The firewall tracks only the connections whose SYN it has seen. The client's data
// must still arrive.
func TestTickleKeepsLiveConnection(t *testing.T) {
	l := newLab(t)
	l.dropInvalid(t, "n1", unix.NF_INET_LOCAL_IN)
	l.trackOnlyFromSYN(t, "n1")
	l.eachTakeover(t, func(t *testing.T, p netip.Prefix, greeter netip.AddrPort, holder, _ *Holder) {
		at := netip.AddrPortFrom(greeter.Addr(), greeter.Port()+1)
		l.awaitLocal(t, "n1", p.Addr().String())
		clientEnd, serverEnd := l.connect(t, "n1", netip.AddrPort{}, at)
		defer clientEnd.Close()
		defer serverEnd.Close()
		remotes := []netip.AddrPort{netip.MustParseAddrPort(clientEnd.LocalAddr().String())}

		// These are the steps of Tickle, which would not tell when they are done.
		holder.relaxTracking(at, remotes)
		if err := holder.tickleOnce(at, remotes); err != nil {
			t.Fatal(err)
		}
		transfer(t, clientEnd, serverEnd, 1)
	})
}

// TestTickleRevivesNoCutConnection tickles a connection that the node still serves, but that has no record,
// and that the firewall therefore drops. The tickle must not let the client's data in again.
func TestTickleRevivesNoCutConnection(t *testing.T) {
	needLab(t)
	for name, wildcard := range map[string]bool{"own listener": false, "wildcard listener": true} {
		for _, prefix := range []string{"10.78.0.50/24", "fd78::50/64"} {
			t.Run(name+"/"+prefix, func(t *testing.T) { tickleCutConnection(t, netip.MustParsePrefix(prefix), wildcard) })
		}
	}
}

func tickleCutConnection(t *testing.T, p netip.Prefix, wildcard bool) {
	l := newLab(t)
	at := netip.AddrPortFrom(p.Addr(), 2049)
	holder := l.holder(t, "n1", Config{})
	if err := holder.Add(p); err != nil {
		t.Fatal(err)
	}
	l.awaitLocal(t, "n1", p.Addr().String())
	listen := at
	if wildcard {
		listen = netip.AddrPortFrom(netip.IPv6Unspecified(), at.Port())
	}
	clientEnd, serverEnd := l.connectTo(t, "n1", listen, netip.AddrPort{}, at)
	defer clientEnd.Close()
	defer serverEnd.Close()
	l.dropState(t, "n1", unix.NF_INET_LOCAL_IN, stateNew)
	l.connectNodes(t, "n1", "n2", "10.78.0.12:7420")

	remotes := []netip.AddrPort{netip.MustParseAddrPort(clientEnd.LocalAddr().String())}
	holder.relaxTracking(at, remotes)
	if err := holder.tickleOnce(at, remotes); err != nil {
		t.Fatal(err)
	}
	_, err := clientEnd.Write([]byte{0})
	if err := errors.Join(err, serverEnd.SetReadDeadline(time.Now().Add(200*time.Millisecond))); err != nil {
		t.Fatal(err)
	}
	if _, err := serverEnd.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the node's read ends with %v, want a timeout", err)
	}
}

// transfer sends size bytes from one end of a connection, and waits until the other end has them.
func transfer(t *testing.T, from, to net.Conn, size int64) {
	t.Helper()
	if err := to.SetReadDeadline(time.Now().Add(testtier.Guard)); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = from.Write(make([]byte, size)) }() // the reader notices a failure
	if _, err := io.CopyN(io.Discard, to, size); err != nil {
		t.Fatalf("the data from %s does not arrive: %v", from.LocalAddr(), err)
	}
}

// connect makes one connection from the client to a node. If from is the zero value, the kernel chooses it.
func (l *lab) connect(t *testing.T, node string, from, to netip.AddrPort) (clientEnd, serverEnd *net.TCPConn) {
	t.Helper()
	return l.connectTo(t, node, to, from, to)
}

// connectTo is connect for a node that listens on another address, such as the wildcard.
func (l *lab) connectTo(t *testing.T, node string, listen, from, to netip.AddrPort) (clientEnd, serverEnd *net.TCPConn) {
	t.Helper()
	var listener *net.TCPListener
	l.do(t, node, func() (err error) {
		listener, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(listen))
		return err
	})
	defer listener.Close()
	dialer := net.Dialer{Timeout: testtier.Guard, KeepAlive: -1} // a probe would find the next node too
	if from.IsValid() {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(from)
	}
	l.do(t, "cl", func() error {
		c, err := dialer.DialContext(t.Context(), "tcp", to.String())
		clientEnd, _ = c.(*net.TCPConn)
		return err
	})
	serverEnd, err := listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	return clientEnd, serverEnd
}
