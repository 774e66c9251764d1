package peer

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// A nameServer gives the same answer for every name, after a delay. Its dial opens no socket.
type nameServer struct {
	ip    string // empty: lookups fail
	delay time.Duration
}

func (s nameServer) lookup(ctx context.Context, _, _ string) ([]netip.Addr, error) {
	if !wait.Sleep(ctx, s.delay) || s.ip == "" {
		return nil, errors.New("no answer")
	}
	return []netip.Addr{netip.MustParseAddr(s.ip)}, nil
}

func (s nameServer) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	if to, err := netip.ParseAddrPort(addr); err == nil {
		return connTo{remote: to}, nil
	}
	ips, err := s.lookup(ctx, "ip", addr)
	if err != nil {
		return nil, err
	}
	return connTo{remote: netip.AddrPortFrom(ips[0], 7420)}, nil
}

type connTo struct {
	net.Conn
	remote netip.AddrPort
}

func (c connTo) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// TestDialWithoutNameServer dials a name while its server works, hangs, fails and is slow. Once the
// name has been reached, a dial must not depend on the server, and yet must follow a change of address.
func TestDialWithoutNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTCPNetwork()
		for _, step := range []struct {
			name   string
			server nameServer
			want   string
			within time.Duration
		}{
			{"works", nameServer{ip: "192.0.2.1"}, "192.0.2.1:7420", 0},
			{"hangs", nameServer{delay: time.Hour}, "192.0.2.1:7420", lookupWait},
			{"fails", nameServer{}, "192.0.2.1:7420", 0},
			{"has a new address", nameServer{ip: "192.0.2.2"}, "192.0.2.2:7420", 0},
			{"is slow to give a third address", nameServer{"192.0.2.3", time.Second}, "192.0.2.2:7420", lookupWait},
			{"has given that address", nameServer{"192.0.2.3", time.Second}, "192.0.2.3:7420", time.Second},
		} {
			n.dial, n.lookup = step.server.dial, step.server.lookup
			began := time.Now()
			conn, err := n.Dial(t.Context(), "n2.test:7420")
			if err != nil {
				t.Fatalf("the server %s: %v", step.name, err)
			}
			if got, took := conn.RemoteAddr().String(), time.Since(began); got != step.want || took > step.within {
				t.Errorf("the server %s: reached %s after %v, want %s within %v", step.name, got, took, step.want, step.within)
			}
			time.Sleep(lookupTimeout)
			synctest.Wait()
		}
	})
}
