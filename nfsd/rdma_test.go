package nfsd

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/memverbs"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/internal/rpcrdma/requester"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

var (
	rdmaOwn      = netip.MustParseAddrPort("192.0.2.1:20049")
	rdmaFloating = netip.MustParseAddrPort("192.0.2.50:20049")
	rdmaClient   = netip.MustParseAddr("192.0.2.9")
)

// startRDMA starts a server in a bubble.
func startRDMA(t *testing.T, f *memverbs.Fabric, listen string, h oncrpc.Handler) *Server {
	s, err := Listen(Config{
		Listen: []string{"127.0.0.1:0"}, Listener: new(memnet.Network).Listen, RDMA: []string{listen}, Verbs: f, RDMAMemory: 1 << 20,
		Programs: []oncrpc.Program{{Number: 1, MaxVersion: 1, Handler: h}},
	})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve() }()
	t.Cleanup(s.Close)
	synctest.Wait()
	return s
}

// askRDMA makes a call on a new connection. It returns the first result, or 0 if the connection
// is rejected.
func askRDMA(t *testing.T, f *memverbs.Fabric, to netip.AddrPort) (*requester.Client, uint32) {
	t.Helper()
	synctest.Wait()
	c, err := requester.Dial(f, rdmaClient, to)
	if err != nil {
		return nil, 0
	}
	reply, err := c.Do(requester.Call{Message: nullCall.Marshal()})
	if err != nil {
		t.Fatal(err)
	}
	_, results, err := oncrpc.ParseReply(reply.Message)
	if err != nil {
		t.Fatal(err)
	}
	return c, results.Uint32()
}

func TestRDMAFloatingAddress(t *testing.T) {
	for name, listen := range map[string]string{"own address": rdmaOwn.String(), "wildcard": "0.0.0.0:20049"} {
		bubble.Run(t, name, func(t *testing.T) {
			var f memverbs.Fabric
			s, addr := startRDMA(t, &f, listen, saying(1)), rdmaFloating.Addr()
			want := func(to netip.AddrPort, want uint32) *requester.Client {
				t.Helper()
				c, got := askRDMA(t, &f, to)
				if got != want {
					t.Fatalf("%s is served by %d, want %d", to, got, want)
				}
				return c
			}
			s.RefuseAddress(addr)
			want(rdmaFloating, 0)
			for _, end := range []func(netip.Addr){s.RefuseRDMA, s.RefuseAddress} {
				if err := s.ServeAddress(addr, saying(2)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second) // the previous listener may have held the address
				own, floating := want(rdmaOwn, 1), want(rdmaFloating, 2)
				// The number of the TCP port serves RDMA too.
				want(netip.AddrPortFrom(rdmaOwn.Addr(), s.Port()), 1)
				want(netip.AddrPortFrom(addr, s.Port()), 2)
				if tickled := s.Clients(addr); len(tickled) > 0 {
					t.Errorf("RDMA connections are listed for TCP tickles: %v", tickled)
				}
				if end(addr); floating.Err() == nil || own.Err() != nil {
					t.Errorf("the floating address's connection has %v, and the node's own %v", floating.Err(), own.Err())
				}
				want(rdmaFloating, 0)
			}
		})
	}
}

// A client reconnects from another port, and its retransmission must still be recognized.
func TestRDMARetransmissionKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var f memverbs.Fabric
		keys := make(chan replay.Key, 2)
		startRDMA(t, &f, rdmaOwn.String(), oncrpc.HandlerFunc(func(call *oncrpc.Call, _ *xdr.Encoder) oncrpc.AcceptStat {
			if peer := call.Conn.RemoteAddr().(*net.TCPAddr); peer.AddrPort().Addr() != rdmaClient {
				t.Errorf("the client is %v", peer)
			}
			keys <- replay.KeyOf(call)
			return oncrpc.Success
		}))
		askRDMA(t, &f, rdmaOwn)
		askRDMA(t, &f, rdmaOwn)
		if first, second := <-keys, <-keys; first != second {
			t.Errorf("the keys are %v and %v", first, second)
		}
	})
}

func TestRDMAFailuresAreReportedAndRetried(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var f memverbs.Fabric
		f.SetFault(errors.New("no device"))
		taken, _ := f.Listen(rdmaOwn)
		s := startRDMA(t, &f, rdmaOwn.String(), saying(1))
		want := func(text string) {
			t.Helper()
			time.Sleep(2 * floatingPatience)
			if err := s.RDMAError(); (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
				t.Fatalf("got %v, want %q", err, text)
			}
		}
		want("no device")
		f.SetFault(nil)
		want("cannot listen on " + rdmaOwn.String())
		_ = taken.Close()
		want("")
		if _, got := askRDMA(t, &f, rdmaOwn); got != 1 {
			t.Error("the address is not served")
		}

		_, _ = f.Listen(rdmaFloating)
		if err := s.ServeAddress(rdmaFloating.Addr(), saying(2)); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Second); s.RDMAError() != nil {
			t.Errorf("a new floating address is reported at once: %v", s.RDMAError())
		}
		want("cannot listen on " + rdmaFloating.String())
		s.RefuseAddress(rdmaFloating.Addr())
		want("")
	})
}

// TestRDMAAddressWithoutDevice checks that a floating address that no device has is reported once,
// with the reason, for as long as that lasts and the address is served.
func TestRDMAAddressWithoutDevice(t *testing.T) {
	for name, listen := range map[string]string{"own address": rdmaOwn.String(), "wildcard": "0.0.0.0:20049"} {
		bubble.Run(t, name, func(t *testing.T) {
			var f memverbs.Fabric
			s, addr, reason := startRDMA(t, &f, listen, saying(1)), rdmaFloating.Addr(), errors.New("no device has it")
			want := func(after time.Duration, fault error) {
				t.Helper()
				time.Sleep(after)
				if got := s.RDMAAddressFaults()[addr]; got != fault || s.RDMAError() != nil || !s.ServesRDMA() {
					t.Fatalf("the address has %v, want %v; the server has %v", got, fault, s.RDMAError())
				}
			}
			f.SetAddressFault(addr, reason)
			if err := s.ServeAddress(addr, saying(2)); err != nil {
				t.Fatal(err)
			}
			want(floatingPatience-time.Second, nil)
			want(floatingPatience, reason)
			f.SetAddressFault(addr, nil)
			want(floatingPatience, nil)
			if _, got := askRDMA(t, &f, rdmaFloating); got != 2 {
				t.Error("the address is not served")
			}

			f.SetAddressFault(addr, reason)
			f.SetFault(errors.New("no device"))
			time.Sleep(2 * floatingPatience)
			if faults := s.RDMAAddressFaults(); len(faults) > 0 {
				t.Errorf("a fault of the machine is also reported for its addresses: %v", faults)
			}
			f.SetFault(nil)
			want(2*floatingPatience, reason)
			s.RefuseAddress(addr)
			want(0, nil)
		})
	}
}
