package peer

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

func TestPingNeedsNoHandler(t *testing.T) {
	a, b := listen(t, "a", nil), listen(t, "b", nil)
	addr := b.Addr().String()
	if err := a.Ping(t.Context(), addr); err != nil {
		t.Fatalf("ping of a running node: %v", err)
	}
	before := a.received(addr)
	if err := b.Ping(t.Context(), a.Addr().String()); err != nil || a.received(addr) <= before {
		t.Errorf("a request from the node did not count as received: err %v", err)
	}
	b.Close()
	if a.Ping(t.Context(), addr) == nil {
		t.Error("ping of a closed node succeeded")
	}
}

// The kernel of a frozen process still accepts connections.
func TestPingFrozenNode(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	e, result := listen(t, "a", nil), make(chan error, 1)
	go func() { result <- e.Ping(ctx, ln.Addr().String()) }()
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	cancel()
	if <-result == nil {
		t.Error("ping succeeded without a response")
	}
}

// A slowNetwork sends 1 MiB a second on the connections that it dials.
type slowNetwork struct{ Network }

func (n slowNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, addr)
	return slowConn{conn}, err
}

type slowConn struct{ net.Conn }

func (c slowConn) Write(p []byte) (n int, _ error) {
	for chunk := range slices.Chunk(p, 16<<10) {
		time.Sleep(time.Second * time.Duration(len(chunk)) / (1 << 20))
		sent, err := c.Conn.Write(chunk)
		n += sent
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// TestLargeRequestOnSlowLink sends a request that takes forty ping intervals. Its bytes keep arriving, so
// the connection must stay, although no ping can pass the request.
func TestLargeRequestOnSlowLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lan := memnet.NewLAN(1)
		const interval = 100 * time.Millisecond
		a := listen(t, "a", func(c *Config) {
			c.Network, c.Listen, c.PingInterval = slowNetwork{lan.Boot(ipA)}, "10.0.0.1:7420", interval
		})
		b := listen(t, "b", func(c *Config) { c.Network, c.Listen, c.PingInterval = lan.Boot(ipB), "10.0.0.2:7420", interval })
		b.Handle(ServiceBlob, echo)
		r, err := a.Call(t.Context(), b.Addr().String(), ServiceBlob, 0, nil, make([]byte, cluster.MaxBlob))
		if err != nil {
			t.Fatal(err)
		}
		r.Release()
	})
}
