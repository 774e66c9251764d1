package replay

import (
	"fmt"
	"math/bits"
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

// TestSessionsOfAPredecessor checks that a session that this front-end has never seen keeps its results
// for the first generation, in which its client may still retransmit.
func TestSessionsOfAPredecessor(t *testing.T) {
	s := NewSessions("test", true, 0)
	stored := slices.Values([][16]byte{{1}})
	if idle := s.Idle(stored, hostTimeout-1); len(idle) != 0 {
		t.Error("the session is idle in the first generation")
	}
	if idle := s.Idle(stored, hostTimeout); len(idle) != 1 {
		t.Error("the session is not idle after a generation without calls")
	}
}

// TestHostPrefix assigns origins to two TCP connections and an RDMA connection of a host. Only they may share a prefix.
func TestHostPrefix(t *testing.T) {
	s := NewSessions("test", false, 0)
	prefix := func(peer string) []byte {
		origin, _ := s.Assign(Key{peer: netip.MustParseAddrPort(peer), xid: 0xff}, 0)
		return HostPrefix(&origin)
	}
	for peer, want := range map[string]bool{"192.0.2.9:65535": true, "192.0.2.9:0": true, "192.0.2.8:700": false} {
		if got := slices.Equal(prefix(peer), prefix("192.0.2.9:700")); got != want {
			t.Errorf("%s shares the prefix: got %v, want %v", peer, got, want)
		}
	}
}

// TestSessions40 pins the session of an NFSv4.0 connection, which must match between releases during a failover.
// It must lie outside the prefix of the host's NFSv3 calls, and become idle only when it is unused.
func TestSessions40(t *testing.T) {
	s := NewSessions("owner", false, 0)
	k := Key{peer: netip.MustParseAddrPort("127.0.0.1:700")}
	v3, _ := s.Assign(k, 0)
	v40, _ := s.Assign40(k, 0)
	const want = "528957c10c60e0523e2a5627a62597f7"
	if got := fmt.Sprintf("%x", v40.Session); got != want {
		t.Errorf("got the session %s, want %s", got, want)
	}
	if slices.Equal(HostPrefix(&v3), HostPrefix(&v40)) {
		t.Error("NFSv3 and NFSv4.0 calls share the prefix of their host")
	}
	stored := slices.Values([][16]byte{v40.Session})
	if idle := s.Idle(stored, hostTimeout); len(idle) != 0 {
		t.Error("the session is idle in the generation after its use")
	}
	if idle := s.Idle(stored, 2*hostTimeout); len(idle) != 1 {
		t.Error("the session is not idle after a generation without use")
	}
}

// The RDMA connections of a host all have port 0. They must not overwrite each other's results.
func TestSessionsWithoutPorts(t *testing.T) {
	s := NewSessions("test", false, 0)
	type place struct {
		session [16]byte
		slot    uint32
	}
	for name, c := range map[string]struct {
		xid  func(i uint32) uint32
		want int
	}{
		"two little-endian connections": {func(i uint32) uint32 { return bits.ReverseBytes32(i%2*0x5a000000 + i/2) }, 2 * NumSlots},
		"one big-endian connection":     {func(i uint32) uint32 { return i }, NumSlots},
	} {
		used := map[place]bool{}
		for i := range uint32(8 * NumSlots) {
			origin, _ := s.Assign(Key{peer: netip.MustParseAddrPort("192.0.2.9:0"), xid: c.xid(i)}, 0)
			used[place{origin.Session, origin.Slot}] = true
		}
		if len(used) != c.want {
			t.Errorf("%s: %d slots, want %d", name, len(used), c.want)
		}
	}
}
