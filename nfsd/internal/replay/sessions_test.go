package replay

import (
	"net/netip"
	"slices"
	"testing"
)

func TestSessionsAreBounded(t *testing.T) {
	s := NewSessions("test", false, 0)
	assign := func(host string, port int) [16]byte {
		origin, _ := s.Assign(Key{peer: netip.AddrPortFrom(netip.MustParseAddr(host), uint16(port))}, 0)
		return origin.Session
	}
	first := assign("127.0.0.1", 1)
	var last [16]byte
	for port := range 2 * maxGeneration {
		last = assign("127.0.0.2", port)
	}
	if got := s.Idle(slices.Values([][16]byte{first, last}), 0); len(got) != 1 || got[0] != first {
		t.Errorf("got idle sessions %x, want %x", got, first)
	}
}
