package peer

import (
	"context"
	"net"
	"testing"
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
