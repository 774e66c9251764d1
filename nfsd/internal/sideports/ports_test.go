package sideports

import (
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/internal/portmap"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/tools/loopback"
)

// listen serves program 1, whose procedure n returns the local address n times.
func listen(t *testing.T, addr string, mapperPort uint16) *Ports {
	return listenWith(t, addr, mapperPort, func(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
		for range call.Procedure {
			reply.String(call.Conn.LocalAddr().String())
		}
		return oncrpc.Success
	})
}

// listenWith serves program 1 with a handler.
func listenWith(t *testing.T, addr string, mapperPort uint16, handler oncrpc.HandlerFunc) *Ports {
	programs := []oncrpc.Program{{Number: 1, UDP: true, Handler: handler}}
	rpc := oncrpc.NewServer(oncrpc.Config{Programs: programs})
	p := Listen(Config{
		RPC: rpc, Programs: programs, Addrs: []netip.AddrPort{netip.MustParseAddrPort(addr)},
		MapperPort: mapperPort, RPCBind: filepath.Join(t.TempDir(), "absent"), Logger: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(p.Close)
	t.Cleanup(rpc.Close)
	return p
}

func udpAddr(s socket) *net.UDPAddr { return s.Closer.(*net.UDPConn).LocalAddr().(*net.UDPAddr) }

func TestReplyComesFromTheAddressAsked(t *testing.T) {
	floating := netip.MustParseAddr("127.0.0.9")
	wildcard, specific := listen(t, "0.0.0.0:0", 0), listen(t, "127.0.0.1:0", 0)
	wildcard.Start()
	specific.Add(floating)
	for _, s := range []socket{wildcard.own[0], specific.floating[floating][0]} {
		asked := netip.AddrPortFrom(floating, udpAddr(s).AddrPort().Port())
		// A connected socket ignores datagrams from other addresses.
		c, err := portmap.DialPort(t.Context(), "udp", netip.MustParseAddr("127.0.0.1"), asked, 1, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		d, err := c.Call(t.Context(), 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := d.String(99); got != asked.String() {
			t.Errorf("the handler saw %s, want %s", got, asked)
		}
	}
}

func TestGrowthBudget(t *testing.T) {
	p := listen(t, "127.0.0.1:0", 0)
	p.growth = rate.NewLimiter(0, 0)
	p.Start()
	conn, err := net.DialUDP("udp", nil, udpAddr(p.own[0]))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testtier.Guard))
	buf := make([]byte, maxDatagram)
	for range 20 {
		for _, proc := range []uint32{2, 0} {
			if _, err := conn.Write((&oncrpc.Request{Program: 1, Procedure: proc}).Marshal()); err != nil {
				t.Fatal(err)
			}
		}
		if n, err := conn.Read(buf); n != 24 || err != nil {
			t.Fatalf("got %d bytes, %v; want only the reply without results", n, err)
		}
	}
}

// TestMapperPanicIsCounted makes the portmapper's handler panic. The server's statistics must include that.
func TestMapperPanicIsCounted(t *testing.T) {
	addr := netip.MustParseAddrPort(loopback.Addr(t))
	p := listen(t, netip.AddrPortFrom(addr.Addr(), 0).String(), addr.Port())
	if p.mapper == nil {
		t.Fatal(p.bindErr)
	}
	p.cfg.Addrs = nil // the handler needs one
	const portmapper = 100000
	p.mapper.ServeDatagram((&oncrpc.Request{Program: portmapper, Version: 2}).Marshal(), addr, addr)
	if got := p.AddPanics(oncrpc.Stats{Panics: 2}); got.Panics != 3 || got.LastPanic.IsZero() {
		t.Errorf("got %+v, want one more panic and its time", got)
	}
}

func TestTakenPortsAreNotices(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	taken := udpAddr(listen(t, "127.0.0.1:0", 0).own[0])
	p := listen(t, taken.String(), ln.Addr().(*net.TCPAddr).AddrPort().Port())
	p.Start()
	p.Close() // waits for the attempt to register
	if got := strings.Join(p.Notices(), "\n"); !strings.Contains(got, "only over TCP") || !strings.Contains(got, "mountport=") {
		t.Errorf("got notices %q", got)
	}
	if got := p.registration().Mappings; len(got) != 1 || got[0].NetID != "tcp" {
		t.Errorf("advertised %v, want only TCP", got)
	}
}

// TestHungCallsOfOneHostLeaveRoom has a host send more calls that hang than a socket serves. Another host must
// get an answer after each of them.
func TestHungCallsOfOneHostLeaveRoom(t *testing.T) {
	const answered, hangs = 0, 1
	p := listenWith(t, "127.0.0.1:0", 0, func(call *oncrpc.Call, _ *xdr.Encoder) oncrpc.AcceptStat {
		if call.Procedure == hangs {
			<-t.Context().Done()
		}
		return oncrpc.Success
	})
	p.Start()
	var hosts [2]*net.UDPConn // by procedure
	for proc := range hosts {
		conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, byte(1+proc))}, udpAddr(p.own[0]))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(testtier.Guard))
		hosts[proc] = conn
	}
	buf := make([]byte, maxDatagram)
	for range maxInFlight {
		for _, proc := range []uint32{hangs, answered} {
			if _, err := hosts[proc].Write((&oncrpc.Request{Program: 1, Procedure: proc}).Marshal()); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := hosts[answered].Read(buf); err != nil {
			t.Fatal(err)
		}
	}
}
